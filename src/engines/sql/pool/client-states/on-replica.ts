import { noteError } from '../../../../core/execution/node-errors.ts'
import { aheadOfPrimary, clockDiffers } from '../../../../core/read/same-answer.ts'
import { Reroute } from '../../../../core/routing/reroute.ts'
import { clockCheckFor, mayBeAhead } from '../../../../core/transaction/same-answer.ts'
import { takesSnapshot } from '../../../../core/transaction/transaction-steps.ts'
import type { TrackedTransactions } from '../../../../modes/commits/tracked-transactions.ts'
import { isStream } from '../../send/pending-statement.ts'
import { primaryReasonOf } from '../../send/primary-reason-of.ts'
import type { SqlClassified } from '../../statement/classified.ts'
import { runsAnywhere } from '../../statement/classified.ts'
import { NeedsPrimaryError } from '../../statement/needs-primary-error.ts'
import type { SqlTypes } from '../../statement/sql-types.ts'
import { type ClientStatement, type Effect, type SqlHeldConnection, sessionOf } from '../held-connection.ts'
import { MovableTransaction, type Move } from '../transactions/movable-transaction.ts'
import type { PlainTransaction } from '../transactions/plain-transaction.ts'
import { onlyAsksTime } from '../transactions/start-time.ts'
import type { Client, ClientState, Running, StreamStatement } from './client-state.ts'
import { finishStatement, notePlainStatement } from './finish-statement.ts'
import { logRetry, publishReroute, rerouteFor } from './retry-on-primary.ts'
import { withBookmark } from './unconnected.ts'

/** A statement of a transaction that has just moved, and the connection to the primary on which it runs. */
interface Moved<T extends SqlTypes> {
  readonly primary: SqlHeldConnection<T>
  readonly statement: ClientStatement<T>
}

/**
 * The client runs a read-only transaction, a cursor or a stream on a replica. When the replica cannot go on, the transaction
 * moves to the primary: see `../transactions/movable-transaction.ts`.
 */
export class OnReplica<T extends SqlTypes> implements ClientState<T> {
  readonly #client: Client<T>
  readonly #replica: SqlHeldConnection<T>
  readonly #plain: PlainTransaction<T> | undefined
  /** `undefined` before BEGIN, and for a cursor or a stream outside a transaction. */
  #transaction: MovableTransaction<T> | undefined

  /** `plain`: the transaction, if the application has begun it without READ ONLY. */
  constructor(client: Client<T>, replica: SqlHeldConnection<T>, plain: PlainTransaction<T> | undefined) {
    this.#client = client
    this.#replica = replica
    this.#plain = plain
  }

