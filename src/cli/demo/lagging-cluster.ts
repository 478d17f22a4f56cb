/** A primary with lagging replicas and a table of photos. Its servers have the names that the demo's page shows. */
import type { Cluster } from '../../testing/index.js'
import type { ToolEngine, VerifiedNode } from '../../verify/engines/tool-engine.js'
import { type DemoEngine, demoEngine } from './demo-engine.js'
import { Failover } from './failover.js'
import { serverName } from './server-name.js'

export const MAX_LAG_MS = 60_000
const PHOTOS_PER_COPY = 500

export interface LaggingClusterOptions {
  readonly engine: ToolEngine
  readonly replicas: number
  readonly lagMs: number
  readonly signal: AbortSignal
}

export class LaggingCluster {
  /** All nodes, beginning with the first primary. */
  readonly nodes: readonly VerifiedNode[]
  readonly failover: Failover
  readonly #cluster: Cluster
  readonly #engine: DemoEngine
  #lagMs: number
  #isCatchingUp = false
  #applyingLag: Promise<void> | undefined

  /** If the start fails, it removes the servers again. */
  static async start({ engine, replicas, lagMs, signal }: LaggingClusterOptions): Promise<LaggingCluster> {
    const cluster = await engine.startCluster({ replicas, signal })
    try {
      for (const sql of demoEngine(engine.name).schema) await cluster.query('primary', sql)
      await cluster.caughtUp()

      for (const node of cluster.replicas) await cluster.lag(node, lagMs)
      return new LaggingCluster(cluster, demoEngine(engine.name), lagMs)
    } catch (error) {
      await cluster.close()
      throw error
    }
  }

  private constructor(cluster: Cluster, engine: DemoEngine, lagMs: number) {
    this.#cluster = cluster
    this.#engine = engine
    this.#lagMs = lagMs
    this.failover = new Failover(cluster, node => cluster.lag(node, this.#lagMs))
    this.nodes = cluster.nodes.map(node => ({ url: cluster.url(node), name: serverName(cluster, node) }))
  }

  /** The name of the current primary. While there is none, the name of the last primary. */
  get primary(): string {
    return serverName(this.#cluster, this.#cluster.primary)
  }

  /** The running replicas. */
  get replicas(): string[] {
    return this.failover.standbys.map(node => serverName(this.#cluster, node))
  }

  /** The stopped nodes. */
  get down(): string[] {
    const stopped = this.#cluster.nodes.filter(node => !this.#cluster.isRunning(node))
    return stopped.map(node => serverName(this.#cluster, node))
  }

  /** The replicas' lag, as requested last. */
  get lagMs(): number {
    return this.#lagMs
  }

  /** Makes the replicas lag by `ms`. If several calls overlap, the last one wins. */
  setLag(ms: number): Promise<void> {
    this.#lagMs = ms
    this.#applyingLag ??= this.#applyLag().finally(() => {
      this.#applyingLag = undefined
    })
    return this.#applyingLag
  }

  /**
   * Appends the photos that only `source` has. Only one cluster takes posts at a time, so this one's photos are the first ones of
   * `source`. They are matched by their number, because a failover makes the clusters' ids differ.
   */
  async copyPhotosFrom(source: LaggingCluster): Promise<void> {
    for (;;) {
      const [own] = await this.#onPrimary<{ photos: unknown }>('select count(*) as photos from photos')
      const missing = await source.#onPrimary<{ author: string; caption: string }>(
        `select author, caption from photos order by id limit ${PHOTOS_PER_COPY} offset ${Number(own!.photos)}`,
      )
      if (missing.length === 0) return

      const rows = missing.map((_, row) => `($${2 * row + 1}, $${2 * row + 2})`)
      const values = missing.flatMap(({ author, caption }) => [author, caption])
      await this.#onPrimary(`insert into photos (author, caption) values ${rows.join(', ')}`, values)
      if (missing.length < PHOTOS_PER_COPY) return
    }
  }

  /** Lets the replicas apply all commits so far at once, and then makes them lag again. Calls must not overlap. */
  async catchUp(): Promise<void> {
    this.#isCatchingUp = true
    try {
      await this.setLag(this.#lagMs)
      await this.#cluster.caughtUp()
    } finally {
      this.#isCatchingUp = false
      await this.setLag(this.#lagMs)
    }
  }

  /** Resolves when no change of the lag and no failover is in flight. Never rejects. */
  async settled(): Promise<void> {
    await this.#applyingLag?.catch(() => {})
    await this.failover.ended
  }

  close(): Promise<void> {
    return this.#cluster.close()
  }

  #onPrimary<Row extends object>(sql: string, values?: readonly unknown[]): Promise<Row[]> {
    return this.#cluster.query<Row>(this.#cluster.primary, this.#engine.translate(sql), values)
  }

  get #wantedLagMs(): number {
    return this.#isCatchingUp ? 0 : this.#lagMs
  }

  async #applyLag(): Promise<void> {
    let applied: number
    do {
      await this.failover.ended
      applied = this.#wantedLagMs
      try {
        await Promise.all(this.failover.standbys.map(node => this.#cluster.lag(node, applied)))
      } catch (error) {
        // A replica that is just being promoted refuses the setting. Then the loop sets it again on the others.
        if (!this.failover.isUnderWay) throw error
        applied = Number.NaN
      }
    } while (applied !== this.#wantedLagMs)
  }
}
