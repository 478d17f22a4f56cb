/**
 * The part of a database that is the same for PostgreSQL and any other kind: the nodes, the monitor that asks them
 * for their positions, and the executor that sends statements. The engine for each kind wraps this class, and adds
 * its query language.
 *
 * **Example.** `tidemark({ primary, replicas })` makes one `Database`. It starts the monitor, and `db.pool.query()` ends in
 * its executor.
 *
 * **Read in this order:** `database-config.ts`, `public-database.ts`, this file, `create-executor.ts` and `executor.ts`.
 */

import type { AuthorityStatus } from '../core/cluster/authority.ts'
import { Cluster } from '../core/cluster/cluster.ts'
import { PrimarySamples } from '../core/cluster/primary-samples.ts'
import { WaitingRoom } from '../core/cluster/waiting-room.ts'
import type { Engine, EngineNode, Lease, NodeSpec } from '../core/engine/engine.ts'
import { OperatorLog } from '../core/events/operator-log.ts'
import { recurringWarnings } from '../core/events/recurring-warnings.ts'
import { type Stats, StatsCollector } from '../core/events/stats.ts'
import { lagLimitsOf } from '../core/node/lag-limits.ts'
import type { AdviceHost } from '../core/notices/advice.ts'
import { FailoverLosses } from '../core/notices/failover-losses.ts'
import type { LowOffloadNotice } from '../core/notices/low-offload.ts'
import { Notices } from '../core/notices/notices.ts'
import { type Ladder, rulesOf } from '../core/routing/ladder.ts'
import type { WritePolicy } from '../core/seam/write-policy.ts'
import { ConfigurationError } from '../core/support/errors.ts'
import { type Clock, systemClock } from '../core/time/clock.ts'
import { Topology } from '../core/topology/topology.ts'
import { outOfSync } from '../modes/commit-wait/out-of-sync.ts'
import type { DryRunResult } from '../modes/dry-run/dry-run-result.ts'
import { withoutReplicas } from '../modes/dry-run/replicas-off.ts'
import { checkQuorums } from '../modes/quorum/quorum.ts'
import type { RegionRows } from '../modes/regions/region-rows.ts'
import { type OtherRegion, Regions } from '../modes/regions/regions.ts'
import { type ExplainOptions, explainNextRead } from '../modes/sessions/explain-next-read.ts'
import { isAppliedByReadable } from '../modes/sessions/fences/floors.ts'
import type { CurrentWork } from '../modes/sessions/fences/pending-shares.ts'
import { SessionNotices } from '../modes/sessions/notices/session-notices.ts'
import type { Session, SessionContext } from '../modes/sessions/session/session.ts'
import type { Audience } from '../modes/sessions/store/audience.ts'
import type { MarkRow } from '../modes/sessions/store/store-mark.ts'
import type { TokenStore } from '../modes/sessions/store/token-store.ts'
import { TokenCodec } from '../modes/sessions/token/codec.ts'
import { secretOf } from '../modes/sessions/token/secret-of.ts'
import type { Explanation } from '../modes/strategies/explain.ts'
import { writeQuorumOf } from '../modes/strategies/policy-terms.ts'
import { type ConnectedStore, connectStore } from './connect-store.ts'
import { createExecutor } from './create-executor.ts'
import { DATABASE_DEFAULTS, type DatabaseConfig, strategyOf } from './database-config.ts'
import type { Executor } from './executor.ts'
import { type NodeStatus, statusOf } from './node-status.ts'
import { OffloadReports } from './offload-reports.ts'
import { shareWrites } from './share-writes.ts'

export type { ExplainOptions }

export class Database<L extends Lease, S extends NodeSpec, N extends EngineNode<L> & { readonly spec: S }> {
  readonly cluster: Cluster
  readonly executor: Executor<L, N>
  readonly writePolicy: WritePolicy | undefined
  readonly clock: Clock
  readonly log: OperatorLog
  /** To be set before the start. */
  adviceHost: AdviceHost | undefined
  readonly #isRemoteRegion: boolean
  readonly #codec: TokenCodec
  readonly #missSecret: (() => void) | undefined
  readonly #config: DatabaseConfig
  readonly #ladder: Ladder
  readonly #topology: Topology<S, N>
  readonly #notices: Notices
  readonly #sessionNotices: SessionNotices
  readonly #samples: PrimarySamples
  readonly #waitingRoom: WaitingRoom
  readonly #stats: StatsCollector
  readonly #reports: OffloadReports
  #usesReplicas: boolean
  #store: ConnectedStore | undefined
  #regions: Regions | undefined
  #closed: Promise<void> | undefined

