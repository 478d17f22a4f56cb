/** One engine's cluster, which all rows share. It has a replica that keeps up, and one that is paused while rows run. */
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { portOf } from '../../test/support/database.ts'
import { CHEAP_LOGINS, type PgBouncer, startPgBouncer } from '../../test/support/pgbouncer.ts'
import { type DriverPool, plainPool } from './drivers.ts'
import type { Engine } from './stack.ts'

export const CURRENT_REPLICA = 'replica-1'
export const PAUSED_REPLICA = 'replica-2'

/** How long a slow read takes. Its queue must advance several times within Tidemark's limit for connecting. */
const SLOW_READ_SECONDS = 0.5
const MAX_CONNECTIONS = 600

const TABLES = [
  'CREATE TABLE carts (id int PRIMARY KEY)',
  'CREATE TABLE products (id int PRIMARY KEY, sold int NOT NULL DEFAULT 0, views int NOT NULL DEFAULT 0)',
]

/** No limit of a server may end a wait that a row causes on purpose. */
const SETTINGS = {
  postgres: { authentication_timeout: '600', max_standby_streaming_delay: '-1' },
  mysql: { connect_timeout: '600', innodb_lock_wait_timeout: '600' },
}

interface ServersOptions {
  readonly hasPooler: boolean
  readonly maxConnections?: number
}

export class Servers {
  readonly engine: Engine
  readonly cluster: Cluster
  /** Reaches the primary directly, to prepare and inspect it. */
  readonly admin: DriverPool
  readonly #poolers = new Map<string, PgBouncer>()
  #lastId = 0

  static async start(engine: Engine, { hasPooler, maxConnections = MAX_CONNECTIONS }: ServersOptions): Promise<Servers> {
    const start = engine === 'mysql' ? startMysqlCluster : startCluster
    const settings = { ...SETTINGS[engine], max_connections: String(maxConnections) }
    const servers = new Servers(engine, await start({ replicas: 2, settings }))

    try {
      await servers.#createSchema()
      if (hasPooler) await servers.#startPoolers()
      return servers
    } catch (error) {
      await servers.close()
      throw error
    }
  }

  private constructor(engine: Engine, cluster: Cluster) {
    this.engine = engine
    this.cluster = cluster
    this.admin = plainPool(engine, cluster.url('primary'), 40)
  }

  /** The address that an application uses. It leads through the node's PgBouncer, if there is one. */
  url(node: string): string {
    return this.#poolers.get(node)?.url ?? this.cluster.url(node)
  }

  /** An id that no other row uses. */
  newId(): number {
    return ++this.#lastId
  }

  /**
   * A read that is slow if it starts before `epochMs`, and quick afterwards. So a queue of such reads advances until then,
   * however long it is and however fast the machine. Its column `on_primary` is 1 or 0.
   *
   * It calls only built-in functions. A read that calls the application's uses a replica only within a second of a catalog
   * check, which a busy machine may miss.
   */
  slowReadUntil(epochMs: number): string {
    const seconds = Math.ceil(epochMs / 1_000)
    if (this.engine === 'mysql') {
      const pause = `SLEEP(IF(UNIX_TIMESTAMP() < ${seconds}, ${SLOW_READ_SECONDS}, 0))`
      return `SELECT ${pause} AS pause, (SELECT count(*) FROM only_on_primary) AS on_primary`
    }
    const primaryPort = portOf(this.cluster.url('primary'))
    const pause = `pg_sleep(CASE WHEN date_part('epoch', clock_timestamp()) < ${seconds} THEN ${SLOW_READ_SECONDS} ELSE 0 END)`
    return `SELECT ${pause}, (inet_server_port() = ${primaryPort})::int AS on_primary`
  }

  /** How many connections of the primary are running `sql`. */
  async countRunning(sql: string): Promise<number> {
    const running =
      this.engine === 'mysql'
        ? `information_schema.processlist WHERE id <> connection_id() AND info LIKE '%${sql}%'`
        : `pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE '%${sql}%'`
    const [row] = await this.admin.query(`SELECT count(*) AS n FROM ${running}`)
    return Number(row!.n)
  }

  async close(): Promise<void> {
    await this.admin.end()
    for (const pooler of this.#poolers.values()) await pooler.close()
    await this.cluster.close()
  }

  async #createSchema(): Promise<void> {
    for (const table of TABLES) await this.admin.query(table)

    if (this.engine === 'mysql') {
      // A read of `@@port` would run on the primary, so the primary gets a row that is not replicated.
      await this.admin.query('CREATE TABLE only_on_primary (id int)')
      const unlogged = plainPool('mysql', this.cluster.url('primary'), 1)
      await unlogged.query('SET sql_log_bin = 0')
      await unlogged.query('INSERT INTO only_on_primary VALUES (1)').finally(unlogged.end)
    }
    await this.cluster.caughtUp()
  }

  async #startPoolers(): Promise<void> {
    // All rows log in as one user, and must not wait for each other's connections.
    const settings = {
      ...CHEAP_LOGINS,
      default_pool_size: MAX_CONNECTIONS - 100,
      client_login_timeout: 0,
      server_connect_timeout: 600,
    }
    for (const node of this.cluster.nodes) this.#poolers.set(node, await startPgBouncer(this.cluster.url(node), { settings }))
  }
}
