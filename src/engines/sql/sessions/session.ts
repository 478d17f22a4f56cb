/** Sessions of an SQL engine, with their pools and transactions. */

import { TidemarkError } from '../../../core/support/errors.ts'
import { CALLBACK, TEXT } from '../../../core/support/kinds.ts'
import { checkOptions } from '../../../core/support/options.ts'
import { keepAfterWrites } from '../../../modes/caches/own-values.ts'
import { findPutValue, mayBeOutdated, preparePut } from '../../../modes/caches/put-values.ts'
import type { Scope } from '../../../modes/scope.ts'
import { Session, type SessionContext, type SessionOptions, type Tokens } from '../../../modes/sessions/session/session.ts'
import { type OptionsCall, optionsFor } from '../options/options-call.ts'
import type { OptionsCalls } from '../options/options-calls.ts'
import type { StatementOptions } from '../options/query-options.ts'
import {
  type QueryOptions,
  STEP_OPTIONS,
  type StepOptions,
  statementOptions,
  TRANSACTION_OPTIONS,
  type TransactionOptions,
  withDeadline,
} from '../options/session-options.ts'
import type { SqlCheckout } from '../pool/checkout.ts'
import type { SqlStatements } from '../send/statements.ts'
import type { Input, SqlTypes, Values } from '../statement/sql-types.ts'
import type { CachedValue, SqlSession } from './public-session.ts'

export interface SessionTypes extends SqlTypes {
  /** The driver's pool. */
  readonly pool: unknown
  /** {@link SqlTransaction}, with the driver's own types for rows. */
  readonly transaction: unknown
}

/** An open transaction. All its statements run on one connection. */
export interface SqlTransaction<T extends SqlTypes> {
  query(input: Input<T>, values?: Values<T>, options?: StepOptions): Promise<T['result']>
  put(key: string, value: CachedValue): void
}

/** The server responded to COMMIT with ROLLBACK, because an earlier statement had failed. Nothing was committed. */
export class RolledBackError extends TidemarkError {
  declare readonly code: 'TIDEMARK_ROLLED_BACK'
  constructor() {
    super(
      'TIDEMARK_ROLLED_BACK',
      'the transaction was rolled back, not committed: a statement in it had failed, and the code caught the error. Let the error reach transaction().',
    )
  }
}

/** The client on which a session runs a transaction. */
export type SessionClient<T extends SqlTypes> = Pick<
  SqlCheckout<T>,
  'run' | 'keepWhenCommitted' | 'inTransaction' | 'releaseClient' | 'settled'
>

/** The parts of a database that its sessions use. */
export interface SqlSessionContext<T extends SessionTypes> extends SessionContext {
  readonly statements: Pick<SqlStatements<T>, 'run' | 'executor' | 'classify' | 'scopesOf'>
  readonly closing: Pick<SqlStatements<T>, 'isClosing' | 'closedError'>
  readonly optionsCalls: OptionsCalls
  checkOut(scope: Scope): SessionClient<T>
  createPool(scope: Scope): T['pool']
  runInScope<R>(session: Session, work: () => R): R
}

/** An engine adds `query`, with its driver's types, by {@link SqlSessionImpl.send}. */
export abstract class SqlSessionImpl<T extends SessionTypes> extends Session implements SqlSession<T> {
  readonly #context: SqlSessionContext<T>
  #pool: T['pool'] | undefined
  /** Open transactions, the newest last. */
  readonly #transactions: SqlTransaction<T>[] = []

  constructor(context: SqlSessionContext<T>, tokens: Tokens, options: SessionOptions, origin?: Session) {
    super(context, tokens, options, origin)
    this.#context = context
  }

  /** The statements that begin a transaction. */
  protected abstract beginTexts(options: TransactionOptions): readonly string[]

  /** Whether the server has answered COMMIT with a rollback. */
  protected abstract isRolledBack(result: T['result']): boolean

  protected send(input: Input<T>, values: Values<T>, options: QueryOptions | undefined): Promise<T['result']> {
    if (this.#isRefused) return Promise.reject(this.#context.closing.closedError())
    return this.#context.statements.run(this, input, values, optionsFor(this, statementOptions(options)))
  }

  /** Runs a read for a session of another region, which has checked and completed its options. */
  readForOtherRegion(input: Input<T>, values: Values<T>, options: StatementOptions): Promise<T['result']> {
    return this.#context.statements.run(this, input, values, options)
  }

  /** Tidemark's own sessions work while the database closes, because a canary must remove its row. */
  get #isRefused(): boolean {
    return this.#context.closing.isClosing && !this.quiet
  }

