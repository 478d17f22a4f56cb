/** A database that stands in for an ORM's pool: it opens, lends connections, counts them, and closes as that pool would. */
import { markConnectError } from '../../core/execution/connect-errors.js'
import { isObject } from '../../core/support/describe-value.js'
import { ConfigurationError } from '../../core/support/errors.js'
import { whenStarted } from '../../engines/sql/database.js'
import { type ConnectFailure, connectFailureOf } from './connect-failure.js'
import type { AttachedDatabase, AttachOptions } from './options.js'
import type { Connection, OrmEngine, OrmSettings } from './orm-engine.js'

export interface Opening {
  readonly engine: OrmEngine
  readonly settings: OrmSettings
  readonly options: AttachOptions
  /** Loads what the ORM learns from its first connection, such as the server's version. */
  onFirstConnection(connection: Connection): Promise<void>
  isOrmClosed(): boolean
}

export class Attachment {
  readonly db: AttachedDatabase
  readonly #engine: OrmEngine
  /** Each object that the ORM holds, with the pool's connection behind it. */
  readonly #lent = new Map<Connection, Connection>()
  readonly #lentBefore = new WeakSet<Connection>()
  #acquiring = 0
  #drained: Promise<void> | undefined
  #onDrained = () => {}

  /** Rejects, and leaves nothing open, unless a connection with the ORM's settings and hooks works. */
  static async open({ engine, settings, options, onFirstConnection, isOrmClosed }: Opening): Promise<Attachment> {
    if (!isObject(options as unknown) || !isObject((options.pool ?? {}) as unknown)) {
      throw new ConfigurationError('attach() takes an object of options, such as { replicas, secret, pool: { … } }')
    }
    const db = await whenStarted(engine.create(settings, options))

    try {
      // Like `tidemark()`, this must work while only replicas answer.
      const hasPrimary = db.status().some(({ role, usable }) => role === 'primary' && usable)
      const { pool } = hasPrimary ? db.background : (db.eventual as { readonly pool: unknown })
      const connection = await engine.checkOut(pool)
      await query(connection, hasPrimary ? '/* tidemark: primary */ SELECT 1' : 'SELECT 1')
        .then(() => onFirstConnection(connection))
        .finally(() => engine.release(connection, false))

      if (isOrmClosed()) throw new ConfigurationError('the ORM was closed before attach() had finished')
    } catch (error) {
      await db.close()
      throw error
    }
    return new Attachment(db, engine)
  }

  private constructor(db: AttachedDatabase, engine: OrmEngine) {
    this.db = db
    this.#engine = engine
  }

  get isDraining(): boolean {
    return this.#drained !== undefined
  }

  /** The counts of all servers together. */
  get counts(): { readonly used: number; readonly idle: number; readonly waiting: number } {
    const { nodes } = this.db.partsForAdapter().core
    const sum = (name: string) => nodes.reduce((total, node) => total + Reflect.get(node, name), 0)

    const waiting = Math.max(sum('waitingCount'), this.#acquiring)
    const used = Math.max(0, this.#lent.size + this.#acquiring - waiting)
    return { used, idle: sum('idleCount'), waiting }
  }

  /** Resolves to a new object each time. A stream of Knex releases twice, and must not release the connection's next user. */
  async acquire(): Promise<Connection> {
    if (this.isDraining) throw new Error('Unable to acquire a connection: the pool is closed')

    this.#acquiring++
    try {
      const connection = await this.#engine.checkOut(this.db.pool)
      const lent = this.#lentBefore.has(connection) ? new Proxy(connection, {}) : connection
      this.#lentBefore.add(connection)
      this.#lent.set(lent, connection)
      return lent
    } catch (error) {
      markConnectError(error)
      throw error
    } finally {
      this.#acquiring--
      this.#checkDrained()
    }
  }

  /** Returns false for a connection that was released before, or is from the ORM's own pool. */
  release(lent: Connection, discard: boolean): boolean {
    const connection = this.#lent.get(lent)
    if (connection === undefined) return false

    this.#lent.delete(lent)
    this.#engine.release(connection, discard)
    this.#checkDrained()
    return true
  }

  /** Returns `undefined` for a connection that is not from {@link acquire}. */
  cancel(lent: Connection): Promise<void> | undefined {
    const connection = this.#lent.get(lent)
    return connection && this.#engine.cancel(connection)
  }

  /** `undefined`: the error is the statement's own. */
  connectFailureOf(thrown: unknown): ConnectFailure | undefined {
    return connectFailureOf(thrown, this.#engine.isTimeout)
  }

  warn(message: string): void {
    this.db.partsForAdapter().core.warn(message)
  }

  /** Refuses new callers, and resolves when all connections are back. Both ORMs let open transactions end before they close. */
  drain(): Promise<void> {
    this.#drained ??= new Promise(resolve => {
      this.#onDrained = resolve
    })
    this.#checkDrained()
    return this.#drained
  }

  #checkDrained(): void {
    if (this.#lent.size + this.#acquiring === 0) this.#onDrained()
  }
}

/** Resolves to the rows of a statement, with either driver. */
export function query(connection: Connection, text: string): Promise<unknown> {
  return new Promise((resolve, reject) => {
    connection.query(text, (error: unknown, result: { rows?: unknown }) =>
      error ? reject(error) : resolve(result.rows ?? result),
    )
  })
}
