/** A primary with lagging replicas, which visitors can pause and kill. Its servers have the names that the demo's page shows. */
import type { Cluster } from '../../../testing/index.ts'
import type { ToolEngine, VerifiedNode } from '../../../verify/engines/tool-engine.ts'
import type { PhotoRow } from '../photos/pages.ts'
import { tableOf } from '../policies/policies.ts'
import { POLICY_NAMES } from '../policies/scoreboard.ts'
import { demoEngine } from './demo-engine.ts'
import { Failover } from './failover.ts'
import { serverName } from './server-name.ts'

export const MAX_LAG_MS = 60_000

/** A paused replica receives no more of the log, but still answers queries. A restarted one begins with a fresh copy. */
export const REPLICA_ACTIONS = ['pause', 'resume', 'kill', 'restart'] as const
export type ReplicaAction = (typeof REPLICA_ACTIONS)[number]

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
  readonly #paused = new Set<string>()
  /** Each node's last requested change, which never rejects. A node that does not respond delays only its own changes. */
  readonly #changes = new Map<string, Promise<unknown>>()
  #lagMs: number

  /** If the start fails, it removes the servers again. */
  static async start({ engine, replicas, lagMs, signal }: LaggingClusterOptions): Promise<LaggingCluster> {
    const cluster = await engine.startCluster({ replicas, signal })
    try {
      for (const sql of demoEngine(engine.name).schema(POLICY_NAMES.map(tableOf))) await cluster.query('primary', sql)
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
    this.failover = new Failover(cluster, node => {
      this.#paused.delete(node)
      return this.#applyLag()
    })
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

  /** The running replicas that receive no log. */
  get paused(): string[] {
    return this.failover.standbys.filter(node => this.#paused.has(node)).map(node => serverName(this.#cluster, node))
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

  /** A policy's photos on the primary, from this id on. */
  photosOf(policy: string, fromId: number): Promise<PhotoRow[]> {
    return this.#cluster.query(this.#cluster.primary, `select id, author, caption from ${tableOf(policy)} where id >= ${fromId}`)
  }

  /** Makes the replicas lag by `ms`. If several calls overlap, the last one wins. */
  async setLag(ms: number): Promise<void> {
    this.#lagMs = ms
    await this.failover.ended
    try {
      await this.#applyLag()
    } catch (error) {
      // A replica that is just being promoted refuses the setting. The failover ends by applying the lag again.
      if (!this.failover.isUnderWay) throw error
    }
  }

  /** Does nothing to the primary, or to a replica in a state for which `action` makes no sense. Do not call it in a failover. */
  async changeReplica(name: string, action: ReplicaAction): Promise<void> {
    const node = this.#cluster.nodes.find(each => serverName(this.#cluster, each) === name)
    if (node !== undefined && node !== this.#cluster.primary) await this.#inOrder(node, () => this.#change(node, action))
  }

  /** Resolves when no change of a replica and no failover is in flight. Never rejects. */
  async settled(): Promise<void> {
    await this.failover.ended
    await Promise.all(this.#changes.values())
  }

  close(): Promise<void> {
    return this.#cluster.close()
  }

  async #change(node: string, action: ReplicaAction): Promise<void> {
    const cluster = this.#cluster
    const needsRunning = action !== 'restart'
    if (cluster.isRunning(node) !== needsRunning) return

    if (action === 'pause') await cluster.pauseReceiver(node)
    else if (action === 'resume') await cluster.resumeReceiver(node)
    else if (action === 'kill') await cluster.kill(node)
    else {
      // With its old data, it could be ahead of a replica that was promoted meanwhile, and so be unable to follow it.
      await cluster.rejoin(node)
      await cluster.lag(node, this.#lagMs)
    }

    if (action === 'pause') this.#paused.add(node)
    else this.#paused.delete(node)
  }

  async #applyLag(): Promise<void> {
    const applyTo = async (node: string): Promise<void> => {
      if (this.failover.standbys.includes(node)) await this.#cluster.lag(node, this.#lagMs)
    }
    await Promise.all(this.#cluster.nodes.map(node => this.#inOrder(node, () => applyTo(node))))
  }

  #inOrder(node: string, change: () => Promise<void>): Promise<void> {
    const changed = Promise.resolve(this.#changes.get(node)).then(change)
    const ended = changed.catch(() => {})
    this.#changes.set(node, ended)
    return changed
  }
}
