/**
 * Imitates a hosted provider on real servers: a primary and a standby behind a writer name and a reader name, with users who
 * are no superusers.
 */
import { createConnection } from 'mysql2/promise'
import { grantsFor } from '../../src/engines/postgres/server/grants/grants.ts'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import type { Engine } from '../rules/table/servers.ts'
import { portOf, withPort } from '../support/database.ts'
import { CHEAP_LOGINS, type PgBouncer, startPgBouncer } from '../support/pgbouncer.ts'
import { Names } from './names.ts'

export type Name = 'writer' | 'reader'
export type Urls = Readonly<Record<Name, string>>

/** The provider runs a PgBouncer on each server, behind the names. The application's own PgBouncer connects to a name. */
export type Route = 'directly' | 'through the provider’s PgBouncer' | 'through its own PgBouncer'

const PASSWORD = 'secret'
export const MONITOR = { user: 'app_monitor', password: PASSWORD }

const NOTES = 'CREATE TABLE notes (author int, id int, PRIMARY KEY (author, id))'

const SETUP: Readonly<Record<Engine, readonly string[]>> = {
  postgres: [
    // A rejoin copies every database.
    ...['template0', 'template1'].flatMap(name => [`ALTER DATABASE ${name} IS_TEMPLATE false`, `DROP DATABASE ${name}`]),
    // A failover causes hundreds of logins, whose password hashing would take most of the test's CPU.
    `SET scram_iterations = 1;
     CREATE ROLE app LOGIN PASSWORD '${PASSWORD}';
     CREATE ROLE ${MONITOR.user} LOGIN PASSWORD '${PASSWORD}'`,
    'CREATE ROLE admin CREATEROLE; GRANT pg_monitor TO admin WITH ADMIN OPTION; ALTER DATABASE postgres OWNER TO admin',
    `SET ROLE admin; ${NOTES}; GRANT SELECT, INSERT ON notes TO app; ${grantsFor(['app', MONITOR.user])}`,
  ],
  mysql: [
    NOTES,
    'CREATE TABLE label (server int)',
    'INSERT INTO label VALUES (0)',
    `CREATE USER app IDENTIFIED BY '${PASSWORD}'`,
    'GRANT SELECT, INSERT, TRIGGER ON app.* TO app',
    'GRANT REPLICATION CLIENT ON *.* TO app',
  ],
}

export class Provider {
  readonly engine: Engine
  readonly cluster: Cluster
  readonly #leadsTo: Record<Name, string> = { writer: 'primary', reader: 'replica-1' }
  readonly #urls = new Map<Route, Urls>()
  readonly #ownPoolers = new Map<Name, PgBouncer>()
  readonly #poolers: PgBouncer[] = []
  readonly #names = new Names()

  static async start(engine: Engine): Promise<Provider> {
    const start = engine === 'mysql' ? startMysqlCluster : startCluster
    const provider = new Provider(engine, await start({ replicas: 1, settings: { max_connections: '300' } }))

    try {
      await provider.#setUp()
      return provider
    } catch (error) {
      await provider.close()
      throw error
    }
  }

  private constructor(engine: Engine, cluster: Cluster) {
    this.engine = engine
    this.cluster = cluster
  }

  urls(route: Route): Urls {
    return this.#urls.get(route)!
  }

  /** A read of an author's notes. Its `server` equals {@link primaryPort} only if the primary has answered. */
  pageSql(author: number): string {
    return this.engine === 'mysql'
      ? `SELECT server, id FROM label LEFT JOIN notes ON author = ${author}`
      : `SELECT inet_server_port() AS server, id FROM (SELECT) AS one LEFT JOIN notes ON author = ${author}`
  }

  get primaryPort(): number {
    return portOf(this.cluster.url(this.cluster.primary))
  }

  async move(name: Name, node: string): Promise<void> {
    this.#leadsTo[name] = node
    // PgBouncer does this by itself when a host name resolves to a new address.
    await this.#ownPoolers.get(name)?.command('RECONNECT')
  }

  /** Rebuilds a former primary as a standby. */
  async rejoin(node: string): Promise<void> {
    await this.cluster.rejoin(node)
    if (this.engine === 'mysql') await this.#labelPrimary()
  }

  async close(): Promise<void> {
    await Promise.all([this.#names, ...this.#poolers].map(each => each.close()))
    await this.cluster.close()
  }

  async #setUp(): Promise<void> {
    for (const statement of SETUP[this.engine]) await this.cluster.query('primary', statement)
    await this.cluster.caughtUp()

    this.#urls.set('directly', await this.#openNames(node => this.#urlOf(node)))
    if (this.engine === 'mysql') await this.#labelPrimary()
    else await this.#startPoolers()
  }

  async #startPoolers(): Promise<void> {
    const onServers = new Map<string, PgBouncer>()
    for (const node of this.cluster.nodes) onServers.set(node, await this.#startPooler(this.#urlOf(node)))
    this.#urls.set('through the provider’s PgBouncer', await this.#openNames(node => onServers.get(node)!.url))

    const writer = await this.#startPooler(this.urls('directly').writer)
    const reader = await this.#startPooler(this.urls('directly').reader)
    this.#ownPoolers.set('writer', writer).set('reader', reader)
    this.#urls.set('through its own PgBouncer', { writer: writer.url, reader: reader.url })
  }

  async #startPooler(url: string): Promise<PgBouncer> {
    const pooler = await startPgBouncer(url, { users: { [MONITOR.user]: PASSWORD }, settings: CHEAP_LOGINS })
    this.#poolers.push(pooler)
    return pooler
  }

  async #openNames(urlOf: (node: string) => string): Promise<Urls> {
    const open = async (name: Name) => {
      const port = await this.#names.add(() => portOf(urlOf(this.#leadsTo[name])))
      return withPort(urlOf('primary'), port)
    }
    return { writer: await open('writer'), reader: await open('reader') }
  }

  #urlOf(node: string): string {
    const search = this.engine === 'mysql' ? 'allowPublicKeyRetrieval=true' : ''
    return Object.assign(new URL(this.cluster.url(node)), { username: 'app', password: PASSWORD, search }).href
  }

  /** A read of `@@port` would always run on the primary, so the primary gets its port as a row that is not replicated. */
  async #labelPrimary(): Promise<void> {
    const admin = await createConnection(this.cluster.url(this.cluster.primary))
    await admin.query('SET sql_log_bin = 0')
    await admin.query('UPDATE label SET server = @@port')
    await admin.end()
  }
}
