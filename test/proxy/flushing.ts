import pg from 'pg'

/**
 * Commits again and again, until the returned function is called. A read waits for the end of the primary's log, and an
 * idle primary may keep its last records from replicas for many seconds.
 */
export async function keepFlushing(url: string): Promise<() => Promise<void>> {
  const client = new pg.Client(url).on('error', () => {})
  await client.connect()
  const timer = setInterval(() => void client.query("select pg_logical_emit_message(true, '', '')").catch(() => {}), 100)
  return () => {
    clearInterval(timer)
    return client.end()
  }
}
