import { randomBytes } from 'node:crypto'
import type { PresetName } from '../../core/routing/presets.js'
import type { Dashboard } from '../../dashboard/dashboard.js'
import type { Cluster } from '../../testing/index.js'
import type { ToolDatabase, ToolEngine } from '../../verify/engines/tool-engine.js'
import { COMMIT_WAIT_CONFIG, commitWaitPolicy, isAboutMixedModes } from './commit-wait-policy.js'
import { dashboardOf } from './demo-dashboard.js'
import { type DemoEngine, demoEngine } from './demo-engine.js'
import { Failover, type FailoverState } from './failover.js'
import { anyReplica, type NamedPool, onlyPrimary, type Policy, type Roles } from './policies.js'
import type { PolicyName } from './scoreboard.js'
import { serverName } from './server-name.js'
import { TidemarkPolicy } from './tidemark-policy.js'

export interface BackendOptions {
  readonly engine: ToolEngine
  readonly replicas: number
  readonly lagMs: number
  /** The first preset of the policy "Tidemark". */
  readonly preset: PresetName
  readonly signal: AbortSignal
  readonly onWarning: (message: string) => void
}

/**
 * The demo's cluster: a primary with lagging replicas, and a table of photos. It also has the policies that the demo
 * compares. A policy chooses the server for a read: any replica, the primary, or Tidemark's choice with sessions or commit wait.
 */
export class Backend {
  readonly policies: readonly Policy<PolicyName>[]
  /** All nodes, beginning with the first primary. */
  readonly nodes: readonly string[]
  readonly #cluster: Cluster
  readonly #tidemark: TidemarkPolicy
  readonly #withCommitWait: ToolDatabase
  readonly #commitWaitDashboard: Dashboard
  readonly #failover: Failover
  readonly #pools: readonly NamedPool[]
  #lagMs: number
  #applyingLag: Promise<void> | undefined

  /** Starts the cluster, and the policies that choose a server for each read. If that fails, it removes everything again. */
  static async start({ engine, replicas, lagMs, preset, signal, onWarning }: BackendOptions): Promise<Backend> {
    const ofDemo = demoEngine(engine.name)
    const cluster = await engine.startCluster({ replicas, signal })
    try {
      for (const sql of ofDemo.schema) await cluster.query('primary', sql)
      await cluster.caughtUp()
      for (const node of cluster.replicas) await cluster.lag(node, lagMs)
      const address = (node: string) => ({ url: cluster.url(node), name: serverName(cluster, node) })
      // All presets share one secret, so authors' tokens stay valid when the preset changes.
      const secret = randomBytes(32).toString('base64url')
      const shared = { waitForCatalog: true, nodes: cluster.nodes.map(address), pool: { max: 10 } }
      const logger = { warn: (message: string) => void (isAboutMixedModes(message) || onWarning(message)) }
      const policy = await TidemarkPolicy.start(preset, each => engine.open({ ...shared, preset: each, secret, logger }))
      const withCommitWait = await engine.open({ ...shared, ...COMMIT_WAIT_CONFIG }).catch(async error => {
        await policy.close()
        throw error
      })
      return new Backend(cluster, policy, withCommitWait, ofDemo, lagMs)
    } catch (error) {
      await cluster.close()
      throw error
    }
  }

  private constructor(cluster: Cluster, policy: TidemarkPolicy, withCommitWait: ToolDatabase, engine: DemoEngine, lagMs: number) {
    this.#cluster = cluster
    this.#tidemark = policy
    this.#withCommitWait = withCommitWait
    this.#commitWaitDashboard = dashboardOf(withCommitWait)
    this.#failover = new Failover(cluster, node => cluster.lag(node, this.#lagMs))
    this.#lagMs = lagMs
    this.nodes = cluster.nodes.map(node => serverName(cluster, node))
    this.#pools = cluster.nodes.map(node => ({ node: serverName(cluster, node), pool: engine.openPool(cluster.url(node)) }))
    const roles = () => this.#roles()
    this.policies = [anyReplica(roles), onlyPrimary(roles), policy, commitWaitPolicy(withCommitWait)].map(each =>
      engine.translating(each),
    )
  }

  /** The name of the current primary. While there is none, the name of the last primary. */
  get primary(): string {
    return serverName(this.#cluster, this.#cluster.primary)
  }

  /** The stopped nodes. */
  get down(): string[] {
    const stopped = this.#cluster.nodes.filter(node => !this.#cluster.isRunning(node))
    return stopped.map(node => serverName(this.#cluster, node))
  }

  get failover(): FailoverState {
    return this.#failover.state
  }

  get dashboards(): ReadonlyMap<string, Dashboard> {
    return new Map([
      ['sessions', this.#tidemark.dashboard],
      ['commit-wait', this.#commitWaitDashboard],
    ])
  }

  get preset(): PresetName {
    return this.#tidemark.preset
  }

  /**
   * Changes Tidemark's preset (a ready-made strategy) from the next request on. If no node can be used, it rejects and keeps
   * the old preset.
   */
  usePreset(preset: PresetName): Promise<void> {
    return this.#tidemark.use(preset)
  }

  /** See {@link Failover.promote}. */
  async promote(onError: (message: string, error: unknown) => void): Promise<void> {
    await this.#failover.promote(onError)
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

  async close(): Promise<void> {
    await this.#applyingLag?.catch(() => {})
    await this.#failover.ended
    this.#commitWaitDashboard.close()
    await Promise.all([this.#tidemark.close(), this.#withCommitWait.close()])
    await Promise.all(this.#pools.map(({ pool }) => pool.end()))
    await this.#cluster.close()
  }

  #roles(): Roles {
    const running = new Set(this.#failover.standbys.map(node => serverName(this.#cluster, node)))
    return {
      primary: this.#pools.find(({ node }) => node === this.primary)!,
      replicas: this.#pools.filter(({ node }) => running.has(node)),
    }
  }

  async #applyLag(): Promise<void> {
    let applied: number
    do {
      await this.#failover.ended
      applied = this.#lagMs
      try {
        await Promise.all(this.#failover.standbys.map(node => this.#cluster.lag(node, applied)))
      } catch (error) {
        // A replica that is just being promoted refuses the setting. Then the loop sets it again on the others.
        if (!this.#failover.isUnderWay) throw error
        applied = Number.NaN
      }
    } while (applied !== this.#lagMs)
  }
}
