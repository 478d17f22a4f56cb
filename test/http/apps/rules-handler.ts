/** The one route of the application that `request-rules.ts` tests, for any framework. It imports nothing. */

/** Reads that wait for `?do=release`, by the id of their note. */
const waiting = new Map<string, () => Promise<unknown>>()

export interface RulesDatabase {
  readonly pool: { query(text: string): Promise<unknown> }
  readonly currentSession:
    | { readonly lastOutcome: object | undefined; setGuarantee(guarantee: 'latest' | 'read-your-writes'): void }
    | undefined
}

export async function answer(
  db: RulesDatabase,
  url: string,
): Promise<{ type: string; body: string | ReadableStream<Uint8Array> }> {
  const query = new URL(url, 'http://app').searchParams
  const id = String(Number(query.get('id')))
  const json = (value: unknown) => ({ type: 'application/json', body: JSON.stringify(value) })
  const read = async () => {
    const result = await db.pool.query(`select id from rule_notes where id = ${id}`)
    const rows = Array.isArray(result) ? result[0] : (result as { rows: unknown[] }).rows
    return { found: rows.length > 0, ...db.currentSession?.lastOutcome }
  }
  const readLater = () => {
    const seen: Promise<unknown> = new Promise<void>(release =>
      waiting.set(id, () => {
        release()
        return seen
      }),
    ).then(read)
    return seen
  }
  const stream = (type: string) => ({
    type,
    body: new ReadableStream<Uint8Array>({
      start(controller) {
        controller.enqueue(new TextEncoder().encode(': open\n\n'))
        void readLater().finally(() => controller.close())
      },
    }),
  })

  if (query.has('guarantee')) db.currentSession?.setGuarantee(query.get('guarantee') as 'latest')
  switch (query.get('do')) {
    case 'write':
      await db.pool.query(`insert into rule_notes values (${id})`)
      return json({})
    case 'after':
      void readLater()
      return json({})
    case 'events':
      return stream('text/event-stream')
    case 'page':
      return stream('text/html')
    case 'release':
      return json(await waiting.get(id)!())
    default:
      return json(await read())
  }
}
