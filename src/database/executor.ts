/**
 * The door through which an engine runs a read, a write or a transaction. It holds a request at the gate, and then hands it to
 * `Reads`, `Writes` or `TransactionStarter`. It builds the parts that those share, and keeps no state of its own.
 */

import type { Cluster } from '../core/cluster/cluster.ts'
import type { EngineNode, Lease } from '../core/engine/engine.ts'
import type { OperatorLog } from '../core/events/operator-log.ts'
import { FailedSetups } from '../core/execution/failed-setups.ts'
import type { FailoverWait } from '../core/execution/failover-wait.ts'
import { InFlight } from '../core/execution/in-flight.ts'
import { LogFlusher } from '../core/execution/log-flusher.ts'
import { PrimaryAccess } from '../core/execution/primary-access.ts'
import { ReplicaErrors } from '../core/execution/replica-errors.ts'
import { RequestGate } from '../core/execution/request-gate.ts'
import { LatestFences } from '../core/latest/latest-fences.ts'
import { PositionChecks } from '../core/latest/position-checks.ts'
import type { Node } from '../core/node/node.ts'
import type { Reading } from '../core/read/reading.ts'
import { Reads, type SendRead } from '../core/read/reads.ts'
import type { Consequences } from '../core/seam/consequences.ts'
import type { Mode } from '../core/seam/mode.ts'
import type { Clock } from '../core/time/clock.ts'
import type { Transaction } from '../core/transaction/transaction.ts'
import { type BeginOptions, TransactionStarter } from '../core/transaction/transaction-starter.ts'
import type { TransactionLink } from '../core/transaction/transaction-steps.ts'
import { asWrite, type SendWrite, Writes } from '../core/write/writes.ts'
import type { CommitWait } from '../modes/commit-wait/commit-wait.ts'
import type { FrequentCommits } from '../modes/commit-wait/frequent-commits.ts'
import type { ModeContext } from '../modes/mode-context.ts'
import { Modes, type ScopeOrMode } from '../modes/modes.ts'
import type { OrderOptions, ReadOptions, WriteOptions } from '../modes/options.ts'
import type { Callers } from '../modes/order/callers.ts'
import type { ReadScope, Scope } from '../modes/scope.ts'
import type { Session } from '../modes/sessions/session/session.ts'
import type { Executor as PublicExecutor } from './public-executor.ts'

export class Executor<L extends Lease = Lease, N extends EngineNode<L> = EngineNode<L>> implements PublicExecutor<L, N> {
  /** The database's settings and components. Only `Database` changes them. */
  readonly context: ModeContext<L, N>
  readonly cluster: Cluster
  readonly clock: Clock
  readonly log: OperatorLog
  /**
   * Knows all connections in use, and cuts those to the old primary when another server becomes the primary. A caller
   * that keeps a connection for several statements must register it here, as {@link begin} does.
   */
  readonly inFlight: InFlight<L>
  /** Delays the acknowledgement of commits. `undefined`: commit wait is not configured. */
  readonly commitWait: CommitWait | undefined
  readonly frequentCommits: FrequentCommits
  /** Keeps each caller's reads from going backwards. */
  readonly callers: Callers
  readonly replicaErrors: ReplicaErrors
  readonly failedSetups: FailedSetups
  /** Holds requests while there is no primary. */
  readonly failover: FailoverWait
  readonly modes: Modes<L, N>
  readonly positions: PositionChecks<L, N>
  /** The session of the present async context. The database object of a SQL engine sets this function. */
  currentSession: () => Session | undefined = () => undefined
  readonly #latest: LatestFences<L, N>
  readonly #reads: Reads<L, N>
  readonly #writes: Writes<L, N>
  readonly #transactions: TransactionStarter<L, N>

