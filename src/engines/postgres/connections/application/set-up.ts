/**
 * Repeats the application's set-up of a connection after a reset. Applications set up each new connection in a
 * `connect` listener or in `onConnect`: `SET search_path`, for example. After a reset the connection is like new. So
 * the same listeners and hooks are called again.
 *
 * Recording the statements of a listener and sending them again would not be enough. A listener may wait for an
 * answer, or for a secret, before it sends more. `repeated-set-up.ts` does that only to keep a listener from looping.
 */
import type pg from 'pg'
import { IS_EMPTY } from '../../../sql/connections/empty-set-up.ts'
import { callListeners, hasRecordings } from '../../../sql/connections/one-time-listeners.ts'
import { repeatSetUp } from '../../../sql/connections/repeated-set-up.ts'
import { awaitListeners } from '../../../sql/connections/statement-watch.ts'
import type { Connection } from '../../driver/driver.ts'
import { rememberListeners } from './lent-client.ts'

/** A pool option: a last step of a new connection's setup, after the statements of its listeners. */
export const FINISH_SET_UP = Symbol('finish the setup')
/** A pool option: says whether the setup must be left out after a reset. */
export const FIRST_SET_UP_ONLY = Symbol('first setup only')

interface Hooks {
  readonly [FINISH_SET_UP]?: (client: Connection) => Promise<void> | undefined
  readonly [FIRST_SET_UP_ONLY]?: () => boolean
  readonly onConnect?: ((client: pg.PoolClient) => unknown) & { [IS_EMPTY]?(): boolean }
  readonly verify?: (client: pg.PoolClient, callback: (error?: Error) => void) => void
  readonly Client?: unknown
}

/** Tidemark's own `connect` listeners, each with the pool to whose listeners it passes the event on, if any. */
const OWN_LISTENERS = new WeakMap<object, (() => pg.Pool) | undefined>()

type Listening = ReadonlyMap<string | symbol, readonly unknown[]>

export class SetUps {
  readonly #pool: pg.Pool
  readonly #ownsPool: boolean
  /** The listeners that a client had before the application first saw it. */
  readonly #before = new WeakMap<pg.ClientBase, Listening>()
  /** The listeners that the application adds to each new client: `client.on('error', …)` in most programs. */
  readonly #added = new WeakMap<pg.ClientBase, readonly (readonly [string | symbol, unknown])[]>()
  /** The new clients that nobody has released yet. The application may have used any other one through its own pool. */
  readonly #unused = new WeakSet<pg.ClientBase>()
  readonly #firstSetUps = new WeakMap<pg.ClientBase, Promise<void>>()

