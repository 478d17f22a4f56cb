/**
 * The order of events on a connection that a caller keeps for several statements: a transaction, or several in a row.
 *
 * 1. Note what the statement may write.
 * 2. The engine sends it. An answer does not count if another server has become the primary meanwhile.
 * 3. Decide whether a transaction is open afterwards. The server's answer decides that, not the text: a COMMIT may be answered
 *    with ROLLBACK, and DDL may commit.
 * 4. Count the commit or the read.
 *
 * By default that is all: a later read asks the primary for its position, which includes this commit. A mode that needs the
 * commit's own position brings a `TransactionTracker`. It can do so at any statement, because each may have another author.
 *
 * **Order of reading.** `transaction-steps.ts` (the engine's side), `run` and `#end` in this file, `transaction-reads.ts`
 * (outcomes), `latest-snapshots.ts` (on a replica). `npm run trace -- transaction` prints the calls.
 *
 * The engine moves a read-only transaction between servers (`engines/sql/pool/transactions/movable-transaction.ts`). A transaction that cannot
 * move any more is *pinned* to its replica. (A pinned *client* is one that keeps its connection to the primary.)
 */

import type { Lease } from '../engine/engine.ts'
import type { Outcome } from '../events/outcome.ts'
import { OutcomeUnknownError } from '../execution/errors.ts'
import type { FailoverWait } from '../execution/failover-wait.ts'
import type { InFlight, Use } from '../execution/in-flight.ts'
import type { Node } from '../node/node.ts'
import { isTokenless } from '../position/guarantee.ts'
import { type Consequences, OF_READ, OF_WRITE } from '../seam/consequences.ts'
import { LatestSnapshots, type SnapshotParts } from './latest-snapshots.ts'
import { TransactionReads } from './transaction-reads.ts'
import { TransactionRecord } from './transaction-record.ts'
import type { KeptLease, TransactionRoute } from './transaction-start.ts'
import type { Step, StepAnswer, StepOutcome, StepPlan, TransactionLink } from './transaction-steps.ts'
import type { SentStep, StepTracker, TransactionTracker } from './transaction-tracker.ts'

/** What a tracker sees of its transaction. */
export type TransactionState = Pick<
  Transaction<Lease>,
  'node' | 'lease' | 'route' | 'record' | 'reads' | 'tracker' | 'isOpen' | 'onPrimary'
>

/** The parts of an executor that its transactions use. */
export interface TransactionContext<L extends Lease> extends SnapshotParts<L> {
  readonly inFlight: InFlight<L>
  readonly failover: FailoverWait
  /** Is asked when the ladder has chosen the server, and before each `step`, until it returns a tracker. */
  readonly track: (transaction: TransactionState, step?: Step) => TransactionTracker | undefined
}

/** A statement that the engine is sending. */
interface RunningStep<L extends Lease> {
  readonly sent: SentStep
  readonly tracker: StepTracker | undefined
  /** Set if another server could run the statement. */
  readonly use?: Use<L> | undefined
  /** The outcome of a stream. It is counted when it begins, since its rows reach the application from then on. */
  readonly served?: Outcome | undefined
}

const NO_POSITION: StepPlan = Object.freeze({ asks: false, policy: undefined })

export class Transaction<L extends Lease, K extends L = L> {
  readonly node: Node
  readonly lease: L
  readonly kept: K
  readonly route: TransactionRoute | undefined
  readonly record = new TransactionRecord()
  readonly reads: TransactionReads
  /** Set on a replica, if each read must see every commit that was acknowledged before it. */
  readonly latest: LatestSnapshots<L> | undefined
  tracker: TransactionTracker | undefined
  /** Whether all reads of the open transaction use its first snapshot. `undefined`: not known. */
  keepsSnapshot: boolean | undefined
  readonly #host: TransactionContext<L>
  readonly #link: TransactionLink<L, K>
  readonly #use: Use<L>
  /** See {@link cutIfSilent}. */
  #movableUse: Use<L> | undefined
  #isFresh = true
  #isLost = false

  constructor(host: TransactionContext<L>, link: TransactionLink<L, K>, connection: KeptLease<L, K>, route?: TransactionRoute) {
    this.#host = host
    this.#link = link
    this.node = connection.node
    this.lease = connection.lease
    this.kept = connection.kept
    this.#use = connection.use

    this.route = route
    this.reads = new TransactionReads(host.context, this.node, route?.outcome)
    const needsLatest = route !== undefined && isTokenless(route.outcome.guarantee) && !this.onPrimary
    this.latest = needsLatest ? new LatestSnapshots(host, link, this) : undefined
    this.tracker = route && host.track(this)
  }

  get isOpen(): boolean {
    return this.#link.statusOf(this.lease) !== 'idle'
  }

  /** Whether the open transaction can only be rolled back. */
  get hasFailed(): boolean {
    return this.#link.statusOf(this.lease) === 'failed'
  }

  get onPrimary(): boolean {
    return this.lease.writes !== undefined
  }

  /** Whether only BEGIN and statements such as SET LOCAL have run, without an error and without rows. */
  get isFresh(): boolean {
    return this.#isFresh
  }

  /** Whether an answer was lost. Then `release` closes the connection. */
  get isLost(): boolean {
    return this.#isLost
  }

  /** Set while a tracker holds back the last statement's answer. A later answer would reveal that commit, so send nothing before. */
  get held(): Promise<unknown> | undefined {
    return this.tracker?.held
  }

