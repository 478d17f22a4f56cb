/**
 * The two pools of a reader with `replication`. They use the writer's connections to the primary, but must act as if they had their own.
 *
 * **Size.** The pool for the primary is a share of its own, or the writer's transactions could wait for it for good (`pool-shares.ts`).
 *
 * **Read-only.** An application may make such an instance read-only, by an option or by a hook. Neither applies to the writer's
 * connections, so each of those is made read-only while the reader has it. The server then refuses a function that writes, too.
 *
 * Only running a hook shows what it does, and it may act differently on a replica. So the reader's first connection to the primary
 * gets the reader's hooks, and is closed after that use. A new hook repeats this. Concurrent checkouts do not share the attempt,
 * because a hook may itself wait for a query of the reader.
 */
import type { EventEmitter } from 'node:events'
import type { Lease } from '../../core/execution/engine.js'
import type { SeparateShare } from '../../core/fairness/pool-shares.js'
import { awaitListeners } from '../../engines/sql/connections/statement-watch.js'
import type { PoolKind } from '../../engines/sql/dialect.js'
import type { PoolSide } from '../../engines/sql/options/query-options.js'
import type { Member } from './member.js'
import type { AttachedDatabase } from './options.js'
import type { Connection, OrmEngine } from './orm-engine.js'
import { hooksOf, setUpWith } from './readers.js'

/** The default of both drivers. */
const DEFAULT_POOL_SIZE = 10

export class ReaderPools {
  readonly kinds: Readonly<Record<PoolSide, PoolKind>>
  /** For an ORM that uses the driver's pool: the event with which the application sets up connections to the primary. */
  listeners: { pool(): EventEmitter | undefined; readonly event: string } | undefined
  readonly #engine: OrmEngine
  readonly #member: Member
  readonly #db: AttachedDatabase
  readonly #pools: Partial<Record<PoolSide, unknown>> = {}
  #tried: { readonly hooks: readonly unknown[]; readonly isReadOnly: boolean } | undefined
  #refusesWrites = false

  constructor(engine: OrmEngine, member: Member, db: AttachedDatabase) {
    this.#engine = engine
    this.#member = member
    this.#db = db
    this.kinds = {
      primary: { side: 'primary', share: this.#shareOf('primary') },
      replica: { side: 'replica', share: this.#shareOf('replica') },
    }
  }

  poolOf(side: PoolSide): unknown {
    this.#pools[side] ??= this.#db.partsForAdapter().createPool(this.kinds[side])
    return this.#pools[side]
  }

  #shareOf(side: PoolSide): SeparateShare {
    const pools = this
    return {
      get max() {
        return side === 'primary' ? pools.#size : undefined
      },
      get refusesWrites() {
        return pools.#refusesWrites && pools.#isReadOnly !== false
      },
      get mustPrepare() {
        return pools.#isReadOnly !== false
      },
      prepare: (lease: Lease) => this.#prepare(lease),
    }
  }

  /** To mysql2, a limit of 0 means none. */
  get #size(): number {
    const { limits, primary } = this.#member.settings
    const size = limits?.max ?? (primary.max || (primary.connectionLimit ?? DEFAULT_POOL_SIZE))
    return Number(size) || Number.POSITIVE_INFINITY
  }

  get #hooks(): unknown[] {
    const { listeners } = this
    return [...hooksOf([this.#member]), ...(listeners?.pool()?.listeners(listeners.event) ?? [])]
  }

  /** `undefined`: the present hooks have not been tried. */
  get #isReadOnly(): boolean | undefined {
    if (this.#engine.readOnly.isSetIn(this.#member.settings.primary)) return true

    const hooks = this.#hooks
    if (hooks.length === 0) return false

    const tried = this.#tried
    const isSame = tried?.hooks.length === hooks.length && hooks.every((hook, index) => hook === tried.hooks[index])
    return isSame ? tried.isReadOnly : undefined
  }

  async #prepare(lease: Lease): Promise<void> {
    const isReadOnly = this.#isReadOnly ?? (await this.#tryHooks(lease))
    this.#refusesWrites = isReadOnly && !(await this.#engine.readOnly.impose(lease))
  }

  /**
   * A hook may fail only because the writer has the same one, as with PREPARE. So it gets a second attempt, on a reset connection.
   *
   * A plain pool could not write after a failed hook either. The failure itself is not passed on, because the connection may be for
   * a read that a replica would have served.
   */
  async #tryHooks(lease: Lease): Promise<boolean> {
    const hooks = this.#hooks
    const { readOnly } = this.#engine
    const attempt = () => readOnly.isSetBy(connection => this.#setUp(connection), lease)

    const isReadOnly = await attempt()
      .catch(() => readOnly.withoutSetUp(lease, attempt))
      .catch(() => undefined)
    if (isReadOnly !== undefined) this.#tried = { hooks, isReadOnly }
    return isReadOnly ?? true
  }

  #setUp(connection: Connection): Promise<void> {
    const { listeners } = this
    return awaitListeners(connection, async () => {
      await setUpWith(this.#member.settings, connection)
      listeners?.pool()?.emit(listeners.event, connection)
    })
  }
}
