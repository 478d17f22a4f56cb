/**
 * Lets the read pool create and drop temporary tables on its connections to the primary. A replica allows that, but a read-only
 * session does not.
 *
 * Outside a transaction, the session is writable for that one statement. A transaction cannot change its access mode. If it has
 * done nothing yet, it begins again as a writable one, which its client cannot notice. The server then no longer refuses writes,
 * so until its end only those to the connection's temporary tables are sent.
 */
import { ConfigurationError } from '../../../core/support/errors.js'
import { isReadOnlyError } from '../driver/driver-errors.js'
import type { QueryOutcome } from '../driver/request.js'
import { IN_TRANSACTION, statusOf } from '../driver/server-status.js'
import type { Wire } from '../driver/wire.js'
import { READ_ONLY, READ_WRITE, ROLLBACK } from '../server/internal-queries.js'
import { analyse } from '../statement/analyse.js'
import type { Statement } from '../statement/statement.js'
import { tokenize } from '../statement/tokenize.js'

type Send = () => Promise<QueryOutcome>

const CREATED_TABLE = /^create(?: or replace)? temporary table(?: if not exists)? (\S+) (?!\.)/
/** Only the forms that change a single table. */
const CHANGED_TABLE = [
  /^(?:insert|replace)(?: ignore)? into (\S+) (?!\.)/,
  /^update (\S+) set /,
  /^delete from (\S+) (?:$|where |order |limit )/,
]

const TOO_LATE =
  'a transaction of the read pool can create or drop temporary tables only if it begins with such a statement, because it is read-only otherwise. Create the first table before any read, or use the write pool'
const MAY_WRITE =
  'the read pool is read-only, so a transaction that has created a temporary table cannot call stored code, lock rows, or write to anything but one temporary table at a time. Create the table before the transaction, or use the write pool'

export class TemporaryTables {
  readonly #wire: Wire
  readonly #names = new Set<string>()
  /** `undefined`: no transaction is open, or the application has chosen its access mode. */
  #transaction: 'read-only' | 'writable' | undefined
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
    if (statement.hasTemporaryDdl && !statement.isMulti && !selectsFromCode(text)) return this.#define(statement, text, send)

    if (this.#transaction === 'writable' && this.#mayWriteElsewhere(statement, text)) {
      return Promise.resolve({ error: new ConfigurationError(MAY_WRITE) })
    }

    if (statement.changesDatabase || statement.hasTemporaryDdl) this.forget()
    if (statement.kind === 'begin') this.#noteBegin(tokensOf(text), send)
    else if (!isPlainSet(statement)) this.#beginAgain = undefined

    this.#hasPendingLevel ||= statement.setsNextTransaction
    return send()
  }

  /** Call it when a name may no longer lead to its temporary table, as after a reset. */
  forget(): void {
    this.#names.clear()
  }

  get #inTransaction(): boolean {
    return (statusOf(this.#wire.connection) & IN_TRANSACTION) !== 0
  }

  #noteBegin(tokens: string, send: Send): void {
    const hasOwnMode = / read (?:only|write) /.test(tokens)
    const isRepeatable = !hasOwnMode && !this.#hasPendingLevel && !tokens.includes(' snapshot ')

    this.#transaction = hasOwnMode ? undefined : 'read-only'
    this.#beginAgain = isRepeatable ? send : undefined
    this.#hasPendingLevel = false
  }

  async #define({ words }: Statement, text: string, send: Send): Promise<QueryOutcome> {
    const created = CREATED_TABLE.exec(tokensOf(text))?.[1]
    if (created === undefined) for (const name of words ?? this.#names) this.#names.delete(name)

    const outcome = await (this.#inTransaction ? this.#inOpenTransaction(send) : this.#whileWritable(send))
    if (created !== undefined && outcome.error === undefined) this.#names.add(created)
    return outcome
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

  #mayWriteElsewhere({ mayWrite, writesByText, callsCode, isMulti }: Statement, text: string): boolean {
    if (!mayWrite && !writesByText) return false
    if (callsCode || isMulti) return true

    const tokens = tokensOf(text)
    const changed = CHANGED_TABLE.map(form => form.exec(tokens)?.[1])
    return !changed.some(name => name !== undefined && this.#names.has(name))
  }
}

function isPlainSet({ kind, words, onlyChangesSession }: Statement): boolean {
  const isSet = kind === 'session' && words?.[0] === 'set' && onlyChangesSession === true
  return isSet && !words.some(word => word.endsWith('isolation'))
}

/** The tokens of the first statement, without the quotes of names. Each is followed by a space. */
function tokensOf(text: string): string {
  const [tokens = []] = tokenize(text, `'"`).statements
  return tokens.map(token => `${token.replace(/^`/, '').replaceAll(/\s/g, '\0')} `).join('')
}

/** Whether the query that fills a new table calls a stored function, which could write. */
function selectsFromCode(text: string): boolean {
  const start = text.search(/\b(with|select|values)\b/i)
  return start >= 0 && analyse(text.slice(start), new Set()).callsCode
}
