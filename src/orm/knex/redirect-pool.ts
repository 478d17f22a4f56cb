import { EventEmitter } from 'node:events'
import type { Attachment } from '../attach/attachment.js'
import type { KnexConnection, TarnPool } from './internals.js'

let checkouts = 0

/**
 * Makes Knex's pool lend Tidemark's connections. The object stays, because copies from `withUserParams()` share it. Its
 * own connections close when the queries that have already asked for one are done.
 */
export function redirectPool(pool: TarnPool, attachment: Attachment, toKnexError: (error: unknown) => unknown): void {
  const releaseOwn = pool.release.bind(pool)
  const destroyOwn = pool.destroy.bind(pool)
  const ownClosed = Promise.allSettled(pool.pendingAcquires.map(({ promise }) => promise)).then(() => closeConnections(pool))

  async function acquire(): Promise<KnexConnection> {
    try {
      const connection: KnexConnection = await attachment.acquire()
      connection.__knexUid ??= `__knexUid-tidemark-${++checkouts}`
      return connection
    } catch (error) {
      throw toKnexError(error)
    }
  }

  Object.assign(pool, {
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
  })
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
