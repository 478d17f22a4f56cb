/**
 * Runs the statements of connection hooks inside a transaction of Tidemark's (`application/separate-set-up.ts`).
 *
 * A hook's own COMMIT would end that transaction, and its settings would stay on the pooler's session. So a savepoint takes the
 * place of each statement that begins or ends a transaction.
 *
 * A hook may ignore an error, which must not abort the transaction. So each text is followed by a savepoint and a rollback to it.
 * After an error the server refuses that savepoint, and the rollback returns to the one before.
 */

import { isParserLoaded, tokens } from '../../statement/parser/parser.ts'
import { analyse } from '../../statement/text/analyse.ts'
import { type Connection, sendAndWait } from '../driver.ts'

/** Finds too much, such as a qualified table, which is harmless: the server has no setting of that name. */
const CUSTOM_NAME = /[a-z_]\w*(\.[a-z_]\w*)+/gi
/** Without the parser, any text that may begin or end a transaction. */
const MAY_CONTROL = /\b(begin|start|commit|end|rollback|abort|prepare)\b/i
/** It cannot run in a transaction, and would reset a session that the writer shares. */
const DISCARD_ALL = /^\s*discard\s+all[\s;]*$/i
const SAVEPOINT = 'SAVEPOINT tidemark_hook'

export class HookTrial {
  /** Whether a text was not sent, because it may end the transaction and could not be taken apart. */
  hasLostStatements = false
  /** The names of all custom settings that the hooks may have made. */
  readonly customNames = new Set<string>()
  #isWatching = true

  /** The caller must roll the transaction back, or close the connection. */
  static async begin(connection: Connection): Promise<HookTrial> {
    await sendAndWait(connection, `BEGIN; ${SAVEPOINT}`)
    return new HookTrial(connection)
  }

  private constructor(connection: object) {
    const trial = this
    const query = Reflect.get(connection, 'query')
    // A hook may wrap this method in turn, so it stays in place.
    Reflect.set(connection, 'query', function (this: unknown, ...args: unknown[]) {
      if (!trial.#isWatching) return query.apply(this, args)

      const answer = query.apply(this, args.with(0, trial.#toSend(args[0], args[1])))
      for (const text of [SAVEPOINT, `ROLLBACK TO ${SAVEPOINT}`]) query.call(this, text, () => {})
      return answer
    })
  }

  stop(): void {
    this.#isWatching = false
  }

  #toSend(statement: unknown, givenValues: unknown): unknown {
    const { text = statement, values = givenValues } = Object(statement)
    if (typeof text !== 'string') return statement

    const strings = Array.isArray(values) ? values.filter(value => typeof value === 'string') : []
    for (const [name] of [text, ...strings].join(' ').matchAll(CUSTOM_NAME)) this.customNames.add(name.toLowerCase())
    if (staysInTransaction(text)) return statement

    const parts = isParserLoaded() ? statementsIn(text) : undefined
    const isUnderstood = parts?.every(part => analyse(part).kind !== 'unknown') === true
    this.hasLostStatements ||= !isUnderstood
    return withText(statement, isUnderstood ? parts.map(part => (staysInTransaction(part) ? part : SAVEPOINT)).join('; ') : '')
  }
}

function staysInTransaction(text: string): boolean {
  if (DISCARD_ALL.test(text)) return false

  const parsed = isParserLoaded() ? analyse(text) : undefined
  return parsed === undefined || parsed.kind === 'unknown' ? !MAY_CONTROL.test(text) : parsed.transactionAfter === 'unchanged'
}

/** `undefined`: the text cannot be split into tokens. */
function statementsIn(text: string): string[] | undefined {
  // No SQL text holds a NUL.
  const marked = tokens(text)?.map(token => (token === ';' ? '\0' : token))
  return marked
    ?.join(' ')
    .split('\0')
    .filter(part => part.trim() !== '')
}

function withText(statement: unknown, text: string): unknown {
  if (typeof statement === 'string') return text

  // A `pg.Query` is used once, and its caller listens to that very object. A plain configuration may be used again.
  const isQuery = typeof Object(statement).submit === 'function'
  return Object.assign(isQuery ? Object(statement) : { ...Object(statement) }, { text, name: undefined })
}
