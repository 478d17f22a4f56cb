import { randomBytes } from 'node:crypto'
import type { PresetName } from '../../core/routing/presets.js'
import type { Dashboard } from '../../dashboard/dashboard.js'
import type { ToolDatabase } from '../../verify/engines/tool-engine.js'
import { COMMIT_WAIT_CONFIG, commitWaitPolicy } from './commit-wait-policy.js'
import { startDashboard } from './demo-dashboard.js'
import { type DemoEngine, demoEngine } from './demo-engine.js'
import { LaggingCluster, type LaggingClusterOptions } from './lagging-cluster.js'
import { anyReplica, type NamedPool, onlyPrimary, type Policy, type Roles } from './policies.js'
import { type ServerPositions, serverPositions } from './replication-log.js'
import type { PolicyName } from './scoreboard.js'
import { TidemarkPolicy } from './tidemark-policy.js'

export interface BackendOptions extends LaggingClusterOptions {
  /** The first preset of the policy "Tidemark". */
  readonly preset: PresetName
  readonly onWarning: (message: string) => void
}

/** The waits are those that docs/start.md recommends. */
const SETTINGS = { waitForCatalog: true, failoverWaitMs: 10_000, connectTimeoutMs: 15_000, pool: { max: 10 } }

/**
 * Commit wait needs every writer of a cluster to wait. If the other policies did, their cards would show its write latency, so
 * it has a cluster of its own, with the same lag and the same failovers.
 */
type Clusters = readonly [shared: LaggingCluster, ofCommitWait: LaggingCluster]

/**
 * The demo's servers, and the policies that it compares. A policy chooses the server for a read: any replica, the primary, or
 * Tidemark's choice with sessions or commit wait.
 */
export class Backend {
  readonly policies: readonly Policy<PolicyName>[]
  /** The names of each cluster's nodes, beginning with the first primary. */
  readonly nodes: readonly string[]
  readonly #clusters: Clusters
  readonly #tidemark: TidemarkPolicy
  readonly #withCommitWait: ToolDatabase
  readonly #commitWaitDashboard: Dashboard
  readonly #pools: readonly NamedPool[]

  /** Starts the servers and the policies. If that fails, it removes everything again. */
  static async start(options: BackendOptions): Promise<Backend> {
    const { engine, preset, onWarning } = options
    const clusters = await startClusters(options)
    const [shared, ofCommitWait] = clusters

    // All presets share one secret, so authors' tokens stay valid when the preset changes.
    const secret = randomBytes(32).toString('base64url')
    const withSessions = { ...SETTINGS, nodes: shared.nodes, secret, logger: { warn: onWarning } }

    let policy: TidemarkPolicy | undefined
    try {
      policy = await TidemarkPolicy.start(preset, each =>
        engine.open({ ...withSessions, guarantee: 'read-your-writes', preset: each }),
      )
      const withCommitWait = await engine.open({ ...SETTINGS, ...COMMIT_WAIT_CONFIG, nodes: ofCommitWait.nodes })
      return new Backend(clusters, policy, withCommitWait, demoEngine(engine.name))
    } catch (error) {
      await policy?.close()
      await Promise.all(clusters.map(cluster => cluster.close()))
      throw error
    }
  }

  private constructor(clusters: Clusters, policy: TidemarkPolicy, withCommitWait: ToolDatabase, engine: DemoEngine) {
    const [{ nodes }] = clusters
    this.#clusters = clusters
    this.#tidemark = policy
    this.#withCommitWait = withCommitWait
    this.#commitWaitDashboard = startDashboard(withCommitWait)
    this.nodes = nodes.map(({ name }) => name)
    this.#pools = nodes.map(({ name, url }) => ({ node: name, pool: engine.openPool(url) }))

    const roles = () => this.#roles()
    this.policies = [anyReplica(roles), onlyPrimary(roles), policy, commitWaitPolicy(withCommitWait)].map(each =>
      engine.translating(each),
    )
  }

  clusterOf(policy: PolicyName): LaggingCluster {
    const [shared, ofCommitWait] = this.#clusters
    return policy === 'commit wait' ? ofCommitWait : shared
  }

  /** The positions in the cluster that `policy` uses. */
  positionsOf(policy: PolicyName): ServerPositions {
    return serverPositions(policy === 'commit wait' ? this.#withCommitWait : this.#tidemark.db)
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

  /** Why no replica can be promoted now. `null`: a promotion is possible. */
  get blocked(): string | null {
    const [shared, ofCommitWait] = this.#clusters
    return shared.failover.state.blocked ?? ofCommitWait.failover.state.blocked
  }

  /** Resolves when the new primaries take writes. Call it only while {@link blocked} is `null`. */
  async promote(onError: (message: string, error: unknown) => void): Promise<void> {
    await Promise.all(this.#clusters.map(({ failover }) => failover.promote(onError)))
  }

  /** The replicas' lag, as requested last. */
  get lagMs(): number {
    return this.#clusters[0].lagMs
  }

  async setLag(ms: number): Promise<void> {
    await Promise.all(this.#clusters.map(cluster => cluster.setLag(ms)))
  }

  /** Resolves when no change of the lag and no failover is in flight. Never rejects. */
  async settled(): Promise<void> {
    await Promise.all(this.#clusters.map(cluster => cluster.settled()))
  }

  async close(): Promise<void> {
    await this.settled()
    this.#commitWaitDashboard.close()
    await Promise.all([this.#tidemark.close(), this.#withCommitWait.close()])
    await Promise.all(this.#pools.map(({ pool }) => pool.end()))
    await Promise.all(this.#clusters.map(cluster => cluster.close()))
  }

  #roles(): Roles {
    const [{ primary, replicas, failover }] = this.#clusters
    return {
      primary: this.#pools.find(({ node }) => node === primary)!,
      replicas: this.#pools.filter(({ node }) => replicas.includes(node)),
      promoted: failover.promoted,
    }
  }
}

/** If either cluster fails to start, the other one is removed. */
async function startClusters(options: LaggingClusterOptions): Promise<Clusters> {
  const starting = [LaggingCluster.start(options), LaggingCluster.start(options)] as const
  try {
    return await Promise.all(starting)
  } catch (error) {
    await Promise.allSettled(starting.map(async cluster => (await cluster).close()))
    throw error
  }
}