  get #tracked(): TrackedTransactions {
    return this.#client.statements.executor.modes.transactions
  }

  get outlivesConnection(): boolean {
    return this.#transaction?.canMove === true || this.#replica.transaction.isCutIfSilent
  }

  async run(given: ClientStatement<T>): Running<T> {
    const client = this.#client
    const statement = withBookmark(client, given)
    if (this.#replica.hasFailed) this.#plain?.stay()
    this.#plain?.add(statement)

    const moved = this.#transaction && (await this.#moveIfNeeded(statement, this.#replica.effectOf(statement)))
    client.queue.throwIfAborted()
    return await client.state.send(moved?.statement ?? statement)
  }

  send(statement: ClientStatement<T>): Running<T> {
    return finishStatement(this.#client, this.#plain, statement, this.#sendWithRetry(statement))
  }

  async prepareStream(statement: StreamStatement<T>): Promise<void> {
    this.#plain?.stay()
    await this.#moveIfNeeded(statement(), this.#effectOfStream(statement()), true)
    notePlainStatement(this.#client, this.#plain, statement())
  }

  /** To be called before a cursor or a stream is sent. Resolves to whether the primary could take over before its first row. */
  async openStream(statement: ClientStatement<T>): Promise<boolean> {
    const transaction = this.#transaction
    if (transaction === undefined) return true

    const effect = this.#effectOfStream(statement)
    const canMove = transaction.canMove && effect === 'none'
    await transaction.ran(statement, effect)
    return canMove
  }

  /** To be called when the connection was lost during a cursor or a stream. */
  streamLost(statement: ClientStatement<T>): void {
    this.#transaction?.failed(statement, 'none')
  }

  /** Moves the transaction to the primary because of the replica, and reports that. If it rejects, nothing has changed. */
  async reroute(statement: ClientStatement<T>, reroute: Reroute, { hadFailed }: Pick<Move, 'hadFailed'>): Promise<Moved<T>> {
    const moved = await this.#move(statement, { reason: reroute.primaryReason ?? 'replica-failed', hadFailed })
    publishReroute(this.#client, this.#replica, reroute)
    return moved
  }

  get #movable(): MovableTransaction<T> {
    if (this.#transaction === undefined) throw new Error('Client has no transaction on a replica')
    return this.#transaction
  }

  /**
   * A cursor cannot be retried once it has delivered rows, so a deferred transaction opens it on the primary. Its values are
   * not known here, so nothing that it leaves can be carried.
   */
  #effectOfStream(statement: ClientStatement<T>): Effect {
    return this.#plain?.isDeferred !== true && this.#replica.effectOf(statement) === 'none' ? 'none' : 'needs-primary'
  }

  /** Moves the transaction if the replica should not run `statement`. Resolves to `undefined` if it stays. */
  async #moveIfNeeded(
    statement: ClientStatement<T>,
    effect: Effect,
    streams = isStream(statement.input),
  ): Promise<Moved<T> | undefined> {
    const { transaction, hasFailed: hadFailed } = this.#replica
    const { classified, scope, options } = statement
    const canMove = this.#movable.canMoveFor(statement)
    const abort = (error: unknown) => this.#failUnsent(statement, error)
    const stay = () => undefined

    if (canMove && this.#movable.shouldLeave(statement, effect)) {
      const reason = primaryReasonOf(statement, this.#client.statements.executor.cluster, true)
      return this.#move(statement, { reason, hadFailed }).catch(abort)
    }

    const isUnreachable = this.#client.isClosed || !transaction.node.health.reachable
    if (canMove && isUnreachable) return this.reroute(statement, new Reroute('unreachable'), { hadFailed }).catch(stay)

    if (onlyAsksTime(classified)) return undefined

    const mayMoveForRead = canMove && takesSnapshot(classified.statement)
    // The rows of a stream cannot be taken back.
    if (mayMoveForRead && streams && this.#mayBeAhead) return this.reroute(statement, aheadOfPrimary(), { hadFailed }).catch(stay)

    const clockCheck = classified.usesClock ? clockCheckFor(transaction, this.#client.statements.executor.context) : undefined
    const lacksOwn = mayMoveForRead && this.#tracked.lacksWritesOf(transaction, sessionOf(scope), options)
    const catchingUp = lacksOwn
      ? undefined
      : transaction.latest?.wait(classified.statement, canMove, options.signal, sessionOf(scope)?.family.requester)
    options.logEntry?.timeWait(catchingUp)
    const isBehind = lacksOwn || (await catchingUp) === false
    if (isBehind) return this.reroute(statement, new Reroute('not-caught-up'), { hadFailed }).catch(abort)

    const hasOtherTime = clockCheck !== undefined && !(await clockCheck.untilAllowed(transaction.node, transaction.lease))
    if (mayMoveForRead && hasOtherTime) return this.reroute(statement, clockDiffers(), { hadFailed }).catch(stay)

    // The order of a request's reads is no reason to fail if the primary cannot be reached.
    const goesBack = mayMoveForRead && this.#tracked.isBehindRequest(transaction, sessionOf(scope))
    return goesBack ? this.reroute(statement, new Reroute('not-caught-up'), { hadFailed }).catch(stay) : undefined
  }

  get #mayBeAhead(): boolean {
    return mayBeAhead(this.#replica.transaction, this.#client.statements.executor.positions.heldCommits)
  }

  /**
   * For a read that was answered by a replica that may be ahead of the primary. Resolves to `undefined` if the answer counts. It also
   * does if the transaction cannot move, because the only alternative would be to fail.
   */
  async #moveIfAhead(statement: ClientStatement<T>, sentAt: number, canMove: boolean): Promise<Moved<T> | undefined> {
    const { node, lease } = this.#replica.transaction
    const { heldCommits } = this.#client.statements.executor.positions
    if ((await heldCommits.confirm({ node, incarnation: lease.incarnation, sentAt })) || !canMove) return undefined

    return this.reroute(statement, aheadOfPrimary(), { hadFailed: false }).catch(() => undefined)
  }

  /** Runs a statement on the replica, and once more on the primary if the error may be the replica's own. */
  async #sendWithRetry(statement: ClientStatement<T>): Running<T> {
    const client = this.#client
    const replica = this.#replica
    const { executor } = client.statements

    const isFirst = this.#transaction === undefined
    this.#transaction ??= new MovableTransaction(replica, executor.cluster, this.#plain)
    const movable = this.#transaction
    const effect = replica.effectOf(statement)
    const canMove = movable.canMoveFor(statement)
    const hadFailed = replica.hasFailed
    const sentAt = executor.clock.now()

    try {
      const answer = await replica.query(statement, canMove)
      if (movable.hasWrongIsolation) throw new NeedsPrimaryError('its isolation level is not READ COMMITTED')
      const needsPrimary = this.#mayBeAhead && takesSnapshot(statement.classified.statement) && !isStream(statement.input)
      const moved = needsPrimary && (await this.#moveIfAhead(statement, sentAt, canMove))
      // Not awaited, because the primary's error is none of the replica's.
      if (moved) return moved.primary.query(moved.statement)

      await movable.ran(statement, effect)
      return answer
    } catch (error) {
      noteError(error, replica.transaction.node, false, executor.context)

      const reroute = movable.hasWrongIsolation
        ? new Reroute('needs-primary', error)
        : rerouteFor(client, replica, statement, error, hadFailed)
      const moves = reroute !== undefined && canMove && !replica.isEnded
      const moved = moves && (await this.reroute(statement, reroute, { hadFailed }).catch(() => undefined))
      if (moved) {
        client.queue.throwIfAborted()
        const answer = await moved.primary.query(moved.statement)
        logRetry(client, reroute)
        return answer
      }

      // The client's settings may have failed behind the BEGIN. A BEGIN that fails must leave no transaction.
      if (isFirst && replica.inTransaction) client.releaseConnection()
      if (error instanceof NeedsPrimaryError) return await this.#failUnsent(statement, error)
      movable.failed(statement, effect)
      throw error
    }
  }

  /**
   * Rejects with the error of a statement that was not sent. On the primary, its error would have aborted the transaction.
   * Without that, a later write could move a deferred transaction after all, and commit without this one.
   * Any other transaction goes on, but what is queued must not run without the state that the statement would have left.
   */
  async #failUnsent(statement: ClientStatement<T>, error: unknown): Promise<never> {
    if (this.#plain?.isDeferred && this.#client.state === this) {
      await this.#replica.abort()
      this.#movable.failed(statement, 'none')
    } else if (mayLeaveState(statement.classified)) {
      this.#client.queue.failWaiting(error)
    }
    throw error
  }

  /** Moves the transaction to the primary. If it rejects, nothing has changed. */
  async #move(statement: ClientStatement<T>, { reason, hadFailed }: Move): Promise<Moved<T>> {
    const client = this.#client
    const { statements, queue } = client
    const { input, scope, options } = statement
    queue.throwIfAborted()

    const primary = await queue.waitFor(wait => client.connectFor(scope, { signal: options.signal ?? wait }))
    try {
      // The other reasons apply to one statement. The later reads are only pinned.
      const isAboutReplica = reason === 'behind' || reason === 'replica-failed'
      await this.#movable.repeatOn(primary, statement, { reason: isAboutReplica ? reason : 'transaction', hadFailed })
    } catch (error) {
      primary.release(true)
      throw error
    }

    this.#tracked.noteMove(this.#replica.transaction, primary.transaction)
    await client.moveTo(primary, this.#plain)
    await this.#replica.leave()

    const classified = statements.classify(statements.textOf(input), options, primary.transaction.kept)
    return { primary, statement: { ...statement, reason, classified } }
  }
}

/** In a read-only transaction, an ordinary write would have failed on any server. */
function mayLeaveState(classified: SqlClassified): boolean {
  const { kind, leavesState, isMulti } = classified.statement
  return kind === 'write' ? leavesState || isMulti : !runsAnywhere(classified)
}
