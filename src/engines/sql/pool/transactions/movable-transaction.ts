/**
 * A read-only transaction on a replica, and what it takes to begin it again on the primary. The rule is in
 * `engines/postgres/transaction-rule.ts`, and holds for MySQL, too.
 *
 * **The order of a move.** The transaction is built on the primary first, and only then ended on the replica. In the
 * other order, a move that fails would leave the client without a transaction. Its next read would then run without the
 * tenant or the role that it has set.
 *
 * **A deferred transaction** (`plain-transaction.ts`) may write at any time. So it leaves before anything pins it, and it can
 * move even after an error.
 */
import type { Cluster } from '../../../../core/cluster/cluster.ts'
import type { PrimaryReason } from '../../../../core/events/primary-reason.ts'
import { takesSnapshot } from '../../../../core/transaction/transaction-steps.ts'
import { NotServedError } from '../../../../core/walk/not-served-error.ts'
import { asksForReplica } from '../../statement/classified.ts'
import type { SqlTypes } from '../../statement/sql-types.ts'
import type { ClientStatement, Effect, SqlHeldConnection } from '../held-connection.ts'
import { keepsSnapshot } from './keep-movable.ts'
import type { PlainTransaction } from './plain-transaction.ts'
import { StartTime } from './start-time.ts'

/** A move sends each carried statement again. A transaction moves before it has more. */
const MAX_CARRIED = 100

export interface Move {
  /** Why the reads run on the primary. */
  readonly reason: PrimaryReason
  /**
   * Whether the transaction had failed before the statement that moves it. That statement's own error on the replica does not
   * count, because the application never sees it.
   */
  readonly hadFailed: boolean
}

export class MovableTransaction<T extends SqlTypes> {
  readonly #replica: SqlHeldConnection<T>
  readonly #cluster: Cluster
  /** The history of the log when the transaction began. */
  readonly #timeline: string | undefined
  /** BEGIN, then the local settings and savepoints, in their order. */
  readonly #carried: ClientStatement<T>[] = []
  readonly #startTime = new StartTime()
  #hasRead = false
  #isPinned = false
  /** The application has been told that the connection broke. */
  #isBroken = false
  readonly #plain: PlainTransaction<T> | undefined

  constructor(replica: SqlHeldConnection<T>, cluster: Cluster, plain: PlainTransaction<T> | undefined) {
    this.#plain = plain
    this.#replica = replica
    this.#cluster = cluster
    this.#timeline = cluster.timeline ?? replica.transaction.node.position.timeline
  }

  /** Whether the next statement could run on the primary, and the application would notice no difference. */
  get canMove(): boolean {
    const { transaction, isEnded, hasFailed } = this.#replica
    if (this.#isPinned || isEnded) return false
    if (this.#plain?.isDeferred) return !this.#hasRead || this.#primaryHasAllSeen
    if (hasFailed) return false
    return !this.#hasRead || (transaction.keepsSnapshot === false && this.#primaryHasAllSeen)
  }

  /** Whether a transaction that must stay movable has turned out not to be READ COMMITTED. Its last answer must not count. */
  get hasWrongIsolation(): boolean {
    const staysMovable = this.#plain?.isDeferred === true || (this.#replica.staysMovable && this.canMove)
    return staysMovable && this.#replica.transaction.keepsSnapshot === true
  }

  /** As {@link canMove}. A statement that only ends the transaction needs neither its snapshot nor its cursors. */
  canMoveFor({ classified }: ClientStatement<T>): boolean {
    const { isEnded, hasFailed } = this.#replica
    if (!onlyEnds(classified)) return this.canMove && !(this.#hasRead && classified.statement.looksBack)
    return !isEnded && !(classified.statement.commits && (this.#isBroken || hasFailed))
  }

  /**
   * Whether a statement should not run on the replica. With `latest`, a later read may find the replica behind. The
   * transaction could then neither move nor wait, so nothing may pin it there.
   */
  shouldLeave(statement: ClientStatement<T>, effect: Effect): boolean {
    if (!this.#replica.takes(statement.classified) || effect === 'needs-primary') return true
    if (this.#plain?.isDeferred && (!this.#replica.isPortable(statement) || this.#plain.needsPrimaryFor(statement))) return true
    if (this.#startTime.needsPrimaryFor(statement.classified) && !this.#staysByChoice(statement)) return true
    if (effect === 'pins') return this.#replica.transaction.latest !== undefined
    return effect !== 'none' && this.#carried.length >= MAX_CARRIED
  }

  /** To be called when a statement has succeeded on the replica. Rejects if the replica does not tell a setting's value. */
  async ran(statement: ClientStatement<T>, effect: Effect): Promise<void> {
    const { keepsSnapshot } = this.#replica.transaction
    const hasRead = this.#hasRead || readsData(statement)
    this.#isPinned ||= effect === 'pins' || effect === 'needs-primary' || (hasRead && keepsSnapshot === true)
    if (effect !== 'none' && !this.#isPinned) this.#carried.push(await this.#replica.carry(statement, effect))
    this.#isPinned ||= this.#carried.length > MAX_CARRIED
    this.#hasRead = hasRead
    if (readsData(statement)) this.#startTime.noteRead(statement.classified)
  }

  /** To be called when the application gets a statement's error. The statement may have left something all the same. */
  failed(statement: ClientStatement<T>, effect: Effect): void {
    this.#hasRead ||= readsData(statement)
    this.#isBroken ||= this.#replica.isBroken
    const isUndone = this.#replica.hasFailed && !statement.classified.statement.isMulti
    this.#isPinned ||= this.#isBroken || (effect !== 'none' && !isUndone)
  }

  /** Builds the transaction on `primary`, for the statement `next`. */
  async repeatOn(primary: SqlHeldConnection<T>, next: ClientStatement<T>, { reason, hadFailed }: Move): Promise<void> {
    const isEnd = onlyEnds(next.classified)
    if (!isEnd && this.#hasRead && !this.#primaryHasAllSeen)
      throw new NotServedError('what this transaction has read', ['another server has become the primary'], 0)
    const options = { signal: next.options.signal }
    primary.writes.takeOver(this.#replica.writes)
    for (const statement of isEnd ? this.#carried.slice(0, 1) : this.#carried)
      await primary.query({ ...statement, scope: 'primary', options, reason, isOwn: true })
    if (this.#hasRead && !isEnd) await primary.fixModes(options)
    if (hadFailed && !isEnd) await primary.abort()
  }

  /** Whether the application has asked for a replica, or for a snapshot that will pin the transaction to this one. */
  #staysByChoice(next: ClientStatement<T>): boolean {
    return [...this.#carried, next].some(({ classified, options }) => {
      const isolation = classified.statement.modes?.isolation
      return asksForReplica(classified, options) || (isolation !== undefined && keepsSnapshot(isolation))
    })
  }

  /** After a failover, the new primary may lack commits that the replica has shown. */
  get #primaryHasAllSeen(): boolean {
    return this.#timeline !== undefined && this.#cluster.isWritten(this.#timeline)
  }
}

function onlyEnds({ statement }: SqlTypes['classified']): boolean {
  return statement.kind === 'end' && statement.transactionAfter === 'closed'
}

function readsData({ classified: { statement } }: ClientStatement<SqlTypes>): boolean {
  return takesSnapshot(statement) && statement.onlySetsLocally !== true
}
