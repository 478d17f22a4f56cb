/**
 * Watches the statements of connection hooks that are tried inside a transaction, behind a pooler.
 *
 * A hook's own COMMIT would end that transaction. Its settings would then stay on the pooler's session, and could make the writer
 * read-only. So a text that begins or ends a transaction is not sent, and the hook gets an empty result for it.
 */
import { analyse } from '../../engines/postgres/statement/text/analyse.js'
import { isParserLoaded } from '../../engines/postgres/statement/text/parser.js'

/** Matches SET, `set_config()` and its list of values. PostgreSQL also accepts each prefix of `true` and `yes`. */
const SETS_DEFAULT = /default_transaction_read_only['"]?\s*(=|to\b|,)\s*['"]?(on|1|t|y)/i
const SETS_CHARACTERISTICS = /session\s+characteristics[^;]*read\s+only/i

export class HookTrial {
  /** Whether a text was not sent, so that the server's settings may lack its effects. */
  hasWithheld = false
  /** Whether a text, sent or not, makes the session read-only. */
  setsReadOnly = false
  #isWatching = true

  constructor(connection: object) {
    const trial = this
    const query = Reflect.get(connection, 'query')
    // A hook may wrap this method in turn, so it stays in place. The connection is closed after this use.
    Reflect.set(connection, 'query', function (this: unknown, statement: unknown, ...rest: unknown[]) {
      return query.call(this, trial.#isWatching ? trial.#toSend(statement, rest[0]) : statement, ...rest)
    })
  }

  stop(): void {
    this.#isWatching = false
  }

  #toSend(statement: unknown, givenValues: unknown): unknown {
    const { text = statement, values = givenValues } = Object(statement)
    if (typeof text !== 'string') return statement

    const strings = Array.isArray(values) ? values.filter(value => typeof value === 'string').join() : ''
    this.setsReadOnly ||= SETS_DEFAULT.test(text) || SETS_DEFAULT.test(strings) || SETS_CHARACTERISTICS.test(text)
    if (staysInTransaction(text)) return statement

    this.hasWithheld = true
    return withEmptyText(statement)
  }
}

function staysInTransaction(text: string): boolean {
  if (!isParserLoaded()) return false

  const { kind, transactionAfter } = analyse(text)
  return kind !== 'unknown' && transactionAfter === 'unchanged'
}

function withEmptyText(statement: unknown): unknown {
  if (typeof statement === 'string') return ''

  // A `pg.Query` is used once, and its caller listens to that very object. A plain configuration may be used again.
  const isQuery = typeof Object(statement).submit === 'function'
  return Object.assign(isQuery ? Object(statement) : { ...Object(statement) }, { text: '', name: undefined })
}
