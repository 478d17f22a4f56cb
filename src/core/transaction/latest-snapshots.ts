/**
 * Keeps the guarantee `latest` for the statements of a transaction on a replica.
 *
 * The replica had every commit when the transaction began. But the first snapshot is taken only by the first read, and with
 * READ COMMITTED each further read takes another one. On the primary they would show later commits.
 */

import type { EngineNode, Lease } from '../engine/engine.ts'
import type { ExecutionContext, NodeLease } from '../execution/execution-context.ts'
import type { PositionChecks } from '../latest/position-checks.ts'
import { LATEST_WAIT_MS } from '../routing/wait-allowance.ts'
import { NotServedError } from '../walk/not-served-error.ts'
import type { Requester } from '../walk/requester.ts'
import type { TransactionRoute } from './transaction-start.ts'
import { type StatementFacts, type TransactionLink, takesSnapshot } from './transaction-steps.ts'
import type { TransactionTracker } from './transaction-tracker.ts'

/** How long a read waits for the replica when the transaction cannot move. Milliseconds. */
const PINNED_WAIT_MS = 10_000

export interface SnapshotParts<L extends Lease> {
  readonly context: ExecutionContext<L, EngineNode<L>>
  readonly positions: Pick<PositionChecks<L, EngineNode<L>>, 'reachesLatest'>
}

interface OnReplica<L extends Lease> extends NodeLease<L> {
  readonly route: TransactionRoute | undefined
  readonly tracker: TransactionTracker | undefined
  keepsSnapshot: boolean | undefined
}

export class LatestSnapshots<L extends Lease> {
  readonly #parts: SnapshotParts<L>
  readonly #link: Omit<TransactionLink<L>, 'keep'>
  readonly #transaction: OnReplica<L>
  #hasSnapshot = false
  #holdsLocks = false

  constructor(parts: SnapshotParts<L>, link: Omit<TransactionLink<L>, 'keep'>, transaction: OnReplica<L>) {
    this.#parts = parts
    this.#link = link
    this.#transaction = transaction
  }

  /**
   * To be called before a statement is run. `undefined`: there is nothing to wait for. Resolves to `false` if the transaction
   * should move to the primary. Without `canMove`, rejects with `NotServedError` instead.
   */
  wait(statement: StatementFacts, canMove: boolean, signal?: AbortSignal, requester?: Requester): Promise<boolean> | undefined {
    const mustSee = takesSnapshot(statement) && this.#link.statusOf(this.#transaction.lease) === 'open'
    return mustSee ? this.#catchUp(canMove, signal, requester) : undefined
  }

  noteSent(statement: StatementFacts): void {
    if (!takesSnapshot(statement)) return

    this.#hasSnapshot = true
    this.#holdsLocks ||= statement.onlySetsLocally !== true
  }

  /** No transaction is open any more. */
  clear(): void {
    this.#hasSnapshot = false
    this.#holdsLocks = false
  }

  async #catchUp(canMove: boolean, signal: AbortSignal | undefined, requester: Requester | undefined): Promise<boolean> {
    const transaction = this.#transaction
    const { node, lease, route } = transaction
    if (this.#hasSnapshot) transaction.keepsSnapshot ??= await this.#link.keepsSnapshot?.(lease)
    if (this.#hasSnapshot && transaction.keepsSnapshot) return true

    const { context, positions } = this.#parts
    const startedAt = context.clock.now()
    const allowance = route?.outcome.guarantee === 'latest' ? context.router.waits.allowanceOf(requester) : undefined
    // A transaction that can move does not wait once it holds locks: the replay may be waiting for them.
    const movableWaitMs = this.#holdsLocks ? 0 : (allowance?.leftMs(startedAt) ?? LATEST_WAIT_MS)
    const budgetMs = canMove ? movableWaitMs : PINNED_WAIT_MS

    const hasSeenMore = transaction.tracker?.hasSeenMore() === true
    const isRecentEnough = route?.outcome.guarantee === 'commit-wait' && !hasSeenMore
    const check = { node, lease, budgetMs, allowance, signal, isRecentEnough, isPinned: !canMove }
    const hasLatest = await positions.reachesLatest(check)
    if (hasLatest || canMove) return hasLatest

    const why = `${node.id} runs this read-only transaction, and is not known to have that commit`
    throw new NotServedError('the latest commit', [why], context.clock.now() - startedAt)
  }
}