  /** The call of `db.withOptions()` that applies to this session's statements in the present async context. */
  get optionsCall(): OptionsCall | undefined {
    return this.#context.optionsCalls.find(this)
  }

  get pool(): T['pool'] {
    this.#pool ??= this.#context.createPool(this)
    return this.#pool
  }

  put(key: string, value: CachedValue): void {
    const { context } = this.#context.statements.executor
    const own = this.#transactions.at(-1)
    const [open, ...others] = this.putOrigins.open

    context.caches.delete(this.author, key)
    const mayBeRolledBack = others.length > 0 || (own === undefined && this.putOrigins.hasRolledBack)
    if (mayBeRolledBack || mayBeOutdated(this, open !== undefined, context)) return

    if (own !== undefined) own.put(key, value)
    else if (open !== undefined) open.add(this.author, key, preparePut(this, value, context))
    else keepAfterWrites(this, key, preparePut(this, value, context), context)
  }

  async cached<V>(key: string, load: () => V | PromiseLike<V>): Promise<V> {
    checkOptions('cached()', { key }, { key: TEXT }, 'key')
    checkOptions('cached()', { load }, { load: CALLBACK }, 'load')

    const { statements } = this.#context
    const options = this.optionsCall?.options ?? {}

    // The loader's statements are unknown, so with `scopes: 'tables'` any write may have changed the value.
    const scopes = statements.scopesOf(statements.classify(undefined), options)
    const found = await findPutValue(this, key, { ...options, scopes }, statements.executor.context)
    return found === undefined ? this.run(load) : (found.value as V)
  }

  async transaction<R>(work: (transaction: T['transaction']) => Promise<R>, options: TransactionOptions = {}): Promise<R> {
    checkOptions('transaction()', options, TRANSACTION_OPTIONS)
    if (this.#isRefused) throw this.#context.closing.closedError()

    const query = withDeadline(options)
    const client = this.#context.checkOut(this)
    const outerScope = this.optionsCall?.options.scope
    const transaction: SqlTransaction<T> = {
      query: (input, values, own) => {
        if (own !== undefined) checkOptions('query() of a transaction', own, STEP_OPTIONS)

        // A `withOptions()` inside `work` overrides the transaction's scope.
        const scope = this.optionsCall?.options.scope
        const inherited = scope === undefined || scope === outerScope ? query : { ...query, scope }
        return client.run(input, values, own === undefined ? inherited : { ...inherited, ...own })
      },
      put: (key, value) => {
        const { context } = this.#context.statements.executor
        if (!mayBeOutdated(this, true, context)) client.keepWhenCommitted(this, key, preparePut(this, value, context))
      },
    }
    let result: R
    try {
      for (const text of this.beginTexts(options)) await client.run(text, undefined, query)
      this.#transactions.push(transaction)
      result = await work(transaction as T['transaction'])
    } catch (error) {
      const rollingBack = client.inTransaction ? client.run('ROLLBACK').catch(() => {}) : undefined
      client.releaseClient()
      await Promise.all([rollingBack, client.settled])
      throw error
    } finally {
      const at = this.#transactions.indexOf(transaction)
      if (at >= 0) this.#transactions.splice(at, 1)
    }
    const committing = client.run('COMMIT')
    // The write policy may hold back the result for a while. The connection is free meanwhile.
    client.releaseClient()
    if (this.isRolledBack(await committing)) throw new RolledBackError()
    return result
  }

  run<R>(work: () => R): R {
    return this.afterStoring(this.#context.runInScope(this, () => started(work())))
  }

  fork(): this {
    const { guarantee, ladder, writePolicy, quiet } = this
    const Same = this.constructor as new (...args: ConstructorParameters<typeof SqlSessionImpl<T>>) => this
    return new Same(this.#context, undefined, { guarantee, ladder, writePolicy, quiet }, this)
  }
}

/**
 * Starts a query that `work` has returned without awaiting it. Most ORMs start a query only when it is awaited. By
 * then `run` has ended, and the query would not belong to the session.
 */
export function started<T>(result: T): T {
  const then = (result as { then?: unknown } | null | undefined)?.then
  if (typeof then !== 'function' || result instanceof Promise) return result
  return new Promise((resolve, reject) => then.call(result, resolve, reject)) as T
}
