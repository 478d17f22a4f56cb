import { randomBytes } from 'node:crypto'
import type { Dashboard } from '../../dashboard/dashboard.ts'
import type { PresetName } from '../../database/presets.ts'
import { quorum } from '../../modes/quorum/quorum.ts'
import type { ToolConfig, ToolDatabase } from '../../verify/engines/tool-engine.ts'
import { type DemoEngine, demoEngine } from './cluster/demo-engine.ts'
import type { FailoverState } from './cluster/failover.ts'
import { LaggingCluster, type LaggingClusterOptions, type ReplicaAction } from './cluster/lagging-cluster.ts'
import { startDashboard } from './demo-dashboard.ts'
import { anyReplica, type NamedPool, onlyPrimary, type Policy, type Roles } from './policies/policies.ts'
import { type ServerPositions, serverPositions } from './policies/replication-log.ts'
import type { PolicyName } from './policies/scoreboard.ts'
import { TidemarkPolicy } from './tidemark-policy.ts'
import { COMMIT_WAIT_CONFIG, LATEST_CONFIG, tokenlessPolicy } from './tokenless-policies.ts'

export interface BackendOptions extends LaggingClusterOptions {
  /** The first preset of the policy "Tidemark". */
  readonly preset: PresetName
  readonly onWarning: (message: string) => void
}

/** The waits are those that docs/start.md recommends. */
const SETTINGS = { waitForCatalog: true, failoverWaitMs: 10_000, connectTimeoutMs: 15_000, pool: { max: 10 } }

/**
 * Commit wait needs every writer of a cluster to wait. If the other policies did, their cards would show its write latency, so
 * it has a cluster of its own, with the same lag and the same failures.
 */
type Clusters = readonly [shared: LaggingCluster, ofCommitWait: LaggingCluster]

interface Databases {
  readonly withSessions: TidemarkPolicy
  readonly withLatest: ToolDatabase
  readonly withCommitWait: ToolDatabase
}

export interface ClusterState {
  /** The name of the current primary. While there is none, the name of the last primary. */
  readonly primary: string
  readonly down: readonly string[]
  readonly paused: readonly string[]
  readonly positions: ServerPositions
  readonly failover: FailoverState
}

/**
 * The demo's servers, and the policies that it compares. A policy chooses the server for a read: any replica, the primary, or
 * Tidemark's choice by default, with sessions or with commit wait.
 */
export class Backend {
  readonly policies: readonly Policy<PolicyName>[]
  /** The names of each cluster's nodes, beginning with the first primary. */
  readonly nodes: readonly string[]
  readonly #clusters: Clusters
  readonly #tidemark: TidemarkPolicy
  readonly #withLatest: ToolDatabase
  readonly #withCommitWait: ToolDatabase
  readonly #tokenlessDashboards: ReadonlyMap<string, Dashboard>
  readonly #pools: readonly NamedPool[]
  #replicaChanges = 0

  /** Starts the servers and the policies. If that fails, it removes everything again. */
  static async start(options: BackendOptions): Promise<Backend> {
    const { engine, preset, onWarning } = options
    const clusters = await startClusters(options)
    const [shared, ofCommitWait] = clusters

    // All presets share one secret, so authors' tokens stay valid when the preset changes.
    const secret = randomBytes(32).toString('base64url')
    const common = { ...SETTINGS, nodes: shared.nodes, secret, logger: { warn: onWarning } }

    let withSessions: TidemarkPolicy | undefined
    let withLatest: ToolDatabase | undefined
    try {
      withSessions = await TidemarkPolicy.start(preset, each => engine.open({ ...common, ...sessionsConfig(each) }))
      withLatest = await engine.open({ ...SETTINGS, ...LATEST_CONFIG, nodes: shared.nodes })
      const withCommitWait = await engine.open({ ...SETTINGS, ...COMMIT_WAIT_CONFIG, nodes: ofCommitWait.nodes })
      return new Backend(clusters, { withSessions, withLatest, withCommitWait }, demoEngine(engine.name))
    } catch (error) {
      await Promise.all([withSessions?.close(), withLatest?.close()])
      await Promise.all(clusters.map(cluster => cluster.close()))
      throw error
    }
  }

