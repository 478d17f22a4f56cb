/** A lease: the use of one checked connection until it is given back. */

import type { Connection, ResultSetHeader } from 'mysql2'
import type { Lease as EngineLease } from '../../../../core/engine/engine.ts'
import type { Position } from '../../../../core/position/position.ts'
import { breaksConnection, isInterrupted, isReadOnlyServer, isServerError } from '../../driver/driver-errors.ts'
import { answerTo, type QueryOutcome, type Request } from '../../driver/request.ts'
import { AUTOCOMMIT, IN_TRANSACTION } from '../../driver/server-status.ts'
import type { Wire } from '../../driver/wire.ts'
import { isOn, READ_ONLY, READ_WRITE, ROLLBACK } from '../../server/internal-queries.ts'
import type { Statement } from '../../statement/statement.ts'
import type { ReachesCode } from '../catalog/code-watch.ts'
import type { Checked } from '../identify/check.ts'
import { TemporaryTables } from './temporary-tables.ts'
import { CLEAR_ALL, Traces } from './traces.ts'

export interface Lease extends EngineLease {
  readonly connection: Connection
  readonly wire: Wire
  readonly checked: Checked
  /** Whether `sql_log_bin` is on, so that replicas get this connection's writes. */
  isLogged(): boolean
  /** Whether this lease has had no statement of the application yet. */
  isUnused(): boolean
  /** Whether the connection still has the `LAST_INSERT_ID()` and row counts of this user's earlier statements. */
  hasTracesOf(user: unknown): boolean
  /**
   * Sends a statement. Never rejects. Notes what the server says that the statement has left. `isRetryable`: it is a read that
   * may run again if its server shuts down. Default: whether that server is a replica.
   */
  send(request: Request, isRetryable?: boolean): Promise<QueryOutcome>
  /**
   * To be called before each statement. Notes what it may leave behind, and clears what it could see of another `user`.
   * If that takes a statement, it returns a promise. If the promise rejects, the caller's statement must not be sent.
   */
  prepareFor(statement: Statement, reachesCode: ReachesCode, user: unknown): Promise<void> | undefined
  /** Whether this is a connection of the read pool that may be writable for the statement, because of a temporary table. */
  liftsReadOnly(statement: Statement): boolean
  /** The connection is reset before its next lease. */
  leavesState(): void
  /** Makes the connection read-only until its release. Rejects with the driver's error. */
  guard(): Promise<void>
  /** Resets the connection, and sets it up again. If that fails, the connection is cut. */
  reset(): Promise<void>
  /** Asks for a position that includes all that this connection has written or read. `undefined`: not known. Never rejects. */
  position(): Promise<Position | undefined>
  /**
   * For a caller who keeps the connection: `release` does nothing, and `position` asks on another connection. A position query
   * on this one would change `FOUND_ROWS()`, `ROW_COUNT()` and `SHOW WARNINGS`.
   */
  kept(): Lease
}

/** What a lease needs of its pool. */
export interface LeaseHome {
  release(lease: PooledLease, discard: boolean): void
  /** Asks the same life of the same server as `position` does. Rejects if there is no other connection to it. */
  positionElsewhere(incarnation: string): Promise<Position | undefined>
}

/** One object serves all leases of a connection. */
export class PooledLease implements Lease {
  readonly connection: Connection
  readonly wire: Wire
  readonly checked: Checked
  readonly incarnation: string
  readonly writes: string | undefined
  /** Whether anything may be left on the connection. */
  hasState = false
  /** Whether the connection is to be closed at its release. */
  isOutdated = false
  freeSince = 0
  /** Whether the last header has shown an open transaction, or that statements are not committed at once. */
  #isUncommitted = false
  #isGuarded = false
  #hasChangedDatabase = false
  /** The statement that is sent next. */
  #next: Statement | undefined
  /** Only for a connection of the read pool. */
  readonly #temporary: TemporaryTables | undefined
  #isLogged: boolean
  /** The verdicts that are still awaited for statements of this lease. */
  #verdicts: Promise<boolean> | undefined
  readonly #traces = new Traces()
  readonly #home: LeaseHome

  constructor(wire: Wire, checked: Checked, home: LeaseHome) {
    this.wire = wire
    this.connection = wire.connection
    this.checked = checked
    this.incarnation = checked.seen.incarnation
    this.writes = checked.writes
    this.#isLogged = checked.isLogged
    this.#temporary = checked.isReader ? new TemporaryTables(wire) : undefined
    this.#home = home
  }

  /** Whether the next user may get the connection as it is. */
  get isClean(): boolean {
    return !this.hasState && !this.#isUncommitted && !this.#isGuarded && this.#verdicts === undefined && this.checked.autocommit
  }

  isLogged(): boolean {
    return this.#isLogged
  }

  isUnused(): boolean {
    return this.#traces.isNewLease
  }

  hasTracesOf(user: unknown): boolean {
    return this.#traces.areOf(user)
  }

  send(request: Request, isRetryable = this.writes === undefined): Promise<QueryOutcome> {
    this.wire.hasOwnResults = false
    const onAnswer = isRetryable ? this.#onRetryableAnswer : this.#onAnswer
    if (this.#temporary === undefined || this.#next === undefined) return answerTo(request, this.connection, onAnswer)
    return this.#temporary.run(this.#next, request.sql, () => answerTo(request, this.connection, onAnswer))
  }

  readonly #onAnswer = (answer: QueryOutcome): QueryOutcome => {
    this.#note(answer)
    return answer
  }

