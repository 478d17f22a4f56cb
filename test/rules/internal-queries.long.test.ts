import { setTimeout as sleep } from 'node:timers/promises'
import { createConnection } from 'mysql2/promise'
import pg from 'pg'
import { expect, test } from 'vitest'
import { mysqlTokenStore } from '../../src/engines/mysql/index.ts'
import { postgresTokenStore, tidemark } from '../../src/engines/postgres/index.ts'
import { grantsFor } from '../../src/engines/postgres/server/grants/grants.ts'
import { SECRET, until } from '../support/database.ts'
import { DRIVERS } from './table/drivers.ts'
import {
  type Cell,
  describeRule,
  type Exception,
  newId,
  REPLICA,
  type Servers,
  Table,
  withoutReplicaReads,
} from './table/index.ts'

const POOL_SIZE = 6
/** Longer than a process trusts its last read of the token store's mark. */
const LEASE_OVER_MS = 3_000

const COMMON = ['CREATE TABLE stock (items int)', 'INSERT INTO stock VALUES (1)', 'CREATE TABLE unseen (id int)']

const SCHEMA = {
  postgres: [
    ...COMMON,
    "CREATE USER app PASSWORD 'app'",
    "CREATE USER watcher PASSWORD 'watcher'",
    "CREATE USER stranger PASSWORD 'stranger' IN ROLE pg_monitor",
    grantsFor(['app', 'watcher']),
    'GRANT CREATE ON SCHEMA public TO app',
    'GRANT ALL ON ALL TABLES IN SCHEMA public TO app',
    'ALTER DEFAULT PRIVILEGES FOR ROLE app GRANT ALL ON TABLES TO watcher',
  ],
  mysql: [
    ...COMMON,
    'CREATE USER app, watcher',
    'GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, SHOW VIEW, TRIGGER, REPLICATION CLIENT ON *.* TO app',
    'GRANT SELECT, REPLICATION CLIENT ON *.* TO watcher',
  ],
}

const except: Exception = cell =>
  cell.path === 'proxy' ? 'the proxy has no pool and no token store, and refuses a pooler behind it' : withoutReplicaReads(cell)

const pooler = { settings: { default_pool_size: POOL_SIZE }, users: { app: 'app', watcher: 'watcher', stranger: 'stranger' } }

