/**
 * Lets the read pool create, alter and drop temporary tables on its connections to the primary. A replica allows that, but a
 * read-only session does not.
 *
 * Outside a transaction, the session is writable for that one statement. A transaction cannot change its access mode. If it has
 * done nothing yet, it begins again as a writable one, which its client cannot notice. The server then no longer refuses writes,
 * so until its end only those to the connection's temporary tables are sent. `writing-views.ts` stops the writes that a view hides.
 */

import { ConfigurationError } from '../../../../core/support/errors.ts'
import { mayWriteOrLock, touchesNoData } from '../../../sql/statement/data-access.ts'
import { isReadOnlyError } from '../../driver/driver-errors.ts'
import type { QueryOutcome } from '../../driver/request.ts'
import { IN_TRANSACTION, statusOf } from '../../driver/server-status.ts'
import type { Wire } from '../../driver/wire.ts'
import { READ_ONLY, READ_WRITE, ROLLBACK } from '../../server/internal-queries.ts'
import { analyse } from '../../statement/analyse.ts'
import { redefinedTable, writtenTable } from '../../statement/changed-table.ts'
import type { Statement } from '../../statement/statement.ts'

type Send = () => Promise<QueryOutcome>

/** The same under every `completion_type`. */
const COMMIT = 'COMMIT AND NO CHAIN NO RELEASE'
/** A MERGE table passes its writes on to real tables. */
const MERGES = / UNION=\(/

const TOO_LATE =
  'a transaction of the read pool can create or drop temporary tables only if it begins with such a statement, because it is read-only otherwise. Create the first table before any read, or use the write pool'
const NOT_TEMPORARY =
  'the read pool is read-only, so it can alter, empty or drop only the temporary tables of its connection, and this is none. Use the write pool'
const MAY_WRITE =
  'the read pool is read-only, so a transaction that has created a temporary table cannot call stored code, lock rows, or write to anything but one temporary table at a time. Create the table before the transaction, or use the write pool'

export class TemporaryTables {
  readonly #wire: Wire
  /** Names that the server has confirmed as those of temporary tables. It is asked about any other. */
  readonly #names = new Set<string>()
  /** `chosen`: the application has named the access mode. `undefined`: no BEGIN has opened a transaction. */
  #transaction: 'read-only' | 'writable' | 'chosen' | undefined
  /** Sends the BEGIN of the open transaction again, with its isolation level. `undefined`: its client could notice that. */
  #beginAgain: Send | undefined
  /** Whether a SET TRANSACTION that was sent on its own still waits for its transaction. */
  #hasPendingLevel = false

  constructor(wire: Wire) {
    this.#wire = wire
  }

  /** Runs each statement of the application by `send`, or refuses it. Never rejects. */
  run(statement: Statement, text: string, send: Send): Promise<QueryOutcome> {
    if (!this.#inTransaction) this.#transaction = this.#beginAgain = undefined
    if (statement.hasTemporaryDdl && !statement.isMulti && !selectsFromCode(text)) return this.#define(send)

    const redefined = statement.changesCatalog && !statement.isMulti ? redefinedTable(text) : undefined
    if (redefined !== undefined) return this.#redefine(redefined, send)

    if (mayWriteOrLock(statement) && this.#transaction === 'writable') return this.#write(statement, text, send)

    if (statement.changesDatabase || statement.callsCode || statement.isMulti) this.forget()
    if (statement.kind === 'begin') this.#noteBegin(statement, send)
    else if (!isPlainSet(statement)) this.#beginAgain = undefined

    this.#hasPendingLevel ||= statement.setsNextTransaction
    return send()
  }

  /** Whether the server might let the statement write, if it were the next one. */
  liftsReadOnly(statement: Statement): boolean {
    return statement.hasTemporaryDdl === true || (this.#transaction === 'writable' && this.#inTransaction)
  }

  /** Call it when a name may no longer lead to its temporary table, as after a reset. */
  forget(): void {
    this.#names.clear()
  }

  get #inTransaction(): boolean {
    return (statusOf(this.#wire.connection) & IN_TRANSACTION) !== 0
  }

  #noteBegin({ words = [] }: Statement, send: Send): void {
    const hasOwnMode = words.includes('read')
    const isRepeatable = !hasOwnMode && !this.#hasPendingLevel && !words.includes('snapshot')

    this.#transaction = hasOwnMode ? 'chosen' : 'read-only'
    this.#beginAgain = isRepeatable ? send : undefined
    this.#hasPendingLevel = false
  }

  #define(send: Send): Promise<QueryOutcome> {
    // Even a CREATE may drop a table: MariaDB's OR REPLACE does so before it fails.
    this.forget()
    return this.#inTransaction ? this.#inOpenTransaction(send) : this.#whileWritable(send)
  }

  /** Such a statement commits the open transaction, even for a temporary table. But a read-only one would refuse it first. */
  async #redefine(table: string, send: Send): Promise<QueryOutcome> {
    if (!(await this.#isTemporary(table))) return { error: new ConfigurationError(NOT_TEMPORARY) }

    // It may drop or rename the table.
    this.forget()
    this.#beginAgain = undefined
    if (this.#transaction !== 'writable' && this.#transaction !== 'chosen') await this.#sendOwn(COMMIT)
    return this.#whileWritable(send)
  }

  async #write({ callsCode, isMulti }: Statement, text: string, send: Send): Promise<QueryOutcome> {
    const table = callsCode || isMulti ? undefined : writtenTable(text)
    const isAllowed = table !== undefined && (await this.#isTemporary(table))
    return isAllowed ? send() : { error: new ConfigurationError(MAY_WRITE) }
  }

  /** Only this connection can change the answer, so it still holds for the next statement. */
  async #isTemporary(name: string): Promise<boolean> {
    if (this.#names.has(name)) return true

    const [row] = await this.#wire.query(`SHOW CREATE TABLE \`${name}\``).catch(() => [])
    const definition = row?.['Create Table'] ?? ''
    if (definition.startsWith('CREATE TEMPORARY ') && !MERGES.test(definition)) this.#names.add(name)
    return this.#names.has(name)
  }

  async #inOpenTransaction(send: Send): Promise<QueryOutcome> {
    const begin = this.#beginAgain
    if (begin !== undefined) {
      this.#beginAgain = undefined
      await this.#sendOwn(ROLLBACK)
      const begun = await this.#whileWritable(begin)
      // The client must not go on without its transaction.
      if (begun.error !== undefined) this.#wire.cut(begun.error as Error)
    }

    const outcome = await send()
    const isTooLate = this.#transaction === 'read-only' && isReadOnlyError(outcome.error)
    return isTooLate ? { error: new ConfigurationError(TOO_LATE) } : outcome
  }

  async #whileWritable(send: Send): Promise<QueryOutcome> {
    await this.#sendOwn(READ_WRITE)
    const outcome = await send()
    await this.#sendOwn(READ_ONLY)

    // A transaction that has begun stays writable. Without autocommit, any statement may begin one.
    if (this.#inTransaction) this.#transaction = 'writable'
    return outcome
  }

  #sendOwn(sql: string): Promise<unknown> {
    return this.#wire.query(sql).catch(error => this.#wire.cut(error))
  }
}

function isPlainSet(statement: Statement): boolean {
  const { kind, words } = statement
  const isSet = kind === 'session' && words?.[0] === 'set' && touchesNoData(statement)
  return isSet && !words.some(word => word.endsWith('isolation'))
}

/** Whether the query that fills a new table calls a stored function, which could write. */
function selectsFromCode(text: string): boolean {
  const start = text.search(/\b(with|select|values)\b/i)
  return start >= 0 && analyse(text.slice(start), new Set()).callsCode
}