  /** Runs one statement, once. `send` must not reject: an error is a part of the answer. */
  run<R>(step: Step, send: (plan: StepPlan) => Promise<StepAnswer<R>>): Promise<StepOutcome<R>> {
    try {
      const sent = this.#begin(step, false)
      const tracker = this.tracker?.beforeSend(sent)
      const use = step.canMove ? this.#host.inFlight.enter(this.node, this.kept, true) : undefined
      const answer = send(tracker?.plan ?? NO_POSITION)

      return this.#end({ sent, tracker, use }, step.isStream && tracker ? tracker.follow(answer) : answer)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /**
   * Runs a statement whose rows reach the application as they come. `send` must call `onEnd` when the server has ended the
   * statement. Rejects with `OutcomeUnknownError`, and sends nothing, if another server has become the primary.
   */
  async stream<R>(step: Step, send: (onEnd: () => void) => Promise<StepAnswer<R>>): Promise<StepOutcome<R>> {
    const replaced = this.#replaced()
    if (replaced !== undefined) throw replaced

    const sent = this.#begin(step, true)
    const tracker = this.tracker?.beforeSend(sent)
    const served = this.reads.count(step, tracker)
    const answer = send(() => tracker?.streamEnded())

    const outcome = await this.#end({ sent, tracker, served }, tracker?.follow(answer) ?? answer)
    await this.held
    return outcome
  }

  /**
   * Closes the connection if its replica stops answering before {@link keepIfSilent} or the release. It is for a wait outside
   * {@link run} after which the primary can still take over. Nothing else would end that wait.
   */
  cutIfSilent(): void {
    this.#movableUse ??= this.#host.inFlight.enter(this.node, this.kept, true)
  }

  get isCutIfSilent(): boolean {
    return this.#movableUse !== undefined
  }

  keepIfSilent(): void {
    if (this.#movableUse !== undefined) this.#host.inFlight.leave(this.#movableUse)
    this.#movableUse = undefined
  }

  release(discard = false): void {
    this.keepIfSilent()
    this.node.load.noteWorkEnded()
    this.#host.inFlight.leave(this.#use)
    this.tracker?.release()
    this.lease.release(discard || this.#isLost)
    this.route?.releaseSlot?.()
  }

  #replaced(): OutcomeUnknownError | undefined {
    const { node, successor } = this.#use
    return successor === undefined ? undefined : new OutcomeUnknownError(node.id, successor)
  }

  /** Step 1. */
  #begin(step: Step, isDelivered: boolean): SentStep {
    const { statement, consequences = declaredBy(step) } = step
    const { isOpen, record } = this
    const { context, track } = this.#host

    this.#isFresh &&= statement.kind === (isOpen ? 'session' : 'begin')
    this.latest?.noteSent(statement)
    if (statement.kind === 'begin' && (!isOpen || this.onPrimary)) record.isReadOnly = statement.readOnly
    if (consequences.recordsPosition) record.addWrite(consequences, step.scopes)

    this.tracker ??= track(this, step)
    if (this.tracker === undefined && consequences.isHeld) context.onUnheldWrite?.()

    const expectsEnd = isOpen ? statement.transactionAfter === 'closed' : statement.transactionAfter !== 'open'
    return { step, consequences, expectsEnd, isDelivered, sentAt: step.sentAt ?? context.clock.now() }
  }

  /** Steps 2 to 4. */
  async #end<R>(running: RunningStep<L>, sending: Promise<StepAnswer<R>>): Promise<StepOutcome<R>> {
    const { sent, tracker, use } = running
    const { step, expectsEnd, isDelivered, sentAt } = sent
    const { context, inFlight, failover } = this.#host

    // 2. Take the answer, unless it is that of a replaced primary.
    const received = await sending
    const answeredAt = context.clock.now()
    if (use !== undefined) inFlight.leave(use)

    const replaced = isDelivered ? undefined : this.#replaced()
    const answer: StepAnswer<R> = replaced ? { error: replaced, isLost: true, position: () => undefined } : received
    const { result, error, isLost = false } = answer
    const hasRows = isDelivered || (answer.rows?.length ?? 0) > 0
    if (isLost) this.#isLost = true
    if (error !== undefined || hasRows) this.#isFresh = false
    if (error === undefined) failover.noteSignOfLife(this.node)

    // 3. Without an answer, only the text shows whether a transaction is open. A lost COMMIT may have succeeded.
    const isOpen = isLost ? !expectsEnd : this.isOpen
    const isUndone = error !== undefined || answer.isRolledBack === true
    const isCommitted = !isOpen && !isUndone

    // 4. Count the commit or the read.
    if (tracker === undefined && isCommitted && this.record.mayHaveWritten) this.node.load.noteCommit(answeredAt)
    const acknowledge = tracker && (await tracker.afterAnswer(answer, { isOpen, isUndone, hasRows }))
    const served = running.served ?? (error === undefined ? this.reads.count(step, tracker) : undefined)
    if (!isOpen) this.#clear()

    const durationMs = isDelivered || step.isStream ? 0 : answeredAt - sentAt
    return { result, error, isOpen, isCommitted, served, acknowledge, durationMs }
  }

  #clear(): void {
    this.record.clear()
    this.reads.clear()
    this.latest?.clear()
    this.keepsSnapshot = undefined
  }
}

/** The consequences of a statement whose engine names none. */
function declaredBy({ statement: { kind }, standby, onlySets }: Step): Consequences {
  if (standby || kind === 'begin' || kind === 'end') return OF_READ
  return onlySets ? { ...OF_WRITE, isHeld: false } : OF_WRITE
}
