/**
 * The connection that a checked-out client keeps.
 *
 * - A connection to the primary: until the client is released.
 * - A connection to a replica: until its read-only transaction or its cursor has ended.
 */
import type pg from 'pg'
import type { Scope } from '../../../core/execution/execution-context.js'
import type { Use } from '../../../core/execution/in-flight.js'
import { OutcomeUnknownError } from '../../../core/execution/outcome-unknown-error.js'
import { noteLackingRead } from '../../../core/execution/read-on-primary.js'
import type { Position } from '../../../core/position/position.js'
import type { WritePolicy } from '../../../core/routing/write-policy.js'
import type { Session } from '../../../core/session/session.js'
import type { Lease } from '../connections/lease.js'
import type { PostgresNode } from '../connections/postgres-node.js'
import { type QueryInput, send } from '../driver/driver.js'
import { breaksConnection, isDriverTimeout, isServerError } from '../driver/driver-errors.js'
import type { QueryOptions } from '../query-options.js'
import { capturedPosition } from '../send/capture.js'
import { endLongCommit, REMOTE_APPLY_LOCAL } from '../send/remote-apply.js'
import type { Statements } from '../send/statements.js'
import type { Classified } from '../statement/classified.js'
import type { SearchPath, Statement } from '../statement/index.js'
import { askPosition, type Input, type PositionAnswer, sendAndAsk, sendCheckedBegin, shownUpTo } from './ask-position.js'
import { settleOnFailure } from './cursor-failure.js'
import { KeptLease } from './kept-lease.js'
import { takesLock, warnOfLeftLock } from './left-locks.js'
import { NeedsPrimaryError } from './needs-primary-error.js'
import { type Submittable, sendSubmittable } from './submittable.js'
import { timed } from './timed-statement.js'
import { TransactionRecord } from './transaction-record.js'
import { cancelOn } from './untied-reads.js'

/** One statement, its session, and the state of the connection before it. */
interface Turn {
  readonly classified: Classified
  readonly session: Session | undefined
  readonly wasInTransaction: boolean
  readonly sentAt: number
}

/** How the server has answered a statement. */
interface Ended {
  readonly error: unknown
  /** The server's position, if the question for it was sent behind the statement. */
  readonly asked?: PositionAnswer | undefined
  readonly hasRows: boolean
  /** The command tag, such as `COMMIT`. */
  readonly command?: string | undefined
}

/** A commit. The application gets its result when as many nodes have applied it as the write policy says. */
interface HeldCommit {
  readonly sessions: readonly Session[]
  readonly position: Position | undefined
  readonly policy: WritePolicy | undefined
}

/**
 * The result of a statement. `held` is set if the statement has committed. The application then gets `result` only
 * after the wait for the nodes that must apply this commit, if a write policy asks for that.
 */
export interface StatementResult {
  readonly result: pg.QueryResult
  readonly held?: HeldCommit | undefined
}

export class TiedConnection {
  readonly lease: Lease
  readonly #kept: KeptLease
  readonly #target: PostgresNode
  readonly #statements: Statements
  /** Registers the connection until its release. A connection to the primary is cut if another server takes over. */
  readonly #use: Use<Lease>
  readonly #record: TransactionRecord
  /** Whether only BEGIN and statements such as SET LOCAL have run on this connection, and the client has seen no rows. */
  #isFresh = true
  #mayHoldLock = false

  constructor(lease: Lease, target: PostgresNode, statements: Statements) {
    this.lease = lease
    this.#kept = new KeptLease(lease)
    this.#target = target
    this.#statements = statements
    this.#record = new TransactionRecord(statements)
    target.node.inFlight++
    this.#use = statements.executor.inFlight.enter(target.node, this.#kept, false)
  }

  /** In which schemas the connection looks up names in the next statement. */
  get searchPath(): SearchPath {
    return this.#kept.searchPath
  }

  get inTransaction(): boolean {
    return (this.lease.connection.getTransactionStatus?.() ?? 'I') !== 'I'
  }

  get onPrimary(): boolean {
    return this.lease.writes !== undefined
  }

  /** Whether the client must keep this connection. */
  get isNeeded(): boolean {
    return this.onPrimary || this.inTransaction
  }

  /** Whether the client can change to a connection to the primary without noticing a difference. */
  get isReplaceable(): boolean {
    return this.#isFresh && !this.onPrimary && !this.#kept.isSpoiled
  }