  private constructor(clusters: Clusters, { withSessions, withLatest, withCommitWait }: Databases, engine: DemoEngine) {
    const [{ nodes }] = clusters
    this.#clusters = clusters
    this.#tidemark = withSessions
    this.#withLatest = withLatest
    this.#withCommitWait = withCommitWait
    this.#tokenlessDashboards = new Map([
      ['latest', startDashboard(withLatest)],
      ['commit-wait', startDashboard(withCommitWait)],
    ])
    this.nodes = nodes.map(({ name }) => name)
    this.#pools = nodes.map(({ name, url }) => ({ node: name, pool: engine.openPool(url) }))

    const roles = () => this.#roles()
    const tokenless = [tokenlessPolicy('commit wait', withCommitWait), tokenlessPolicy('latest', withLatest)]
    this.policies = [anyReplica(roles), onlyPrimary(roles), withSessions, ...tokenless].map(each => engine.translating(each))
  }

  clusterOf(policy: PolicyName): LaggingCluster {
    const [shared, ofCommitWait] = this.#clusters
    return policy === 'commit wait' ? ofCommitWait : shared
  }

  /** The state of the cluster that `policy` uses. */
  stateOf(policy: PolicyName): ClusterState {
    const { primary, down, paused, failover } = this.clusterOf(policy)
    const positions = serverPositions(policy === 'commit wait' ? this.#withCommitWait : this.#tidemark.db)
    return { primary, down, paused, positions, failover: { ...failover.state, blocked: this.blocked } }
  }

  get dashboards(): ReadonlyMap<string, Dashboard> {
    return new Map([['sessions', this.#tidemark.dashboard], ...this.#tokenlessDashboards])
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
    if (this.#replicaChanges > 0) return 'A replica is changing its state.'
    const [shared, ofCommitWait] = this.#clusters
    return shared.failover.state.blocked ?? ofCommitWait.failover.state.blocked
  }

  /** Promotes the replica of the same name in both clusters. Resolves when they take writes. Call it only while {@link blocked} is `null`. */
  async promote(onError: (message: string, error: unknown) => void): Promise<void> {
    const [shared, ofCommitWait] = this.#clusters
    const candidates = Promise.all([shared.failover.killPrimary(), ofCommitWait.failover.killPrimary()])
    // If the clusters disagree, commit wait decides, because it alone promises that a replica has the acknowledged writes.
    const chosen = candidates.then(([ofShared, own]) => own.find(node => ofShared.includes(node)) ?? own[0]!)
    await Promise.all(this.#clusters.map(({ failover }) => failover.promote(chosen, onError)))
  }

  get isFailingOver(): boolean {
    return this.#clusters.some(({ failover }) => failover.isUnderWay)
  }

  /** Changes the replica of this name in both clusters. Do not call it while {@link isFailingOver}. */
  async changeReplica(name: string, action: ReplicaAction): Promise<void> {
    this.#replicaChanges++
    try {
      await Promise.all(this.#clusters.map(cluster => cluster.changeReplica(name, action)))
    } finally {
      this.#replicaChanges--
    }
  }

  /** The replicas' lag, as requested last. */
  get lagMs(): number {
    return this.#clusters[0].lagMs
  }

  async setLag(ms: number): Promise<void> {
    await Promise.all(this.#clusters.map(cluster => cluster.setLag(ms)))
  }

  async close(): Promise<void> {
    await Promise.all(this.#clusters.map(cluster => cluster.settled()))
    for (const dashboard of this.#tokenlessDashboards.values()) dashboard.close()
    await Promise.all([this.#tidemark.close(), this.#withLatest.close(), this.#withCommitWait.close()])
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

function sessionsConfig(preset: PresetName): Partial<ToolConfig> {
  // Each preset is a database of its own, whose counts start at zero. Its dashboard shows this name.
  const config = { name: `sessions (${preset})`, guarantee: 'read-your-writes', preset } as const
  // A post that misses its quorum is committed anyway. The preset would throw, but the page needs the new row to show it.
  return preset === 'quorum' ? { ...config, writePolicy: quorum('majority', { onTimeout: 'return' }) } : config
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
