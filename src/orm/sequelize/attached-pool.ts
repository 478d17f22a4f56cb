import type { EventEmitter } from 'node:events'
import type { Attachment } from '../attach/attachment.ts'
import { hintPrimary } from '../attach/hint-primary.ts'
import { watchHooks } from '../attach/hooks/ignored-hooks.ts'
import { wrapMethod } from '../attach/hooks/wrap-method.ts'
import { connectionError } from './connection-error.ts'
import { type Pool, primaryPoolOf, type Sequelize, type SequelizeConnection } from './internals.ts'
import { allPoolsOf, ignoredHooksOf, laterHooksOf, ownPoolsOf } from './sequelize-hooks.ts'

/** Takes the place of Sequelize's pool. That one closes when the queries that have already asked it for a connection are done. */
export class AttachedPool implements Pool {
  readonly maxSize: number
  readonly minSize: number
  /** With `replication`, applications read the counts from these two. */
  declare readonly read?: Pool
  declare readonly write?: Pool
  readonly #sequelize: Sequelize
  readonly #attachment: Attachment
  readonly #own: Pool
  readonly #ownClosed: Promise<unknown>
  readonly #checkHooks: () => void
  readonly #cleanups = new WeakMap<SequelizeConnection, () => void>()

  constructor(sequelize: Sequelize, attachment: Attachment) {
    const manager = sequelize.connectionManager
    const { maxSize, minSize } = primaryPoolOf(manager)
    this.maxSize = maxSize
    this.minSize = minSize
    this.#sequelize = sequelize
    this.#attachment = attachment
    if (manager.config.replication) Object.defineProperties(this, { read: { value: this }, write: { value: this } })

    const earlierPools = allPoolsOf(sequelize)
    const ignored = ignoredHooksOf(sequelize)

    this.#own = manager.pool
    const closing = ownPoolsOf(manager.pool).map(pool => pool.drain().then(() => pool.destroyAllNow()))
    this.#ownClosed = Promise.allSettled(closing)
    for (const pool of ownPoolsOf(manager.pool)) this.#answerFor(pool, pool === manager.pool.write)

    const laterPatches = earlierPools.flatMap(laterHooksOf)
    this.#checkHooks = watchHooks([...ignored, ...laterPatches], attachment)
  }

  get size(): number {
    return this.using + this.available
  }

  get using(): number {
    return this.#attachment.counts.used
  }

  get available(): number {
    return this.#attachment.counts.idle
  }

  get waiting(): number {
    return this.#attachment.counts.waiting
  }

  /** `type` is that of the query, and `undefined` for a transaction that may write. */
  async acquire(type?: string, useMaster?: boolean): Promise<SequelizeConnection> {
    this.#checkHooks()
    const isForReadPool = this.read !== undefined && type === 'SELECT' && !useMaster
    const connection = await this.#attachment.acquire(isForReadPool ? 'read' : 'write').catch(error => {
      const failure = this.#attachment.connectFailureOf(error)
      throw failure ? connectionError(this.#sequelize, failure) : error
    })

    // With `replication`, applications rely on the primary for all but the type SELECT, including raw queries.
    const isForWritePool = type === 'write' || (this.write !== undefined && type !== undefined && type !== 'SELECT')
    const needsHint = (useMaster || isForWritePool) && !this.#attachment.keepsRouting
    const removeHint = needsHint ? hintPrimary(connection) : undefined
    const stopListening = this.#releaseWhenBroken(connection)

    this.#cleanups.set(connection, () => {
      removeHint?.()
      stopListening()
    })
    return connection
  }

  release(connection: SequelizeConnection): void {
    if (!this.#returnToPool(connection, connection._invalid === true)) this.#ownPoolOf(connection)?.release(connection)
  }

  async destroy(connection: SequelizeConnection): Promise<void> {
    if (!this.#returnToPool(connection, true)) await this.#ownPoolOf(connection)?.destroy(connection)
  }

  drain(): Promise<unknown> {
    return Promise.all([this.#ownClosed, this.#attachment.drain()])
  }

  /** `sequelize.close()` drains first. Without that, the pool must remain usable. */
  async destroyAllNow(): Promise<void> {
    if (this.#attachment.isDraining) await this.#attachment.close()
  }

  /** The application may have kept a reference to Sequelize's pool. */
  #answerFor(own: Pool, isForWrites: boolean): void {
    own.acquire = (type, useMaster) => this.acquire(type, useMaster || isForWrites)
    wrapMethod(own, 'release', (releaseOwn, connection) => (isRouted(connection) ? this.release(connection) : releaseOwn()))
    wrapMethod(own, 'destroy', (destroyOwn, connection) => (isRouted(connection) ? this.destroy(connection) : destroyOwn()))
  }

  /** Sequelize's pool takes a broken connection back by itself, so its holder may never release it. */
  #releaseWhenBroken(connection: SequelizeConnection): () => void {
    const events = connection as SequelizeConnection & EventEmitter
    const onError = (error: { readonly sqlState?: string; readonly fatal?: boolean }) => {
      // mysql2 also emits the SQL errors of a query that has no callback.
      if (error.fatal || error.sqlState === undefined) this.release(connection)
    }
    events.on('error', onError)
    return () => events.off('error', onError)
  }

  #returnToPool(connection: SequelizeConnection, discard: boolean): boolean {
    this.#cleanups.get(connection)?.()
    this.#cleanups.delete(connection)
    return this.#attachment.release(connection, discard)
  }

  #ownPoolOf(connection: SequelizeConnection): Pool | undefined {
    // One of Tidemark's connections may be released twice.
    if (isRouted(connection)) return undefined
    return this.write === undefined ? this.#own : Reflect.get(this.#own, Reflect.get(connection, 'queryType'))
  }
}

/** Only Tidemark's connections have this method. */
function isRouted(connection: SequelizeConnection): boolean {
  return 'release' in connection
}