  /** Runs a single read outside a transaction, like any read on the primary, but on this connection. */
  read(scope: Scope, { input, values }: Input, { statement }: Classified, options: QueryOptions): Promise<pg.QueryResult> {
    this.#mayHoldLock ||= takesLock(statement)
    const on = { lease: this.#kept, node: this.#target.node }
    const own = timed(on.lease.connection, input, options.signal)
    if (own.input === input) return this.#statements.run(scope, input, values, options, on)
    return this.#statements.run(scope, own.input, values, { ...options, signal: own.signal }, on).finally(own.stop)
  }

  /**
   * Whether a statement may be sent on this connection. The primary takes every statement. A replica takes:
   *
   * - reads;
   * - statements about the open transaction or its settings;
   * - writes to tables, since every read-only transaction refuses them: the application gets the server's own error.
   */
  takes({ statement, standby, state, isPending }: Classified): boolean {
    if (this.onPrimary || standby) return true
    // The catalog cannot be read, and the transaction cannot move any more. The server refuses what would write.
    if (isPending && !this.#isFresh && !statement.leavesState) return true
    const { kind, transactionAfter, targets, showsSettings } = statement
    if (kind === 'begin' || (kind === 'end' && transactionAfter === 'closed')) return true
    return ((kind === 'session' || showsSettings) && state === 'none') || targets.length > 0
  }

  /**
   * With several regions, even the primary may lack a session's writes. So BEGIN, reads and writes wait for them.
   * Statements that clean up, such as ROLLBACK TO or RESET, never wait and are never refused.
   */
  waitForOtherRegions({ statement, standby }: Classified, session: Session | undefined, { signal }: QueryOptions) {
    const { executor } = this.#statements
    if (session === undefined || !(statement.kind === 'begin' || showsData(statement.kind))) return undefined
    const mayWrite = statement.kind === 'begin' ? !statement.readOnly : !standby
    // A transaction holds locks. After one wait in vain it waits again only where a write would be refused.
    const hasGivenUp = mayWrite ? session.lacksEarlier && executor.context.lostWrites !== 'error' : session.lacksAbroad
    return hasGivenUp && this.inTransaction ? undefined : executor.waitForOtherRegions(session, mayWrite, signal)
  }

  /**
   * Runs one statement. Rejects with the driver's error or the signal's reason. Rejects with {@link
   * NeedsPrimaryError} when this replica cannot run the statement: nothing was sent then.
   */
  async query(
    input: QueryInput,
    values: readonly unknown[] | undefined,
    classified: Classified,
    session: Session | undefined,
    options: QueryOptions,
  ): Promise<StatementResult> {
    const { signal, cache } = options
    signal?.throwIfAborted()
    const turn = this.#begin(classified, session, options)
    const stopWatching = this.#beforeCommit(turn)
    const timer = timed(this.lease.connection, input, signal)
    const own = { input: timer.input, values }
    const sent = this.#mustCheckServer(turn)
      ? await sendCheckedBegin(this.#kept, own)
      : await sendAndAsk(this.#kept, this.#target, own, classified, this.#expectsToAsk(turn), timer.signal)
    const timeout = timer.stop()
    await stopWatching?.()
    const replaced = this.#replaced()
    const { answer, asked } = replaced === undefined ? sent : { answer: { error: replaced } }
    if (cache !== undefined && session !== undefined && !classified.standby && answer.error === undefined) {
      this.keepWhenCommitted(session, cache, answer.result.rows)
    }
    const { error, result } = answer
    const held = await this.#end(turn, { error, asked, hasRows: (result?.rows?.length ?? 0) > 0, command: result?.command })
    if (error !== undefined) throw error
    // A cancelled COMMIT may succeed although its synchronous standbys lack it.
    if (timeout !== undefined) throw timeout
    return { result: answer.result, held }
  }

  /** Puts rows into the session cache (the user's own recent values) if the open transaction commits. */
  keepWhenCommitted(session: Session, key: string, rows: readonly Record<string, unknown>[] | undefined): void {
    this.#record.stage(session, key, rows)
  }

  /** Runs a cursor or a stream to its end. Resolves to the error that the cursor or stream got, if any. */
  async submit(submittable: Submittable, classified: Classified, session: Session | undefined): Promise<unknown> {
    const replaced = this.#replaced()
    if (replaced !== undefined) throw replaced
    const turn = this.#begin(classified, session, {})
    const onReady = () => {
      // The application may hear of the end before the position has come. Until then its session must read from the
      // primary.
      if (!this.inTransaction && this.#needsEndPosition) this.#record.doubt(this.lease)
    }
    settleOnFailure(submittable, !this.inTransaction && !classified.standby)
    const { error, tell } = await sendSubmittable(this.lease.connection, submittable, onReady).catch(problem => {
      this.#kept.isSpoiled = true
      throw problem
    })
    // The cursor may still be open on the server, and later statements would wait behind it. So the server ends the
    // connection.
    if (isDriverTimeout(error)) await this.#target.terminate(this.lease)
    if (error !== undefined && breaksConnection(error)) this.cut()
    await this.#end(turn, { error, hasRows: true })
    tell()
    return error
  }

  /** Gives the connection back. State on it, such as settings and locks, is cleared before the next user gets it. */
  release(discard: boolean): void {
    this.#target.node.inFlight--
    this.#statements.executor.inFlight.leave(this.#use)
    this.#record.end()
    const isClosed = discard || this.#kept.isSpoiled
    if (this.inTransaction) this.lease.uses('any')
    // Through a pooler the question may reach another database session.
    else if (this.#mayHoldLock && !isClosed && this.lease.pooler === undefined)
      warnOfLeftLock(this.lease.connection, this.#statements.executor.context.warn)
    this.lease.release(isClosed)
  }

  /** Asks the server to end the running statement. `terminate`: and the connection. */
  cancel(terminate: boolean): Promise<void> {
    return cancelOn(this.lease, this.#target, terminate)
  }

  /** Closes the connection. A running statement fails at once. */
  cut(): void {
    this.#target.cut(this.lease)
  }

  /**
   * The error for a statement whose server is not the primary any more, because another server has taken over.
   * `undefined`: no other server has.
   */
  #replaced(): OutcomeUnknownError | undefined {
    const { node, successor } = this.#use
    return successor === undefined ? undefined : new OutcomeUnknownError(node.id, successor)
  }

  #begin(classified: Classified, session: Session | undefined, options: QueryOptions): Turn {
    const { statement, state } = classified
    if (!this.takes(classified)) throw new NeedsPrimaryError(whyPrimary(classified))
    this.#isFresh = this.#isFresh && statement.kind === (this.inTransaction ? 'session' : 'begin')
    this.lease.uses(classified.reachesCode ? 'any' : state)
    this.#mayHoldLock ||= takesLock(statement)
    if (statement.changesReading || (state === 'any' && statement.kind !== 'session')) this.#kept.searchPath = null
    this.#record.add(classified, session, options)
    if (this.onPrimary && (this.inTransaction || statement.transactionAfter === 'open')) this.#record.holdOpen(statement)
    const { clock, cluster } = this.#statements.executor.context
    if (session !== undefined && showsData(statement.kind)) {
      // The age of a transaction's snapshot is not known.
      session.readFrom(undefined)
      if (this.onPrimary && session.lacksAbroad) noteLackingRead(session, this.#target.node, cluster)
    }
    return { classified, session, wasInTransaction: this.inTransaction, sentAt: clock.now() }
  }

  /**
   * If the write policy says so, makes the server answer the next COMMIT only when standbys have applied it. Returns
   * a function that must be called and awaited after that answer.
   */
  #beforeCommit(turn: Turn): (() => Promise<void>) | undefined {
    const { policy, mayHaveWritten } = this.#record
    if (policy?.remoteApply !== true || !expectsEnd(turn) || !turn.wasInTransaction || !mayHaveWritten) return undefined
    // In a failed transaction this statement fails, too. That does no harm: the COMMIT is a ROLLBACK then.
    send(this.lease.connection, REMOTE_APPLY_LOCAL, undefined, () => {})
    return endLongCommit(this.lease, this.#target, policy.timeoutMs, this.#statements.executor.context.clock)
  }

  /**
   * Updates the sessions after a statement: which position it has committed, and how new the data is that it has
   * shown. The server's answer decides, not the text: a COMMIT may have been answered with ROLLBACK. Resolves to the
   * commit if its position matters to a session or to the write policy.
   */
  async #end(turn: Turn, { error, asked, hasRows, command }: Ended): Promise<HeldCommit | undefined> {
    const { statement } = turn.classified
    const lost = error !== undefined && breaksConnection(error)
    if (lost) this.#kept.isSpoiled = true
    if (error !== undefined || hasRows) this.#isFresh = false
    // Without an answer only the text can tell whether a transaction is open. A lost COMMIT may have been done.
    const isOpen = lost ? !expectsEnd(turn) : this.inTransaction
    const isLostRollback = lost && statement.kind === 'end' && !statement.commits
    const commits = !isOpen && !isLostRollback && this.#needsEndPosition
    const needsBound = error === undefined && this.#needsBound(turn, hasRows)
    const answer = commits || needsBound ? (asked ?? (await askPosition(this.lease))) : {}
    const position = commits ? capturedPosition(answer.captured, this.lease) : undefined
    // The server answers ROLLBACK to the COMMIT of a failed transaction, and to ROLLBACK TO a savepoint. The latter
    // may have undone the statement of a staged value. So both drop all staged values.
    const isUndone = error !== undefined || command === 'ROLLBACK'
    const record = this.#record
    const held = commits && !isUndone ? { sessions: record.sessions, position, policy: record.policy } : undefined
    const putStaged = isUndone || !isOpen ? record.takeStaged() : undefined
    if (commits) await record.enterCommit(this.#target, this.lease, { position, sentAt: turn.sentAt, acknowledged: !isUndone })
    putStaged?.(isUndone ? undefined : position)
    // COMMIT AND CHAIN has committed and begun the next transaction. A question for the position would take that
    // one's snapshot.
    if (isOpen && !isUndone && mayHaveCommitted(statement) && record.mayHaveWritten) record.doubt(this.lease)
    // An error tells of rows, too: a duplicate key, for example. The caller may look for them before he rolls back.
    if (isOpen && !lost && isServerError(error) && this.onPrimary && record.mayHaveWritten) turn.session?.sawUnbounded(undefined)
    if (needsBound) this.#enterBound(turn.session!, answer)
    if (!isUndone && !isOpen) this.#statements.preparedTransactions.note(statement, record.sessions)
    if (!isOpen) record.clear()
    return held
  }

  #enterBound(session: Session, answer: PositionAnswer): void {
    const bound = shownUpTo(answer, this.lease)
    if (bound === undefined) session.sawUnbounded(this.#target.node.lineage)
    else session.saw(bound)
  }

  get #needsEndPosition(): boolean {
    return this.onPrimary && this.#record.needsPosition
  }

  /** Whether to ask how new the data is that this statement has shown. Only sessions with monotonic reads need to know. */
  #needsBound({ classified: { statement }, session }: Turn, hasRows: boolean): boolean {
    return session?.guarantee === 'monotonic-reads' && (showsData(statement.kind) || (statement.kind === 'session' && hasRows))
  }

  /**
   * Whether Tidemark will need the server's position after this statement. Decides by the SQL text, before the
   * answer, so that the question can travel with the statement.
   */
  #expectsToAsk(turn: Turn): boolean {
    return (expectsEnd(turn) && this.#needsEndPosition) || this.#needsBound(turn, false)
  }

  /**
   * Whether to check which server runs this statement. That is needed for a BEGIN through a pooler, since another
   * server may have taken over behind the pooler.
   */
  #mustCheckServer({ wasInTransaction, classified: { statement } }: Turn): boolean {
    return (
      this.lease.pooler !== undefined && !this.#target.node.balanced && !wasInTransaction && statement.transactionAfter === 'open'
    )
  }
}

function whyPrimary({ statement: { kind, leavesState, reason }, reason: ofCatalog }: Classified): string {
  if (leavesState) return 'it leaves state behind on its connection'
  return kind === 'read' ? ofCatalog || 'it uses a function or another object that needs the primary' : reason
}

/** Whether no transaction is open after the statement, by its text. */
function expectsEnd({ wasInTransaction, classified: { statement } }: Turn): boolean {
  return wasInTransaction ? statement.transactionAfter === 'closed' : statement.transactionAfter !== 'open'
}

/** Whether a statement that leaves a transaction open may have committed an earlier one, as COMMIT AND CHAIN does. */
function mayHaveCommitted({ kind, commits, transactionAfter }: Statement): boolean {
  return transactionAfter === 'open' && kind !== 'begin' && (kind !== 'end' || commits)
}

function showsData(kind: Statement['kind']): boolean {
  return kind === 'read' || kind === 'write' || kind === 'unknown'
}
