/** Logs the state that Tidemark has removed from a connection, and refuses a statement that is known to rely on it. */

import type { OperatorLog } from '../../../core/events/operator-log.ts'
import { ConfigurationError } from '../../../core/support/errors.ts'
import type { Scope } from '../../../modes/scope.ts'
import { textMayWrite } from '../../sql/statement/data-access.ts'
import type { Lease } from '../connections/application/lease.ts'
import { IN_TRANSACTION, statusOf } from '../driver/server-status.ts'
import { USER_VARIABLE } from '../statement/expected-state.ts'
import type { Statement } from '../statement/statement.ts'

/** Each kind of statement gets one line, up to this many. */
const MAX_KINDS = 20
/** The beginning of a statement, without any value. */
const KIND = /^\s*(set\s+(?:(?:session|local)\s+)?[@\w.]+|\w+)/i
const MAX_VARIABLES = 100
/** Its result says truthfully that the lock is not held, and Lucid sends it in any case. */
const RELEASE_LOCK = 'RELEASE_LOCK()'
/** Only a write changes these. Any statement replaces the other traces. */
const IDS = /^(?:LAST_INSERT_ID\(\)|LASTVAL\(\)|@@.*(?:identity|last_insert_id))$/
const REMEDY = 'Send statements that belong together on one connection from getConnection()'

/** The user variables that a statement has assigned beside its work, and its caller. */
export interface Assigned {
  readonly caller: object
  readonly names: readonly string[]
}

export class DroppedState {
  readonly #log: OperatorLog
  readonly #callerOf: (scope: Scope) => object | undefined
  readonly #checkedVariables = new Set<string>()
  /** By caller, the variables that a lease's only statement has assigned. A plain pool would have kept them for the next statement. */
  readonly #droppedVariables = new WeakMap<object, Set<string>>()
  /** A plain pool would lend this connection next. */
  #lastReleased: object | undefined
  /** The same among the connections that can write, since a read elsewhere has changed no id. */
  #lastWriter: object | undefined

  constructor(log: OperatorLog, callerOf: (scope: Scope) => object | undefined) {
    this.#log = log
    this.#callerOf = callerOf
  }

  /**
   * The first statement of a lease expects this state. If a promise is returned, the statement waits for it. It rejects if the
   * state is known to be gone, because the statement would go on with 0, NULL, or the id or warnings of another statement.
   */
  beforeFirstStatement(lease: Lease, expects: readonly string[], user: Scope): Promise<void> | undefined {
    const builtIn = expects.filter(name => !USER_VARIABLE.test(name))
    for (const name of builtIn) this.#ofExpected(name)

    const trace = builtIn.find(name => name !== RELEASE_LOCK && !this.#hasTrace(lease, name, user))
    if (trace !== undefined) {
      // Otherwise a connection with the traces of several users would be refused for good.
      lease.leavesState()
      return Promise.reject(refusalFor(trace))
    }

    // A check would change what ROW_COUNT() returns. And the application's own placeholders may look like variables.
    if (builtIn.length > 0 || lease.connection.config.queryFormat) return undefined

    const checked = this.#checkedVariables
    const unchecked = expects.filter(name => !checked.has(name)).slice(0, MAX_VARIABLES - checked.size)
    for (const name of unchecked) checked.add(name)
    const caller = this.#callerOf(user)
    const dropped = caller && this.#droppedVariables.get(caller)
    const variables = expects.filter(name => unchecked.includes(name) || dropped?.has(name))
    return variables.length === 0 ? undefined : this.#checkVariables(lease, variables, dropped)
  }

  /** Call it in the statement's context. State that is a statement's only purpose stays with its caller instead. */
  assignedBy({ assigns, onlyLeavesState }: Statement, scope: Scope): Assigned | undefined {
    const caller = assigns === undefined || onlyLeavesState ? undefined : this.#callerOf(scope)
    return caller && assigns && { caller, names: assigns }
  }

  /** Call it when the application is done with a connection. `assigned`: by the lease's only statement. */
  noteRelease({ connection, writes, checked }: Lease, assigned: Assigned | undefined): void {
    this.#lastReleased = connection
    if (writes !== undefined && !checked.isReader) this.#lastWriter = connection
    if (assigned === undefined) return

    const dropped = this.#droppedVariables.get(assigned.caller) ?? new Set()
    for (const name of assigned.names) if (dropped.size < MAX_VARIABLES) dropped.add(name)
    this.#droppedVariables.set(assigned.caller, dropped)
  }

  /** Warns if no reset can undo a USE on this connection. */
  afterUse({ checked }: Lease): void {
    if (checked.canReset && checked.row.db) return
    const cause = checked.canReset
      ? 'a connection cannot return to having no database. Name a default database in the URL'
      : "this server's connections cannot be reset, usually because of init_connect. Move that setup to pool.on('connection')"
    this.#log.once(
      'use-costs-login',
      `each checkout that runs USE costs a new login, because ${cause}, or qualify the table names instead of running USE`,
    )
  }

