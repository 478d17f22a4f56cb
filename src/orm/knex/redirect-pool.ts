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
  const ownClosed = Promise.allSettled(pool.pendingAcquires.map(({ promise }) => promise)).then(async () => {
    await destroyOwn()
    // Health checks read this flag.
    pool.destroyed = false
  })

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
      await Promise.all([ownClosed, attachment.drain()])
      pool.destroyed = true
      await attachment.db.close()
    },
    numUsed: () => attachment.counts.used,
    numFree: () => attachment.counts.idle,
    numPendingAcquires: () => attachment.counts.waiting,
  })
}
