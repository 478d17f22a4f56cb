/**
 * Watches the statements of connection hooks that run inside a transaction of Tidemark's (`application/read-only-set-up.ts`).
 *
 * A hook's own COMMIT would end that transaction, and its settings would stay on the pooler's session. So a text that begins
 * or ends a transaction is not sent, and the hook gets an empty result for it.
 */
import { analyse } from '../statement/text/analyse.js'
import { isParserLoaded } from '../statement/text/parser.js'

/** Finds too much, such as a qualified table, which is harmless: the server has no setting of that name. */
const CUSTOM_NAME = /[a-z_]\w*(\.[a-z_]\w*)+/gi
/** Without the parser, any text that may begin or end a transaction. */
const MAY_CONTROL = /\b(begin|start|commit|end|rollback|abort|prepare)\b/i

export class HookTrial {
  /** Whether a text was not sent although it does more than begin or end a transaction. */
  hasLostStatements = false
  /** The names of all custom settings that the hooks may have made. */
  readonly customNames = new Set<string>()
  #isWatching = true

  constructor(connection: object) {
    const trial = this
    const query = Reflect.get(connection, 'query')
    // A hook may wrap this method in turn, so it stays in place.
    Reflect.set(connection, 'query', function (this: unknown, ...args: unknown[]) {
      return query.apply(this, trial.#isWatching ? args.with(0, trial.#toSend(args[0], args[1])) : args)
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

    const parsed = isParserLoaded() ? analyse(text) : undefined
    const isUnderstood = parsed !== undefined && parsed.kind !== 'unknown'
    if (isUnderstood ? parsed.transactionAfter === 'unchanged' : !MAY_CONTROL.test(text)) return statement

    this.hasLostStatements ||= !isUnderstood || parsed.isMulti
    return withEmptyText(statement)
  }
}

function withEmptyText(statement: unknown): unknown {
  if (typeof statement === 'string') return ''

  // A `pg.Query` is used once, and its caller listens to that very object. A plain configuration may be used again.
  const isQuery = typeof Object(statement).submit === 'function'
  return Object.assign(isQuery ? Object(statement) : { ...Object(statement) }, { text: '', name: undefined })
}