  /** A connection is released right after its only statement. */
  atRelease({ connection }: Lease, statement: Statement, sql: string): void {
    if (statement.transactionAfter === 'open' || (statement.leavesState && !statement.isMulti)) this.#ofStatement(sql)
    else if (textMayWrite(statement) && statusOf(connection) & IN_TRANSACTION) this.ofTransaction()
  }

  /** The statement has left state, and no statement has followed on its connection. */
  #ofStatement(sql: string): void {
    const kind = KIND.exec(sql)?.[1]?.replace(/\s+/g, ' ').toUpperCase()
    this.#log.once(
      { kind: 'dropped-state', subject: kind ?? '', max: MAX_KINDS },
      `${kind === undefined ? 'a statement' : `"${kind} …"`} has left session state or an open transaction, and its connection was released at once. Tidemark has removed that state, so later statements run without it. ${REMEDY}. For settings of all connections, use pool.on('connection')`,
    )
  }

  /** A connection was released with writes that were not committed. */
  ofTransaction(): void {
    this.#log.once(
      'released-in-transaction',
      'a connection was released with uncommitted writes, and Tidemark has rolled them back. Commit before the release. If autocommit is off, write on a connection from getConnection(), not by pool.query()',
    )
  }

  #hasTrace(lease: Lease, name: string, user: unknown): boolean {
    const { connection, wire } = lease
    const isInPlace = IDS.test(name) ? connection === this.#lastWriter : connection === this.#lastReleased && !wire.hasOwnResults
    return isInPlace && lease.hasTracesOf(user)
  }

  /** The `connection` event or `init_connect` may set a variable on every connection, so the server is asked. */
  async #checkVariables({ wire }: Lease, names: readonly string[], dropped: ReadonlySet<string> | undefined): Promise<void> {
    const columns = names.map((name, index) => `${name} IS NULL AS v${index}`)
    const [row] = await wire.query(`SELECT ${columns} LIMIT 1`).catch(() => [])
    const missing = names.filter((_, index) => row?.[`v${index}`] === '1')
    for (const name of missing) this.#ofExpected(name)

    const lost = missing.find(name => dropped?.has(name))
    if (lost !== undefined) throw refusalFor(lost)
  }

  #ofExpected(name: string): void {
    this.#log.once(
      { kind: 'expected-state', subject: name, max: MAX_KINDS },
      `"${name}" needs the session state of an earlier statement, but that statement's connection was released. Tidemark removes such state, so the result can be NULL, 0 or empty. ${REMEDY}`,
    )
  }
}

function refusalFor(name: string): ConfigurationError {
  return new ConfigurationError(
    `"${name}" needs the session state of an earlier statement, which ran on another connection or before a reset. ${REMEDY}`,
  )
}
