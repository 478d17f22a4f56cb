/** A primary with lagging replicas and a table of photos. Its servers have the names that the demo's page shows. */
import type { Cluster } from '../../testing/index.js'
import type { ToolEngine, VerifiedNode } from '../../verify/engines/tool-engine.js'
import { demoEngine } from './demo-engine.js'
import { Failover } from './failover.js'
import { serverName } from './server-name.js'

export const MAX_LAG_MS = 60_000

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
  #lagMs: number
  #applyingLag: Promise<void> | undefined

  /** If the start fails, it removes the servers again. */
  static async start({ engine, replicas, lagMs, signal }: LaggingClusterOptions): Promise<LaggingCluster> {
    const cluster = await engine.startCluster({ replicas, signal })
    try {
      for (const sql of demoEngine(engine.name).schema) await cluster.query('primary', sql)
      await cluster.caughtUp()

      for (const node of cluster.replicas) await cluster.lag(node, lagMs)
      return new LaggingCluster(cluster, lagMs)
    } catch (error) {
      await cluster.close()
      throw error
    }
  }

  private constructor(cluster: Cluster, lagMs: number) {
    this.#cluster = cluster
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

  /** Resolves when no change of the lag and no failover is in flight. Never rejects. */
  async settled(): Promise<void> {
    await this.#applyingLag?.catch(() => {})
    await this.failover.ended
  }

  close(): Promise<void> {
    return this.#cluster.close()
  }

  async #applyLag(): Promise<void> {
    let applied: number
    do {
      await this.failover.ended
      applied = this.#lagMs
      try {
        await Promise.all(this.failover.standbys.map(node => this.#cluster.lag(node, applied)))
      } catch (error) {
        // A replica that is just being promoted refuses the setting. Then the loop sets it again on the others.
        if (!this.failover.isUnderWay) throw error
        applied = Number.NaN
      }
    } while (applied !== this.#lagMs)
  }
}