  /** `ownsPool`: only Tidemark takes connections from the pool, so all early statements on a new one are its listeners'. */
  constructor(pool: pg.Pool, ownsPool: boolean) {
    this.#pool = pool
    this.#ownsPool = ownsPool

    const onConnect = (client: pg.PoolClient) => {
      // A repeated set-up has begun already, and has its own watch.
      if (ownsPool && !this.#before.has(client) && isHeard(pool)) this.#watchFirstSetUp(client)
      if (!this.#before.has(client)) this.#unused.add(client)
      this.#begin(client)
    }
    pool.prependListener('connect', ownListener(onConnect))
    if (!ownsPool) pool.on('release', (_, client) => this.#unused.delete(client))
    if (!ownsPool) recordOneTimeListeners(pool)
  }

  /** Whether the application has neither a hook nor a `connect` listener to repeat. */
  get isEmpty(): boolean {
    const { onConnect, verify, [FIRST_SET_UP_ONLY]: isFirstOnly } = this.#pool.options as Hooks
    if (isFirstOnly?.()) return true

    const hasHook = onConnect !== undefined && !onConnect[IS_EMPTY]?.()
    return !hasHook && verify === undefined && !isHeard(this.#pool)
  }

  /**
   * Whether the whole set-up can be repeated. Not if the application has a `Client` class of its own: the work of
   * that class while it connects cannot be repeated. Then the connection must be closed.
   */
  get canRepeat(): boolean {
    return (this.#pool.options as Hooks).Client === undefined
  }

  /** For a client's first check: whether it has a setup, and no other state. */
  hasOnlySetUp(client: pg.ClientBase): boolean {
    return this.#unused.has(client) && !this.isEmpty
  }

  /**
   * To be called when all hooks and `connect` listeners have been called for a client. Notes which listeners they
   * have added to the client.
   */
  hooksCalled(client: pg.ClientBase): void {
    const before = this.#before.get(client)
    if (before === undefined) return
    this.#before.delete(client)
    const added = [...listening(client)].flatMap(([event, listeners]) =>
      listeners.filter(each => before.get(event)?.includes(each) !== true).map(each => [event, each] as const),
    )
    this.#added.set(client, added)
  }

  /** For a new client, once: settles when the statements of the `connect` listeners have ended, as `awaitListeners` does. */
  takeFirstSetUp(client: pg.ClientBase): Promise<void> | undefined {
    const setUp = this.#firstSetUps.get(client)
    this.#firstSetUps.delete(client)

    const finish = (this.#pool.options as Hooks)[FINISH_SET_UP]
    return finish === undefined ? setUp : Promise.resolve(setUp).then(() => finish(client as Connection))
  }

  /**
   * Repeats the application's set-up of a connection: calls its hooks and its `connect` listeners again. Resolves
   * when they have finished, as far as their promises and callbacks tell. If it rejects, the connection must be
   * closed.
   */
  async repeat(client: Connection): Promise<void> {
    const { onConnect, verify } = this.#pool.options as Hooks
    const callHooks = async () => {
      for (const [event, listener] of this.#added.get(client) ?? []) client.off(event as 'end', listener as () => void)
      this.#begin(client)
      await onConnect?.(client)
      await (this.#ownsPool ? emitConnect(this.#pool, client) : Promise.all(callAndRestore(this.#pool, client)))
      if (verify === undefined) return
      await new Promise<void>((resolve, reject) => verify(client, error => (error ? reject(error) : resolve())))
    }
    const setUp = () => awaitListeners(client, callHooks)

    await repeatSetUp(client, setUp, () => rememberListeners(client))
    this.hooksCalled(client)
  }

  /** The pool calls the other listeners right after this one. It never waits for their promises, so one may wait for the pool. */
  #watchFirstSetUp(client: pg.ClientBase): void {
    const setUp = awaitListeners(client, () => {})
    // The client may be closed before its check.
    setUp.catch(() => {})
    this.#firstSetUps.set(client, setUp)
  }

  #begin(client: pg.ClientBase): void {
    if (!this.#before.has(client)) this.#before.set(client, listening(client))
  }
}

/** Like `emit('connect', client)`, but waits for the promises of all listeners, which `emit` ignores. */
export function emitConnect(pool: pg.Pool, client: pg.PoolClient): Promise<unknown> {
  return Promise.all(pool.rawListeners('connect').map(listener => Reflect.apply(listener, pool, [client])))
}

/** For the application's own pool. Tidemark's pools pass the event on to `db.pool`, which does this for its listeners. */
function callAndRestore(pool: pg.Pool, client: pg.PoolClient): unknown[] {
  return callListeners(pool, 'connect', { client, connection: client, server: pool })
}

/** The driver calls the listeners of a new connection itself, so only its `emit` can tell which statements belong to which. */
function recordOneTimeListeners(pool: pg.Pool): void {
  const { emit } = pool
  const emitOrRecord = (event: string, ...args: unknown[]): boolean => {
    const hasOnce = event === 'connect' && pool.rawListeners(event).some(listener => 'listener' in listener)
    if (!hasOnce) return Reflect.apply(emit, pool, [event, ...args])

    // The watch only feeds the recording. Its errors may be those of the connection's first user.
    const client = args[0] as pg.PoolClient
    awaitListeners(client, () => {}).catch(() => {})
    callAndRestore(pool, client)
    return true
  }
  Object.defineProperty(pool, 'emit', { value: emitOrRecord, writable: true, configurable: true })
}

/** Marks a `connect` listener as Tidemark's own. `passesTo`: the pool whose listeners it calls. */
export function ownListener<L extends (client: pg.PoolClient) => unknown>(listener: L, passesTo?: () => pg.Pool): L {
  OWN_LISTENERS.set(listener, passesTo)
  return listener
}

/** Whether the event `connect` reaches a listener of the application. */
function isHeard(pool: pg.Pool | undefined): boolean {
  if (pool === undefined) return false

  const reachesApplication = (listener: object) => !OWN_LISTENERS.has(listener) || isHeard(OWN_LISTENERS.get(listener)?.())
  return hasRecordings(pool) || pool.rawListeners('connect').some(reachesApplication)
}

function listening(client: pg.ClientBase): Listening {
  return new Map(client.eventNames().map(event => [event, client.listeners(event)]))
}