  /**
   * Opens no connection: `start` does. Throws {@link ConfigurationError} when the configuration cannot work. `codec`: that
   * of a closed database which this one continues.
   */
  constructor(engine: Engine<S, N>, specs: readonly S[], config: DatabaseConfig, isRemoteRegion = false, codec?: TokenCodec) {
    const clock = config.clock ?? systemClock
    const { ladder, writePolicy } = strategyOf(config)
    this.#config = config
    this.#ladder = ladder
    this.#isRemoteRegion = isRemoteRegion
    this.#usesReplicas = config.useReplicas !== false
    this.writePolicy = writePolicy
    this.clock = clock
    this.log = new OperatorLog(config.name, config.logger, clock)
    const { secret, missSecret } = secretOf(config, message => this.warn(message))
    this.#codec = codec ?? new TokenCodec({ secret, clock })
    this.#missSecret = missSecret
    this.cluster = new Cluster(specs, { region: config.region, name: config.name })
    this.cluster.lagLimits = lagLimitsOf(ladder.map(rulesOf))
    this.#sessionNotices = new SessionNotices(this.cluster, clock, this.log)
    this.#notices = new Notices(this.cluster, clock, this.log, isRemoteRegion)
    this.#reports = new OffloadReports(config)
    this.#samples = new PrimarySamples(this.cluster, clock)
    this.#stats = new StatsCollector(this.cluster.name)
    this.#waitingRoom = new WaitingRoom(this.cluster, clock, { maxWaiting: config.maxWaiting ?? DATABASE_DEFAULTS.maxWaiting })
    this.#topology = this.#createTopology(engine, specs)
    this.executor = this.#createExecutor(engine, isRemoteRegion)
    if (!isRemoteRegion) this.#reportLosses()
  }

  #createTopology(engine: Engine<S, N>, specs: readonly S[]): Topology<S, N> {
    const { cluster, clock, log, writePolicy } = this
    return new Topology({
      engine,
      specs,
      cluster,
      clock,
      log,
      notices: this.#notices,
      waitingRoom: this.#waitingRoom,
      pollIntervalMs: this.#config.pollIntervalMs ?? DATABASE_DEFAULTS.pollIntervalMs,
      pollTimeoutMs: this.#config.pollTimeoutMs ?? DATABASE_DEFAULTS.pollTimeoutMs,
      idleAfterMs: this.#config.idleAfterMs ?? DATABASE_DEFAULTS.idleAfterMs,
      writeQuorumOf: nodeCount => writeQuorumOf(writePolicy, nodeCount),
      checkMembers: (members, acknowledged) => checkQuorums(this.#ladder, writePolicy, members, acknowledged),
      isClosed: () => this.#closed !== undefined,
      isBusy: () => this.executor.isBusy,
      onRest: () => this.#inSync?.rest(),
      onResume: () => this.#inSync?.start(),
    })
  }

  #reportLosses(): void {
    const { lostWriteDetector } = this.executor.context
    const losses = new FailoverLosses(this.cluster, this.#topology.monitor, lostWriteDetector, message => this.warn(message))
    this.#samples.onEnded = ended => void losses.compare(ended)
  }