  /**
   * When MySQL shuts down, some statements end with the error of KILL QUERY. A killed read must not run again, but the read
   * of a stopping server must. A ping tells them apart: only the shutdown also ends the connection.
   */
  readonly #onRetryableAnswer = (answer: QueryOutcome): QueryOutcome | Promise<QueryOutcome> => {
    this.#note(answer)
    if (answer.error === undefined || !isInterrupted(answer.error)) return answer
    return new Promise(resolve => {
      this.connection.ping(error => {
        if (error) this.#note({ error })
        resolve(error ? { error } : answer)
      })
    })
  }

  #note({ error, rows, fields }: QueryOutcome): void {
    if (error !== undefined) this.#traces.hasId = true
    if (error !== undefined && breaksConnection(error)) this.wire.isBroken = true
    // As in mysql2's pool: the address may lead to a new primary by now.
    if (isReadOnlyServer(error) && this.writes !== undefined) this.isOutdated = true
    // Plain rows have no header. Several results have a list of fields for each, or none.
    if (Array.isArray(fields) && !Array.isArray(fields[0]) && fields[0] !== undefined) return

    for (const header of (Array.isArray(rows) ? rows : [rows]) as (ResultSetHeader | undefined)[]) {
      if (header?.serverStatus === undefined) continue
      this.#isUncommitted = (header.serverStatus & (IN_TRANSACTION | AUTOCOMMIT)) !== AUTOCOMMIT
      // A CALL of another database's procedure reports the unchanged database.
      const database = header.stateChanges?.schema
      if (database && database !== this.checked.row.db) this.#hasChangedDatabase = true
      if (header.insertId) this.#traces.hasId = true
      if (header.stateChanges?.trackStateChange) this.hasState = true
      const logs = header.stateChanges?.systemVariables.sql_log_bin
      if (logs !== undefined) this.#isLogged = isOn(logs)
    }
  }

  prepareFor(statement: Statement, reachesCode: ReachesCode, user: unknown, isKept = false): Promise<void> | undefined {
    this.#next = statement
    // The server reports the change only with `session_track_schema`.
    if (statement.changesDatabase) this.#hasChangedDatabase = true
    if (statement.state === 'leaves' || reachesCode === true) this.hasState = true
    else if (reachesCode !== false) {
      const earlier = this.#verdicts
      this.#verdicts = reachesCode.then(reaches => reaches || (earlier ?? false))
    }
    const clearing = this.#traces.clearingFor(statement, user, this.writes !== undefined && (isKept || reachesCode !== false))
    return clearing === undefined ? undefined : this.#clear(clearing)
  }

  liftsReadOnly(statement: Statement): boolean {
    return this.#temporary?.liftsReadOnly(statement) === true
  }

  leavesState(): void {
    this.hasState = true
  }

  async guard(): Promise<void> {
    this.#isGuarded = true
    await this.wire.query(READ_ONLY)
  }

  /** Only a release may restore the database. Within a lease, the user's next statement would silently run in another one. */
  async reset(options?: { readonly restoresDatabase: boolean }): Promise<void> {
    this.hasState = !this.checked.canReset
    this.#isUncommitted = this.#isGuarded = false
    this.#isLogged = this.checked.isLogged
    this.#verdicts = undefined
    this.#traces.cleared()
    this.#temporary?.forget()
    await this.checked.reset(options)
  }

  /** Makes the connection what a new one would be. Resolves to false if only a new one will do. */
  async clean(): Promise<boolean> {
    if (!this.hasState && (await this.#verdicts)) this.hasState = true
    this.#verdicts = undefined
    if (this.hasState && !this.checked.canReset) return false
    if (this.hasState) await this.reset({ restoresDatabase: this.#hasChangedDatabase })
    else if (this.#isUncommitted || !this.checked.autocommit) await this.wire.query(ROLLBACK)
    if (this.#isGuarded) await this.wire.query(READ_WRITE)
    this.#isUncommitted = this.#isGuarded = this.#hasChangedDatabase = false
    return true
  }

  position(): Promise<Position | undefined> {
    return this.wire.isBroken ? Promise.resolve(undefined) : this.checked.position().catch(() => undefined)
  }

  kept(): Lease {
    const { connection, wire, checked, incarnation, writes } = this
    const kept: Lease = {
      connection,
      wire,
      checked,
      incarnation,
      writes,
      isLogged: () => this.#isLogged,
      isUnused: () => this.isUnused(),
      hasTracesOf: user => this.hasTracesOf(user),
      send: (request, isRetryable) => this.send(request, isRetryable),
      prepareFor: (statement, reachesCode, user) => this.prepareFor(statement, reachesCode, user, true),
      liftsReadOnly: statement => this.liftsReadOnly(statement),
      leavesState: () => this.leavesState(),
      guard: () => this.guard(),
      reset: () => this.reset(),
      position: () => (wire.isBroken ? this.position() : this.#home.positionElsewhere(incarnation).catch(() => this.position())),
      kept: () => kept,
      release: () => {},
    }

    return kept
  }

  release(discard = false): void {
    this.#traces.released()
    this.#home.release(this, discard)
  }

  /** If the server refuses the statement, a reset does the same. It must not erase what the user has done since. */
  async #clear(sql: string): Promise<void> {
    try {
      await this.wire.query(sql)
    } catch (error) {
      if (this.#isUncommitted || sql !== CLEAR_ALL || !isServerError(error) || !this.checked.canReset) {
        this.wire.cut(error as Error)
        throw error
      }
      await this.reset()
      this.hasState = true
    }
  }
}
