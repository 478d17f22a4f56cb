import { Socket } from 'node:net'
import type pg from 'pg'
import { importDriver } from '../import-driver.ts'
import type { AdminConnection } from '../test-server.ts'

/** How long we wait until a server closes a connection. A frozen server never does, so we then close it from our side. */
const GOODBYE_MS = 1_000

/**
 * Runs `action` on a new connection to a server, and then closes the connection. An open connection would keep this
 * process alive, and would break when a test kills the server.
 *
 * A standby may cancel a query that blocks the replay of the log, and may even close the connection. The standby has
 * then rolled the query back. So this function can safely repeat the query on a new connection, until `timeoutMs` is
 * over.
 */
export async function withConnection<Result>(
  url: string,
  timeoutMs: number,
  action: (connection: AdminConnection) => Promise<Result>,
): Promise<Result> {
  const deadline = performance.now() + timeoutMs
  const connection = new Connection(url, timeoutMs)
  try {
    return await action({
      async query<Row extends object>(sql: string, values: readonly unknown[] = []) {
        for (;;) {
          try {
            return await connection.query<Row>(sql, values)
          } catch (error) {
            if (!connection.cancelled || performance.now() > deadline) throw error
            await connection.close()
          }
        }
      },
    })
  } finally {
    await connection.close()
  }
}

/** A connection to one server. It opens at the first query. After `close`, the next query opens it again. */
class Connection {
  readonly #url: string
  readonly #timeoutMs: number
  #open: { readonly client: pg.Client; readonly socket: Socket } | undefined
  #cancelled = false

  constructor(url: string, timeoutMs: number) {
    this.#url = url
    this.#timeoutMs = timeoutMs
  }

  /** Whether the server has cancelled a query that blocked the replay of the log. It may have closed the connection too. */
  get cancelled(): boolean {
    return this.#cancelled
  }

  async query<Row extends object>(sql: string, values: readonly unknown[]): Promise<Row[]> {
    try {
      this.#open ??= await this.#connect()
      return (await this.#open.client.query(sql, [...values])).rows as Row[]
    } catch (error) {
      this.#notice(error)
      throw error
    }
  }

  async #connect() {
    const { default: pg } = await importDriver('pg', () => import('pg'))

    const socket = new Socket()
    const client = new pg.Client({
      connectionString: this.#url,
      ssl: false,
      stream: () => socket,
      application_name: 'tidemark-testing',
      connectionTimeoutMillis: this.#timeoutMs,
      query_timeout: this.#timeoutMs,
    })
    // An error between two queries arrives here. Without a listener it would end the process.
    client.on('error', error => this.#notice(error))
    this.#open = { client, socket }
    await client.connect()
    return this.#open
  }

  #notice(error: unknown): void {
    const { code, message } = error as { readonly code?: unknown; readonly message: string }
    if (code === '40001' && message.includes('conflict with recovery')) this.#cancelled = true
  }

  async close(): Promise<void> {
    if (this.#open === undefined) return
    const { client, socket } = this.#open
    this.#open = undefined
    this.#cancelled = false
    const giveUp = setTimeout(() => socket.destroy(), GOODBYE_MS)
    await client.end().catch(() => undefined)
    clearTimeout(giveUp)
  }
}
