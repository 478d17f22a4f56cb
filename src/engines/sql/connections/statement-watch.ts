/**
 * Follows the statements that the application's listeners send on a connection, such as a SET of a role or a tenant.
 *
 * **The race.** Nothing says when a listener has finished: it may send each statement in the callback of the one before. A query
 * that is merely queued behind the first would overtake the rest. A plain pool has that race only on a new connection, but we
 * repeat the setup after each reset. So the connection is handed out only when all statements have ended, and a turn of the event
 * loop has brought no further one. A listener that waits for something else in between must return a promise.
 *
 * **Failures.** The connection is not handed out after an error that no listener has handled. A listener's handler was written for
 * the errors of a server. It never excuses one of ours, such as a lost write or a timeout of a lazy connection, because the
 * statement has not run and a plain pool would have failed the checkout.
 */
import { EventEmitter } from 'node:events'
import { isConnectError } from '../../../core/execution/connect-errors.ts'
import { setImmediate } from '../../../core/time/timers.ts'
import { inThisContext } from './callers-context.ts'
import { doesNothing } from './does-nothing.ts'
import { noteSetUpStatement } from './one-time-listeners.ts'

/** Only mysql2 has the last two. */
export const SENDING_METHODS = ['query', 'execute', 'changeUser']
/** A listener that polls without a pause must not keep the connection for good. */
const MAX_CHAIN_LENGTH = 1_000

type Method = (...args: unknown[]) => unknown

interface Statement {
  /** Whether the application's own code gets the error. */
  isHandled: boolean
  error?: unknown
  end(error?: unknown): void
}

export interface WatchOptions {
  /** Whether every callback counts as handling its error. Otherwise {@link takesError} decides. */
  readonly trustsCallbacks: boolean
}

/** Our replacement of a connection's method. */
interface Patch {
  readonly watched: Method
  watch?: StatementWatch | undefined
  /** The connection's method when the last watch stopped. */
  wrapper?: Method
}

/** The patches that listeners have wrapped. It is a property, because an ORM gets a new proxy of the connection at each checkout. */
const LEFT_PATCHES = Symbol('left patches')

/** Watches may nest, and must not take each other's `error` listeners for the application's. */
const ownListeners = new WeakSet<object>()

export class StatementWatch {
  readonly #connection: EventEmitter
  readonly #options: WatchOptions
  readonly #statements: Statement[] = []
  readonly #running = new Map<Statement, Promise<void>>()
  readonly #restores: (() => void)[]
  #endedCount = 0

  constructor(connection: object, options: WatchOptions) {
    this.#connection = connection as EventEmitter
    this.#options = options
    this.#restores = SENDING_METHODS.filter(name => name in connection).map(name => this.#patch(name))
  }

  /** The error of the first failed statement, whether handled or not. */
  get firstError(): unknown {
    return this.#statements.find(({ error }) => error)?.error
  }

  /** The first error that no listener has handled. */
  get unhandledError(): unknown {
    return this.#statements.find(({ error, isHandled }) => error && !(isHandled && isSqlError(error)))?.error
  }

  /** Resolves when the statements have ended, including those that their callbacks send. Never rejects. */
  async whenQuiet(): Promise<void> {
    for (let round = 0; this.#endedCount < this.#statements.length && round < MAX_CHAIN_LENGTH; round++) {
      const count = this.#statements.length
      await Promise.all(this.#running.values())
      await nextTurn()
      this.#endedCount = count
    }
  }

  /** Later statements are not watched. */
  stop(): void {
    for (const restore of this.#restores.toReversed()) restore()
    this.#connection.off('error', this.#onBroken)
  }

  /**
   * Returns a function that restores the method, unless a listener has wrapped it. The next watch then uses the same patch, below
   * that wrapper. A new patch on top would hide the wrapper from its listener, which would add another one at each checkout.
   */
  #patch(name: string): () => void {
    const connection = this.#connection
    const method: Method = Reflect.get(connection, name)
    const isInherited = !Object.hasOwn(connection, name)

    const send: Method = (...args) => method.apply(connection, args)
    const watched: Method = (...args) => {
      if (patch.watch === undefined) return send(...args)

      noteSetUpStatement(connection, name, args)
      return patch.watch.#follow(send, args)
    }
    const left: Record<string, Patch> | undefined = Reflect.get(connection, LEFT_PATCHES)
    const earlier = left?.[name]
    const isInPlace = earlier !== undefined && !earlier.watch && (method === earlier.wrapper || method === earlier.watched)
    const patch: Patch = isInPlace ? earlier : { watched }

    patch.watch = this
    // A listener may look for a mark on the method.
    if (!isInPlace) Reflect.set(connection, name, Object.setPrototypeOf(watched, method))

    return () => {
      patch.watch = undefined
      patch.wrapper = Reflect.get(connection, name)
      if (patch.wrapper !== watched)
        Reflect.set(connection, LEFT_PATCHES, { ...Reflect.get(connection, LEFT_PATCHES), [name]: patch })
      else if (isInherited) Reflect.deleteProperty(connection, name)
      else Reflect.set(connection, name, method)
    }
  }

  #follow(send: Method, args: unknown[]): unknown {
    const callbackAt = args.findIndex(each => typeof each === 'function')
    if (callbackAt >= 0) return this.#followCallback(send, args, callbackAt)

    const sent = send(...args)
    if (sent instanceof Promise) return this.#followPromise(sent)
    // A query object with a callback of its own emits nothing after an error.
    if (sent instanceof EventEmitter && !Reflect.get(sent, 'callback')) this.#followEvents(sent)
    return sent
  }

