/**
 * Refuses a statement that only leaves state (`send/lone-state.ts`), if a library has checked out a client just for it.
 *
 * The driver's calls cannot show that. Checkout, SET and release are also what correct code sends when it sets a tenant and then
 * needs no query, and that code relies on the reset. So the library itself must show that the checkout was for one statement:
 * Kysely by the call stack of the release, and pg-promise by the context that it puts on the client. Neither is documented, and a
 * bundler hides Kysely's files. Without that evidence nothing is refused, and the lost state is only logged.
 *
 * The error is thrown by `release()`, because until then the statement could be a hook's. Both libraries reject the statement's
 * promise with it. Nothing else has run on the client, and the reset removes the state, so the statement has had no effect.
 */
import type { SqlStatements } from '../send/statements.js'
import type { SqlTypes } from '../statement/sql-types.js'

const KYSELY_RELEASE = /releaseConnection .*runtime-driver\.js.*\n.*default-connection-provider\.js/
/** Kysely's `connection()` and `transaction()` release a client in the same way, but its query executor does not await that. */
const KYSELY_EXECUTOR = /executeQuery .*query-executor-base\.js/
/** An application cannot rewrite what MikroORM's schema tools send around their DDL. */
const OF_MIKRO_ORM = /^(?:set (?:names \S+|foreign_key_checks = 0|session_replication_role = '\w+');?\s*)+$/
const STACK_FRAMES = 30

/**
 * A task or a transaction has a callback, and a client from `connect()` has options. The context stays on the client when
 * pg-promise has released it, but loses its `db`.
 */
interface PgPromiseClient {
  readonly $ctx?: { readonly db?: { readonly client?: unknown } | null; readonly cb?: unknown; readonly cnOptions?: unknown }
}

export class LoneCheckout<T extends SqlTypes> {
  /** The client's last statement, as long as all of them have only left state. */
  last: { readonly text: string | undefined; readonly classified: T['classified'] } | undefined
  readonly #statements: SqlStatements<T>
  #isRuledOut = false

  constructor(statements: SqlStatements<T>) {
    this.#statements = statements
  }

  noteStatement(text: string | undefined, classified: T['classified']): void {
    if (this.#isRuledOut) return

    if (this.#statements.isOnlyForLater(text, classified)) this.last = { text, classified }
    // A hook's SET that changes nothing must not hide the statement behind it.
    else if (classified.statement.onlyLeavesState) this.last = undefined
    else this.ruleOut()
  }

  /** Call it for a stream, and for a failure, whose error the refusal would replace. */
  ruleOut(): void {
    this.#isRuledOut = true
    this.last = undefined
  }

  /** Call it within the application's call of `release()`, if no statement is running. */
  refusal(client: unknown): Error | undefined {
    if (this.last === undefined) return undefined

    const { text, classified } = this.last
    const isLone = isLoneInPgPromise(client as PgPromiseClient | undefined) || isLoneInKysely(text ?? '')
    return isLone ? this.#statements.loneRefusal(text, classified) : undefined
  }
}

function isLoneInPgPromise(client: PgPromiseClient | undefined): boolean {
  const context = client?.$ctx
  return context !== undefined && context.db?.client === client && context.cb === undefined && context.cnOptions === undefined
}

function isLoneInKysely(text: string): boolean {
  const stack = callStack()
  const awaiting = /at async .*/.exec(stack)?.[0] ?? ''
  const isMikroOrms = OF_MIKRO_ORM.test(text) && stack.includes('@mikro-orm')
  return KYSELY_RELEASE.test(stack) && KYSELY_EXECUTOR.test(awaiting) && !isMikroOrms
}

function callStack(): string {
  const limit = Error.stackTraceLimit
  // An assignment would throw with `--frozen-intrinsics`.
  Reflect.set(Error, 'stackTraceLimit', STACK_FRAMES)
  const error = new Error()
  Reflect.set(Error, 'stackTraceLimit', limit)
  return String(error.stack)
}
