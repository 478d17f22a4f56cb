import type pg from 'pg'
import type { Driver } from '../engines/postgres/driver/driver.js'
import type { VerifiedNode } from './target.js'

/** The most connections to each node, for all reads and writes that bypass Tidemark. */
const MAX_CONNECTIONS = 10
/** The time-out of statements and of new connections, in milliseconds. Statements sent by Tidemark have the same one. */
export const QUERY_TIMEOUT_MS = 10_000

/** Access to the nodes without Tidemark (by the plain driver), to compare the latency and to see how far replicas lag. */
export class RawNodes {
  readonly names: readonly string[]
  readonly #pools: ReadonlyMap<string, pg.Pool>

  constructor(nodes: readonly VerifiedNode[], driver: Driver, applicationName: string) {
    this.names = nodes.map(({ name }) => name)
    this.#pools = new Map(
      nodes.map(({ name, url }) => {
        const pool = new driver.Pool({
          connectionString: url,
          max: MAX_CONNECTIONS,
          application_name: applicationName,
          connectionTimeoutMillis: QUERY_TIMEOUT_MS,
          query_timeout: QUERY_TIMEOUT_MS,
        })
        pool.on('error', () => {}) // The pool replaces a broken idle connection.
        return [name, pool]
      }),
    )
  }

  async query<Row extends pg.QueryResultRow>(
    node: string,
    sql: string,
    values: readonly unknown[] = [],
  ): Promise<readonly Row[]> {
    return (await this.#pools.get(node)!.query<Row>(sql, [...values])).rows
  }

  /** How many milliseconds a statement takes without Tidemark. `undefined` if the node is unknown or the statement fails. */
  async time(node: string, sql: string, values: readonly unknown[]): Promise<number | undefined> {
    const pool = this.#pools.get(node)
    if (pool === undefined) return undefined
    const startedAt = performance.now()
    try {
      await pool.query(sql, [...values])
      return performance.now() - startedAt
    } catch {
      return undefined
    }
  }

  /** The name of the primary: the node that is not in recovery. Rejects if there is none. */
  async primary(): Promise<string> {
    const asked = this.names.map(async node => {
      const [row] = await this.query<{ standby: boolean }>(node, 'select pg_is_in_recovery() as standby')
      if (row!.standby) throw new Error(`${node} is a standby`)
      return node
    })
    return Promise.any(asked).catch((error: AggregateError) => {
      const said = error.errors.map(each => (each instanceof Error ? each.message : String(each)))
      throw new Error(`there is no primary: ${said.join('; ')}`, { cause: error })
    })
  }

  async close(): Promise<void> {
    await Promise.all([...this.#pools.values()].map(pool => pool.end()))
  }
}