  #followCallback(send: Method, args: unknown[], at: number): unknown {
    const given = args[at] as Method
    const callback = inThisContext(given)
    const statement = this.#begin(this.#options.trustsCallbacks || takesError(given))

    function onEnd(this: unknown, error: unknown, ...results: unknown[]) {
      statement.end(error)
      return callback.call(this, error, ...results)
    }

    try {
      return send(...args.with(at, onEnd))
    } catch (error) {
      statement.end(error)
      throw error
    }
  }

  #followPromise(sent: Promise<unknown>): Promise<unknown> {
    const statement = this.#begin(false)
    sent.then(() => statement.end(), statement.end)
    return WatchedPromise.of(sent, statement)
  }

  #followEvents(sent: EventEmitter): void {
    const statement = this.#begin(false)

    const end = (error?: unknown) => {
      statement.isHandled ||= sent.listeners('error').some(listener => !ownListeners.has(listener))
      statement.end(error)
    }
    ownListeners.add(end)

    this.#connection.off('error', this.#onBroken).on('error', this.#onBroken)
    sent.prependListener('error', end)
    for (const event of ['end', 'close']) sent.on(event, () => end())
  }

  /** A command of mysql2 without a callback does not hear that its connection has broken. */
  readonly #onBroken = (error: unknown): void => {
    for (const statement of this.#running.keys()) statement.end(error)
  }

  #begin(isHandled: boolean): Statement {
    let resolve: () => void
    const running = new Promise<void>(onEnd => (resolve = onEnd))
    const statement: Statement = {
      isHandled,
      end: error => {
        statement.error ||= error
        this.#running.delete(statement)
        resolve()
      },
    }

    this.#running.set(statement, running)
    this.#statements.push(statement)
    return statement
  }
}

/**
 * An empty callback can only be meant to ignore the error, as an empty `catch` is. Any other one without a parameter goes on as if
 * its statement had succeeded.
 */
function takesError(callback: Method): boolean {
  return callback.length > 0 || doesNothing(callback)
}

/** Notes whether anybody takes a statement's error. It is a subclass, because `await` skips the `then` of a plain promise. */
class WatchedPromise extends Promise<unknown> {
  #statement: Statement | undefined

  static of(sent: Promise<unknown>, statement: Statement): WatchedPromise {
    const watched = new WatchedPromise(resolve => resolve(sent))
    // The watch reports an error that nobody takes, so that must not also end the process.
    watched.catch(() => {})
    watched.#statement = statement
    return watched
  }

  // biome-ignore lint/suspicious/noThenProperty: it is a promise
  override then<A, B>(onValue?: ((value: unknown) => A) | null, onError?: ((error: unknown) => B) | null): Promise<never> {
    const next = super.then(onValue, onError) as WatchedPromise
    if (!onError) next.#statement = this.#statement
    else if (this.#statement !== undefined) this.#statement.isHandled = true
    return next as Promise<unknown> as Promise<never>
  }
}

/**
 * Calls the listeners of a pool or the hooks of an ORM, and waits for `call` and for their statements. Rejects if `call` does, or
 * if a statement fails and nobody takes its error. As with a plain pool, a callback is free to ignore an SQL error.
 */
export async function awaitListeners(connection: object, call: () => unknown): Promise<void> {
  const watch = new StatementWatch(connection, { trustsCallbacks: true })
  try {
    await call()
    await watch.whenQuiet()
  } finally {
    watch.stop()
  }

  if (watch.unhandledError) throw watch.unhandledError
}

/** Whether a server has refused a statement. The fields are those of `pg` and `mysql2`. */
export function isSqlError(error: unknown): boolean {
  return error instanceof Error && ('severity' in error || 'sqlState' in error) && !isConnectError(error as unknown)
}

export const nextTurn = (): Promise<void> => new Promise(resolve => setImmediate(resolve))