  constructor(context: ModeContext<L, N>) {
    const { cluster } = context
    this.context = context
    this.cluster = cluster
    this.clock = context.clock
    this.log = context.log

    this.inFlight = new InFlight(cluster, (node, lease, reason) => context.nodes.get(node)?.cut(lease, reason))
    this.failedSetups = new FailedSetups(context)
    const primary = new PrimaryAccess(context, this.inFlight)
    this.failover = primary.failover
    this.replicaErrors = new ReplicaErrors(context, this.failover)

    const gate = new RequestGate(context.watched)
    const latest = new LatestFences<L, N>(context)
    const modes = new Modes({ context, gate, primary, latest, latestPosition: () => this.positions.latest() })
    this.modes = modes
    this.#latest = latest
    this.callers = modes.callers
    this.positions = new PositionChecks({ context, gate, latest, primary, recentFence: () => modes.recent?.fence() })
    this.frequentCommits = modes.frequentCommits
    this.commitWait = modes.commitWait

    const { inFlight, replicaErrors, failedSetups, failover, positions } = this
    this.#reads = new Reads({ context, inFlight, failover, latest, replicaErrors, failedSetups })
    context.router.waitingRoom.onWanted = new LogFlusher(context).want
    this.#writes = new Writes(context, primary, inFlight)
    this.#transactions = new TransactionStarter({
      context,
      inFlight,
      failover,
      primary,
      reads: this.#reads,
      positions,
      track: modes.transactions.track,
    })
  }

  /** Why reads cannot go by table, with the remedy. `undefined`: they can, or lag has not called for it. */
  get logObstacle(): string | undefined {
    return this.#latest.byTable.obstacle
  }

  /** Whether a statement is running, or waits for a primary or for the primary's position. */
  get isBusy(): boolean {
    return this.inFlight.size > 0 || this.failover.size > 0 || this.#latest.queries.isQuerying || this.backlogCount > 0
  }

  /** How many reads of a burst have not begun yet. */
  get backlogCount(): number {
    return this.#reads.backlog.waitingCount
  }

  /** The engine's handle for a node of the cluster. */
  targetOf(node: Node): N {
    return this.context.nodes.get(node)!
  }

  /** Resolve a statement's mode once, where it enters. The methods below take the mode in place of its scope. */
  modeOf(scope: Scope): Mode {
    return this.modes.of(scope)
  }

  read<R>(scope: ScopeOrMode, options: ReadOptions<R>, send: SendRead<L, R>): Promise<R> {
    const mode = this.modes.of(scope)
    const purpose = options.guarantee === 'eventual' ? 'eventual-read' : 'read'
    if (mode.isReady(purpose)) return this.#read(mode, options, send)
    return mode.whenReady(purpose, options.signal, () => this.#read(mode, options, send))
  }

  #read<R>(mode: Mode, options: ReadOptions<R>, send: SendRead<L, R>): Promise<R> {
    const needs = mode.needs(options)
    if (needs.primary !== 'only') return this.#reads.run({ mode, needs, options, send })

    const { signal, bookmark, isStream } = options
    // The options may be a handler of writes too, which must not take this read for one.
    const handler = { onServed: options.onServed?.bind(options) }
    return this.write(mode, { read: { needs }, signal, handler, bookmark, isStream }, asWrite(send))
  }

  /** As {@link read}, for an engine that calls the two halves itself. Returns a promise only if the read must wait. */
  startRead(scope: ReadScope, options: OrderOptions): Reading<L, N> | Promise<Reading<L, N>> {
    const mode = this.modes.of(scope)
    const read = { mode, options, needs: mode.needs(options) }
    if (mode.isReady('read')) return this.#reads.start(read)
    return mode.whenReady('read', options.signal, async () => this.#reads.start(read))
  }

  write<R>(scope: ScopeOrMode, options: WriteOptions<R, L>, send: SendWrite<L, R>): Promise<R> {
    const mode = this.modes.of(this.authorOf(scope, options.consequences))
    if (mode.isReady('write')) return this.#writes.write(mode, options, send)

    const purpose = options.read === undefined ? 'write' : 'read'
    return mode.whenReady(purpose, options.signal, () => this.#writes.write(mode, options, send))
  }

  /** The scope of a statement on the primary. Only reads can opt out, so the current session gets an `eventual` write. */
  authorOf<S extends ScopeOrMode>(scope: S, consequences: Consequences | undefined): S | Session {
    const isEventual = scope === 'eventual' || scope === this.modes.of('eventual')
    return isEventual && consequences?.recordsPosition ? (this.currentSession() ?? scope) : scope
  }

  begin<K extends L>(scope: ScopeOrMode, options: BeginOptions, link: TransactionLink<L, K>): Promise<Transaction<L, K>> {
    return this.#transactions.begin(this.modes.of(scope), options, link)
  }
}
