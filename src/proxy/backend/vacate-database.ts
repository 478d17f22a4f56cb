/**
 * Takes the proxy's own connections out of a database that somebody wants to drop, copy, rename or move.
 *
 * Such a statement locks the database, and then waits five seconds for all other sessions to leave. The proxy looks for
 * that lock once a second. So this also works for statements that come through another proxy, or through none. A new
 * connection waits for the lock, and so cannot get in the way again.
 *
 * The monitor must go on meanwhile, and after a drop: `CREATE DATABASE` needs a login through the proxy. So it moves to
 * the maintenance database until the URLs' one can be used again.
 */
import { describeError } from '../../core/support/describe-error.ts'
import { inDatabase } from '../../engines/postgres/driver/config/client-config.ts'
import type { Driver } from '../../engines/postgres/driver/driver.ts'
import { onOwnConnection } from '../../engines/postgres/driver/own/own-connection.ts'
import { literal } from '../../engines/postgres/server/grants/grants.ts'
import type { Catalogs } from './catalogs.ts'
import type { ProxyDatabase } from './connector.ts'
import type { ProxyNode } from './engine.ts'

const EVERY_MS = 900
const TIMEOUT_MS = 2_000
const IS = 'operator(pg_catalog.=)'

/** The databases that are locked, and `home` if it exists. 1262 is `pg_database`. */
const databasesQuery = (home: string) => `select * from (
  select datname::text as name, oid ${IS} any (array(select objid from pg_catalog.pg_lock_status()
    where classid ${IS} 1262::pg_catalog.oid and locktype ${IS} 'object' and mode ${IS} any ('{ShareLock,AccessExclusiveLock}'))) as locked
  from pg_catalog.pg_database offset 0) d where locked or name ${IS} ${literal(home)}`

export class DatabaseVacater {
  /** Where the proxy's own connections are while they stay out of the URLs' database. */
  refuge: string | undefined
  readonly #database: ProxyDatabase
  readonly #catalogs: Catalogs
  readonly #driver: Driver
  readonly #query: string
  #checkAt = 0
  #moving: Promise<void> | undefined
  #hasWarned = false

  constructor(database: ProxyDatabase, catalogs: Catalogs, driver: Driver) {
    this.#database = database
    this.#catalogs = catalogs
    this.#driver = driver
    this.#query = databasesQuery(catalogs.mainName)
    database.cluster.onChange(node => {
      if (node !== database.cluster.primary || !node.usable || database.clock.now() < this.#checkAt) return
      this.#checkAt = Number.POSITIVE_INFINITY
      void this.#checkLocks().then(() => {
        this.#checkAt = database.clock.now() + EVERY_MS
      })
    })
  }

  /** Moves the proxy's own connections out of the URLs' database, if its user may connect elsewhere. Never rejects. */
  leave(): Promise<void> {
    return this.#moveTo(this.#catalogs.mainName === 'postgres' ? 'template1' : 'postgres')
  }

  get #primary(): ProxyNode | undefined {
    return this.#database.nodes.find(({ node }) => node === this.#database.cluster.primary)
  }

  async #checkLocks(): Promise<void> {
    const rows = await this.#primary?.own
      .queryBehindMonitor<{ name: string; locked: boolean }>(this.#query)
      .catch(() => undefined)
    if (rows === undefined) return
    for (const { name, locked } of rows) if (locked) this.#catalogs.connections.close(name)
    const isFree = rows.some(({ name, locked }) => name === this.#catalogs.mainName && !locked)
    await (isFree ? this.#moveTo(undefined) : this.leave())
  }

  async #moveTo(refuge: string | undefined): Promise<void> {
    if (refuge === this.refuge) return
    this.#moving ??= this.#move(refuge).finally(() => {
      this.#moving = undefined
    })
    await this.#moving
  }

  async #move(refuge: string | undefined): Promise<void> {
    const { mainName } = this.#catalogs
    try {
      const config = inDatabase(refuge ?? mainName, this.#primary!.spec.clientConfig, this.#driver)
      await onOwnConnection(this.#driver, config, TIMEOUT_MS, this.#database.clock, async () => {})
      this.refuge = refuge
      this.#hasWarned = false
      for (const target of this.#database.nodes) target.reopen()
      this.#database.executor.context.monitor.nudge()
    } catch (error) {
      const effect = refuge === undefined ? `cannot return to the database ${mainName}` : `cannot leave the database ${mainName}`
      if (!this.#hasWarned) this.#database.warn(`the proxy's own connections ${effect}: ${describeError(error)}`, error)
      this.#hasWarned = true
    }
  }
}
