import { EventEmitter } from 'node:events'
import type { Attachment } from '../attach/attachment.js'
import type { KnexConnection, TarnPool } from './internals.js'

let checkouts = 0
/** Knex passes no argument to `acquire`, but reaches it synchronously. */
let deferringPool: TarnPool | undefined

/** If `acquiring` asks the pool for a connection before it returns, it may get a deferred client. */
export function whileDeferring<T>(pool: TarnPool | undefined, acquiring: () => T): T {
  deferringPool = pool
  try {
    return acquiring()
  } finally {
    deferringPool = undefined
  }
}

/**
 * Makes Knex's pool lend Tidemark's connections. The object stays, because copies from `withUserParams()` share it. Its
 * own connections close when the queries that have already asked for one are done.
 */
export function redirectPool(pool: TarnPool, attachment: Attachment, toKnexError: (error: unknown) => unknown): void {
  const releaseOwn = pool.release.bind(pool)
  const destroyOwn = pool.destroy.bind(pool)
  const ownClosed = Promise.allSettled(pool.pendingAcquires.map(({ promise }) => promise)).then(() => closeConnections(pool))

  async function acquire(): Promise<KnexConnection> {
    const mayDefer = deferringPool === pool && pool.acquire === methods.acquire && pool.release === methods.release
    deferringPool = undefined

    try {
      const connection: KnexConnection = (mayDefer && attachment.acquireDeferred()) || (await attachment.acquire())
      connection.__knexUid ??= `__knexUid-tidemark-${++checkouts}`
      return connection
    } catch (error) {
      throw toKnexError(error)
    }
  }

  const methods = {
    acquire: () => ({ promise: acquire() }),
    release: (connection: KnexConnection) =>
      attachment.release(connection, Boolean(connection.__knex__disposed)) || releaseOwn(connection),
    async destroy() {
      await attachment.closeAfter(Promise.all([ownClosed, attachment.drain()]))
      return destroyOwn()
    },
    numUsed: () => attachment.counts.used,
    numFree: () => attachment.counts.idle,
    numPendingAcquires: () => attachment.counts.waiting,
  }
  Object.assign(pool, methods)
}

/**
 * Destroys a view of the pool, so that the pool itself neither emits `poolDestroySuccess`, at which Lucid drops its Knex, nor
 * sets `destroyed`, which health checks read.
 */
async function closeConnections(pool: TarnPool): Promise<void> {
  const view: TarnPool = Object.create(pool, { emitter: { value: new EventEmitter() } })
  await Object.getPrototypeOf(pool).destroy.call(view)
  pool.free = []
}
