import type { PlainPool, ToolEngine, VerifiedNode } from './engines/tool-engine.ts'

/** The most connections to each node, for all reads and writes that bypass Tidemark. */
const MAX_CONNECTIONS = 10
/** The time-out of statements and of new connections, in milliseconds. Statements sent by Tidemark have the same one. */
export const QUERY_TIMEOUT_MS = 10_000

/** Access to the nodes without Tidemark (by the plain driver), to compare the latency and to see how far replicas lag. */
export class RawNodes {
  readonly names: readonly string[]
  readonly engine: ToolEngine
  readonly #pools: ReadonlyMap<string, PlainPool>

  static async open(nodes: readonly VerifiedNode[], engine: ToolEngine, applicationName: string): Promise<RawNodes> {
    const limits = { max: MAX_CONNECTIONS, name: applicationName, timeoutMs: QUERY_TIMEOUT_MS }
    const pools = await Promise.all(nodes.map(async ({ name, url }) => [name, await engine.plainPool(url, limits)] as const))
    return new RawNodes(new Map(pools), engine)
  }

  private constructor(pools: ReadonlyMap<string, PlainPool>, engine: ToolEngine) {
    this.names = [...pools.keys()]
    this.engine = engine
    this.#pools = pools
  }

  query<Row extends object>(node: string, sql: string, values: readonly unknown[] = []): Promise<readonly Row[]> {
    return this.#pools.get(node)!.query<Row>(sql, values)
  }

  /** How many milliseconds a statement takes without Tidemark. `undefined` if the node is unknown or the statement fails. */
  async time(node: string, sql: string, values: readonly unknown[]): Promise<number | undefined> {
    const pool = this.#pools.get(node)
    if (pool === undefined) return undefined
    const startedAt = performance.now()
    try {
      await pool.query(sql, values)
      return performance.now() - startedAt
    } catch {
      return undefined
    }
  }

  /** The name of the primary: the node that takes writes. Rejects if there is none. */
  async primary(): Promise<string> {
    const attempts = this.names.map(async node => {
      const [row] = await this.query<{ replica: unknown }>(node, this.engine.isReplicaSql)
      if (row!.replica) throw new Error(`${node} is a replica`)
      return node
    })
    return Promise.any(attempts).catch((error: AggregateError) => {
      const said = error.errors.map(each => (each instanceof Error ? each.message : String(each)))
      throw new Error(`there is no primary: ${said.join('; ')}`, { cause: error })
    })
  }

  async close(): Promise<void> {
    await Promise.all([...this.#pools.values()].map(pool => pool.close()))
  }
}