describeRule("internal queries never queue behind the application's", { schema: engine => SCHEMA[engine], pooler }, servers => {
  test('while blocked writes hold every connection to the primary, known users read from the replica', async () => {
    const { cluster, engine } = servers
    const where = `SELECT port FROM ${servers.here}`
    const store = engine === 'mysql' ? mysqlTokenStore() : postgresTokenStore()
    // Without TLS, mysql2 refuses the first login with a password.
    const passwordOf = (user: string) => (engine === 'mysql' ? '' : user)
    const monitor = { user: 'watcher', password: passwordOf('watcher') }
    const pool = engine === 'mysql' ? { connectionLimit: POOL_SIZE } : { max: POOL_SIZE }

    await using table = await Table.open(servers, {
      login: { username: 'app', password: passwordOf('app') },
      except,
      options: { monitor, store, storeTimeoutMs: 10_000, pool },
      middleware: { user: request => String(request.headers['x-user']) },
    })
    await using jam = new Jam(table, servers)

    await table.each(async (cell, together) => {
      const asUser = { headers: { 'x-user': `${cell.path} ${cell.mode}` } }
      await cell.write(`INSERT INTO notes VALUES (${newId()})`, asUser)
      await together(() => cluster.caughtUp())
      await cell.untilOnReplica(where, asUser)

      // A new name needs a lookup in the catalog, and `latest` a position query.
      await together(() => jam.begin())
      await jam.untilOnReplica(cell, `${where} WHERE NOT EXISTS (SELECT id FROM unseen)`, asUser)

      // Only the token store and its mark can show that a replica that lags has a user's writes.
      await together(async () => {
        await cluster.pause(REPLICA)
        await cluster.query('primary', `INSERT INTO notes VALUES (${newId()})`)
        await sleep(LEASE_OVER_MS)
      })
      if (cell.mode === 'sessions') await jam.untilOnReplica(cell, where, asUser)
    })
  })

  if (servers.kind !== 'PgBouncer') return

  const open = (user: string, table: string, log: string[]) =>
    tidemark({
      guarantee: 'read-your-writes',
      nodes: servers.cluster.nodes.map(
        node => Object.assign(new URL(servers.url(node)), { username: 'app', password: 'app' }).href,
      ),
      monitor: { user, password: user },
      store: postgresTokenStore({ table }),
      secret: SECRET,
      pollTimeoutMs: 20_000,
      storeTimeoutMs: 20_000,
      logger: { warn: line => log.push(line) },
    })

  test.each([
    ['lacks the privileges', 'stranger', 'plain', /was refused \(permission denied.*Grant it/],
    ['would find another table', 'watcher', 'shadowed', /another search_path/],
  ])("the application's user stores positions if the monitor's %s", async (_, user, table, reason) => {
    const { cluster } = servers
    if (table === 'shadowed') await cluster.query('primary', 'CREATE SCHEMA AUTHORIZATION watcher')
    const log: string[] = []
    await using db = await open(user, table, log)

    for (const each of ['ann', 'bob']) await db.session(undefined, { user: each }).query(`INSERT INTO notes VALUES (${newId()})`)

    expect(await cluster.query('primary', `SELECT count(*)::int AS n FROM public.${table}`)).toEqual([{ n: 2 }])
    expect(log.filter(line => line.includes(table))).toEqual([expect.stringMatching(reason)])
  })
})

/** Writes that wait for a lock, enough of them to fill each application's pool on the primary, and the pooler's. */
class Jam {
  readonly #table: Table
  readonly #servers: Servers
  readonly #pending: Promise<unknown>[] = []
  #locker: { query(sql: string): Promise<unknown>; end(): Promise<void> } | undefined

  constructor(table: Table, servers: Servers) {
    this.#table = table
    this.#servers = servers
  }

  async begin(): Promise<void> {
    const { cluster, engine, kind } = this.#servers
    const { applications } = this.#table
    const locker = engine === 'mysql' ? await createConnection(cluster.url('primary')) : new pg.Client(cluster.url('primary'))
    if (locker instanceof pg.Client) await locker.connect()
    this.#locker = locker
    await this.#locker.query('BEGIN')
    await this.#locker.query('UPDATE stock SET items = 2')

    for (const { db } of applications) {
      const write = () => DRIVERS[engine].query(db.background.pool, 'UPDATE stock SET items = 3').catch(() => {})
      this.#pending.push(...Array.from({ length: POOL_SIZE }, write))
    }

    const blocked =
      engine === 'mysql'
        ? "SELECT id FROM information_schema.processlist WHERE info LIKE 'UPDATE stock%'"
        : 'SELECT pid FROM pg_locks WHERE NOT granted'
    const expected = kind === 'PgBouncer' ? POOL_SIZE : POOL_SIZE * applications.length
    await until(async () => (await cluster.query('primary', blocked)).length >= expected, 'the writes are blocked')
  }

  /** A read that goes to the primary hangs, so each attempt starts without waiting for the last. */
  async untilOnReplica(cell: Cell, sql: string, options: Parameters<Cell['read']>[1]): Promise<void> {
    let node: string | undefined
    const attempt = () => {
      const reading = cell.read(sql, options).then(rows => (node ??= cell.nodeOf(rows)))
      this.#pending.push(reading.catch(() => {}))
      return node
    }
    await expect.poll(attempt, { interval: 1_000 }).toBe(REPLICA)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#servers.cluster.resume(REPLICA)
    await this.#locker?.end()
    await Promise.all(this.#pending)
  }
}
