/** Emits the events of Knex's pool for Tidemark's connections. Applications set their role or tenant in the listeners. */
import { EventEmitter } from 'node:events'
import { systemClock } from '../../core/support/clock.js'
import { settleWithin } from '../../core/support/settle-within.js'
import { sourceOf } from '../attach/original-methods.js'
import type { KnexClient, KnexConnection, PoolListener, TarnPool } from './internals.js'
import { WatchedConnection } from './watched-connection.js'

/** Knex waits for no listener, so one may itself wait for a query, which needs the connection that is being set up. */
const MAX_SETUP_WAIT_MS = 1_000
/** In the source of a function that may use more arguments than it declares. */
const HIDDEN_PARAMETERS = /\.\.\.|\barguments\b|\[native code\]/

/** The driver's connections that have had their `createSuccess`, with what each listener got. */
const created = new WeakMap<KnexConnection, Map<PoolListener, WatchedConnection>>()
const warnedOfSlowSetUp = new WeakSet<KnexClient>()
let lastUid = 0

export const newUid = (): string => `__knexUid-tidemark-${++lastUid}`

/** The listeners of `createSuccess` that can reach the connection. */
export function setUpListenersOf(pool: TarnPool | undefined): PoolListener[] {
  const listeners = pool?.emitter.listeners('createSuccess') ?? []
  return listeners.filter(listener => listener.length > 1 || HIDDEN_PARAMETERS.test(sourceOf(listener)))
}

/**
 * The listeners to call now, each with its argument. A reset undoes nothing of one that has not used the connection. To repeat
 * it could loop for ever, because its own queries through Knex may cause the next reset.
 */
function dueSetUps(listeners: readonly PoolListener[], connection: KnexConnection) {
  const watches = created.get(connection) ?? new Map<PoolListener, WatchedConnection>()
  created.set(connection, watches)

  const due = listeners.filter(listener => watches.get(listener)?.isUsed ?? true)
  return due.map(listener => {
    const watched = watches.get(listener) ?? new WatchedConnection(connection)
    watches.set(listener, watched)
    return { listener, proxy: watched.proxy }
  })
}

/** Call it for a new connection, and after each reset. Rejects if a listener does with an SQL error, as after a failed SET ROLE. */
export async function emitCreated(client: KnexClient, pool: TarnPool, connection: KnexConnection): Promise<void> {
  const setUps = setUpListenersOf(pool)
  const others = pool.emitter.listeners('createSuccess').filter(listener => !setUps.includes(listener))
  const isNew = !created.has(connection)
  const due = dueSetUps(setUps, connection)
  if (!isNew && due.length === 0) return

  const id = pool.eventId++
  pool._executeEventHandlers('createRequest', id)
  if (isNew) for (const listener of others) void callListener(client, 'createSuccess', connection, () => listener(id))
  if (due.length === 0) return

  connection.__knexUid = newUid()
  const calls = due.map(({ listener, proxy }) => callListener(client, 'createSuccess', connection, () => listener(id, proxy)))
  const ended = await settleWithin(systemClock, MAX_SETUP_WAIT_MS, () => Promise.all(calls))
  if (!('value' in ended)) return warnOfSlowSetUp(client)

  const failure = ended.value.find(isSqlError)
  if (failure !== undefined) throw failure
}

function warnOfSlowSetUp(client: KnexClient): void {
  if (warnedOfSlowSetUp.has(client)) return

  warnedOfSlowSetUp.add(client)
  client.logger.warn(
    `a listener of createSuccess on Knex's pool has taken over ${MAX_SETUP_WAIT_MS} ms, so statements may run without its settings. ` +
      'Set up connections in pool.afterCreate, which they always wait for. This is logged once',
  )
}

/** For `acquireSuccess` and `release`, whose last argument is the connection. */
export function emitWith(client: KnexClient, event: string, connection: KnexConnection, ...leading: unknown[]): void {
  for (const listener of client.pool?.emitter.listeners(event) ?? []) {
    void callListener(client, event, connection, () => listener(...leading, connection))
  }
}

/** Resolves to the listener's error, if any, which Knex's logger also gets. */
async function callListener(
  { logger }: KnexClient,
  event: string,
  connection: KnexConnection,
  call: () => unknown,
): Promise<unknown> {
  const warn = (error: unknown) => logger.warn(`a listener of ${event} on Knex's pool has failed: ${error}`)
  try {
    const result = catchingQueries(connection, warn, call)
    // A query of mysql2 throws when it is awaited.
    if (!(result instanceof EventEmitter)) await result
    return undefined
  } catch (error) {
    warn(error)
    return error
  }
}

/**
 * Few listeners handle the errors of their statements, because Knex gives them a working connection to the primary. Here, it may
 * lead to a replica, or still have to be opened, and an unhandled error would end the process.
 */
function catchingQueries(connection: KnexConnection, onError: (error: unknown) => void, call: () => unknown): unknown {
  const { query } = connection
  const isInherited = !Object.hasOwn(connection, 'query')
  let isCalling = true

  const catching = (...args: unknown[]) => {
    const sent = query.apply(connection, args)
    if (isCalling && sent instanceof Promise) sent.catch(onError)
    if (isCalling && sent instanceof EventEmitter) sent.on('error', onError)
    return sent
  }

  connection.query = catching
  try {
    return call()
  } finally {
    isCalling = false
    // The listener may have patched the method too.
    if (connection.query === catching && isInherited) Reflect.deleteProperty(connection, 'query')
    else if (connection.query === catching) connection.query = query
  }
}

/** The fields are those of `pg` and `mysql2`. */
function isSqlError(error: unknown): boolean {
  return error instanceof Error && ('severity' in error || 'sqlState' in error)
}