  get #inSync() {
    return this.executor.context.inSync
  }

  /**
   * The fields of the executor's context that can change, and are assigned again then. Getters would make V8 store the whole
   * context as a hash table, and each statement reads it dozens of times.
   */
  get #routing() {
    const ladder = this.#usesReplicas ? this.#ladder : withoutReplicas(this.#ladder)
    return { ladder, useReplicas: this.#usesReplicas, regions: this.#regions }
  }

  #createExecutor(engine: Engine<S, N>, isRemoteRegion: boolean): Executor<L, N> {
    return createExecutor<L, S, N>(this.#config, {
      engine,
      nodes: this.#topology.byNode,
      cluster: this.cluster,
      clock: this.clock,
      log: this.log,
      monitor: this.#topology.monitor,
      waitingRoom: this.#waitingRoom,
      watch: this.#topology.watch,
      lostWrites: this.#sessionNotices.lostWrites,
      reports: this.#reports,
      isRemoteRegion,
      ladder: this.#ladder,
      writePolicy: this.writePolicy,
      routing: this.#routing,
      writeQuorum: () => this.acknowledgedBy,
    })
  }

  get sessions(): SessionContext {
    return {
      db: this.cluster.name,
      codec: this.#codec,
      clock: this.clock,
      guarantee: this.#config.guarantee,
      hasCommitWait: this.executor.commitWait !== undefined,
      missSecret: this.#missSecret,
      ignoredTokens: this.#sessionNotices.ignoredTokens,
      stored: this.#store?.stored,
      sharedWrites: this.#store?.sharedWrites,
      latestPosition: () => this.executor.positions.latest(),
      hasPrimary: () => this.cluster.writable && !this.isIdle,
      isAppliedByAll: (floor, before) => isAppliedByReadable(floor, this.clock.wallNow() - before, this.cluster),
      positionAfter: (time, queried) => this.#samples.after(time, queried),
      region: this.cluster.region,
      isCertain: session => this.executor.modes.sessionPositions.isCertain(session),
      countRequest: (session, hasWritten) => this.executor.frequentCommits.countRequest(session, hasWritten),
      warn: recurringWarnings(this.cluster.name, this.log, 'request'),
      keptOf: position => this.executor.modes.sessionPositions.keptOf(position),
    }
  }

  get nodes(): readonly N[] {
    return this.#topology.membership.nodes
  }

  /** The minimum number of servers, including the primary, that have applied a write when it is acknowledged. */
  get acknowledgedBy(): number {
    return this.#topology.membership.acknowledgedBy
  }

  status(): NodeStatus[] {
    const { ageMs } = this.#topology.watch
    const now = this.clock.now() - ageMs
    const regionLag = this.#regions?.lagMeters.flatMap(meter => meter.lag ?? []) ?? []
    const subscriber = this.cluster.primary ?? this.cluster.nodes[0]

    return this.cluster.nodes.map(node => ({
      ...statusOf(node, this.cluster, now, ageMs),
      ...(node === subscriber && regionLag.length > 0 && { regionLag }),
      ...(this.#inSync && { outOfSync: outOfSync(node, this.#inSync, this.cluster) }),
    }))
  }

  /** Whether this process has stopped polling the servers, because no request has come for a while. See `topology/watch.ts`. */
  get isIdle(): boolean {
    return this.#topology.watch.ageMs > 0
  }

  /**
   * Makes an idle process query its servers again, as the next request would. Settles when `status()` is up to date. Never
   * rejects.
   */
  async wake(): Promise<void> {
    await this.#topology.watch.begin()
  }

  /** The state of the system that chooses the primary, such as Patroni. `undefined`: Tidemark chooses itself. */
  get authority(): AuthorityStatus | undefined {
    return this.#topology.authority
  }

  stats(): Stats {
    return this.#stats.snapshot()
  }

  /** Begins to count for {@link stats}, as `start` does. For an engine that runs statements before the start. */
  beginCounting(): void {
    this.#stats.open()
    this.#beginDryRun()
  }

  /** What replicas could have served, without any SQL. `undefined` while they are on. */
  dryRunResult(): DryRunResult | undefined {
    return this.#reports.dryRun?.result()
  }

  /** Why most reads have been on the primary for minutes, without any SQL. `undefined` unless they have. */
  lowOffload(): LowOffloadNotice | undefined {
    return this.#reports.lowOffload
  }

  #beginDryRun(): void {
    if (!this.#usesReplicas && this.#mayReport)
      this.#reports.beginDryRun(this, this.#topology.monitor, this.executor.context.commitWaitMs)
  }

  get #mayReport(): boolean {
    return !this.#isRemoteRegion && this.#closed === undefined
  }

  /** The number of reads that wait for a replica to catch up. */
  get waiting(): number {
    return this.#waitingRoom.size
  }

  /** Explains where the next read of a user with this token would go. It queries neither the servers nor the token store. */
  explain(token: string | undefined, options: ExplainOptions = {}): Explanation {
    const { cluster, router, regions, ladder } = this.executor.context
    const sessions = { ...this.sessions, hasRegions: this.executor.context.regions !== undefined }
    return explainNextRead(token, options, { cluster, router, regions, sessions, ladder, ageMs: this.#topology.watch.ageMs })
  }

  keepPositionsIn(store: TokenStore): void {
    this.useStore(store, undefined)
  }

  /** As {@link keepPositionsIn}. With `row`, the guarantee also holds while the store fails. */
  useStore(store: TokenStore, row: MarkRow | undefined, currentWork: CurrentWork = () => undefined): void {
    const { cluster, clock, log, executor } = this
    const parts = { cluster, clock, log, executor, samples: this.#samples, isIdle: () => this.isIdle }
    this.#store = connectStore(store, this.#config, { ...parts, row, currentWork })
  }

  /**
   * Makes `audience` see all commits so far, or those of the open transaction: see `pending-shares.ts`. `session` is the
   * caller's. `started` resolves when the servers have been polled. Rejects only with {@link ConfigurationError}.
   */
  shareWrites(audience: Audience, session: Session | undefined, started?: () => Promise<void>): Promise<void> {
    return shareWrites(audience, { executor: this.executor, log: this.log, session, started })
  }

  /** Connects this region to others that accept writes. To be called before the first request. */
  joinRegions(rows: RegionRows, others: readonly OtherRegion[]): void {
    this.#regions = new Regions({ cluster: this.cluster, clock: this.clock, rows, others, log: this.log })
    Object.assign(this.executor.context, this.#routing)
  }

  async start(patient = false): Promise<void> {
    this.beginCounting()
    checkQuorums(this.#ladder, this.writePolicy, this.cluster)
    const hasStarted = await this.#topology.start(patient)
    if (!hasStarted) return

    this.#notices.logProblems(patient)
    this.#reports.dryRun?.announce()
    this.#store?.stored.start()
    this.#store?.expiry.start()
    this.#notices.start(() => this.#usesReplicas, this.#ladder, this.#config.guarantee)
    this.#sessionNotices.start()
    if (this.#mayReport) this.#reports.startLatestNotices(this, () => this.#usesReplicas)
    this.#topology.decisions.start()
    if (this.#inSync === undefined || this.#closed !== undefined) return

    await this.#inSync.start()
    if (this.#config.guarantee === 'commit-wait') await this.#inSync.admitted()
  }

  async addNode(spec: S): Promise<void> {
    await this.wake()
    // After the wait: `close` ends only the connections of nodes that have joined before it.
    if (this.#closed !== undefined) throw new ConfigurationError('the database is closed; no server can be added')
    await this.#topology.membership.add(spec)
  }

  async removeNode(name: string): Promise<void> {
    await this.wake()
    await this.#topology.membership.remove(name)
  }

  /**
   * Changes the option `useReplicas` while everything runs. Returns whether it had the other value.
   *
   * No read misses a write by this. A read that is under way keeps its fence, which holds on either ladder. For commit wait
   * it is as if all replicas had failed or recovered: the entry changes, and a replica serves by a recent position only
   * when every writer's entry names it (`commit-wait/in-sync.ts`).
   */
  switchReplicas(isOn: boolean): boolean {
    if (isOn === this.#usesReplicas) return false
    this.#usesReplicas = isOn
    Object.assign(this.executor.context, this.#routing)
    void this.#inSync?.exchange()

    if (isOn) this.#reports.endDryRun()
    else this.#beginDryRun()
    this.#reports.dryRun?.announce()
    return true
  }

  usePrimary(name: string | undefined): void {
    this.#topology.usePrimary(name)
  }

  close(): Promise<void> {
    this.#closed ??= this.#shutDown()
    return this.#closed
  }

  /** For a caller that waits for its own work before {@link close}. That wait counts towards the nodes' time limit. */
  announceClose(): void {
    this.#reports.endDryRun()
    for (const node of this.nodes) node.announceClose?.()
  }

  /** Writes a line to the operator's log. */
  warn(message: string, cause?: unknown): void {
    this.log.warn(message, cause)
  }

  async #shutDown(): Promise<void> {
    // First, because the process may be killed while it waits for its connections.
    this.#reports.endDryRun()

    const held = this.#store?.stored.drain()
    if (held !== undefined) await held

    this.#topology.stop()
    this.#notices.close()
    this.#sessionNotices.close()
    this.#reports.closeLatestNotices()
    this.#inSync?.close()
    this.#store?.stored.close()
    this.#regions?.ownLog.close()
    this.#store?.expiry.stop()
    this.#waitingRoom.close()
    this.executor.failover.close()
    this.executor.context.caches.close()
    this.executor.context.router.requests.close()
    const admitting = this.executor.modes.admission.admitAll()
    if (admitting !== undefined) await admitting
    await Promise.all(this.nodes.map(node => node.close()))
    if (this.executor.commitWait !== undefined) await this.executor.commitWait.ended()
    this.#stats.close()
  }
}
