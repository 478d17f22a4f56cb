import type * as mysql from 'mysql2'
import { createConnection } from 'mysql2/promise'
import pg from 'pg'
import { expect, onTestFinished, test } from 'vitest'
import { postgresAdmin } from '../../src/engines/postgres/admin/postgres-admin.ts'
import { tidemark } from '../../src/engines/postgres/index.ts'
import { portOf, SECRET, until, withPort } from '../support/database.ts'
import { startPgBouncer } from '../support/pgbouncer.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'
import { DRIVERS } from './table/drivers.ts'
import { type Cell, describeRule, type Exception, REPLICA, type Servers, Table, withoutReplicaReads } from './table/index.ts'
import { allowReplica } from './table/paths.ts'

/** Without TLS, mysql2 refuses the first login with a password. */
const loginOn = ({ engine }: Servers) => ({ username: 'app', password: engine === 'mysql' ? '' : 'app' })
const PATIENTLY = { timeout: 45_000, interval: 300 }

const COMMON = [
  'CREATE TABLE pair (id int)',
  'INSERT INTO pair VALUES (1), (2)',
  'CREATE TABLE many (id int)',
  'INSERT INTO many WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 900) SELECT i FROM n',
  'CREATE ROLE staff',
]

const SCHEMA = {
  postgres: [
    ...COMMON,
    "CREATE USER app PASSWORD 'app' IN ROLE pg_monitor, staff",
    "CREATE USER limited PASSWORD 'app' CONNECTION LIMIT 30 IN ROLE pg_monitor, staff",
    'GRANT ALL ON ALL TABLES IN SCHEMA public TO staff',
    `CREATE FUNCTION times_out_at(port int) RETURNS int STABLE LANGUAGE plpgsql
       AS $$ BEGIN IF port = inet_server_port() THEN RAISE query_canceled; END IF; RETURN 1; END $$`,
    'CREATE TABLE reports AS SELECT 1 AS id',
    `CREATE FUNCTION hangs_at(port int) RETURNS int STABLE LANGUAGE plpgsql
       AS $$ BEGIN IF port = inet_server_port() THEN PERFORM pg_sleep(600); END IF; RETURN 1; END $$`,

    // Another C library would need another system image, so only its version number is imitated.
    "CREATE TABLE replica_library AS SELECT '2.36' AS version",
    'GRANT SELECT ON replica_library TO PUBLIC',
    'ALTER FUNCTION pg_database_collation_actual_version RENAME TO real_collation_version',
    `CREATE FUNCTION pg_catalog.pg_database_collation_actual_version(oid) RETURNS text STABLE LANGUAGE sql
       AS $$ SELECT CASE WHEN pg_is_in_recovery() THEN version ELSE '2.36' END FROM public.replica_library $$`,
  ],
  mysql: [
    ...COMMON,
    'CREATE USER app',
    'CREATE USER limited WITH MAX_USER_CONNECTIONS 30',
    'GRANT SELECT, DELETE, SHOW VIEW, TRIGGER, REPLICATION CLIENT ON *.* TO app, limited',
    'GRANT staff TO app',
  ],
}

const TWO_ROWS = /more than (one|1) row/

const linesOf = (cell: Cell, pattern: RegExp) => cell.application.log.filter(line => pattern.test(line))

/** Repeats a read until it fails. On a busy machine the primary may serve a few reads for other reasons. */
async function expectError(read: () => Promise<unknown>, message: RegExp): Promise<void> {
  const outcome = () => read().then(() => 'no error', String)
  await expect.poll(outcome, PATIENTLY).toMatch(message)
}

const options = { schema: (engine: Servers['engine']) => SCHEMA[engine], pooler: { users: { app: 'app' } } }

describeRule("a replica's failure never reaches the application", options, servers => {
  const here = servers.here
  const WHERE = `SELECT port FROM ${here}`

  /** A read that fails wherever `condition` is true, because its subquery returns two rows. */
  const failsIf = (condition: string, from = here) => `SELECT port, (SELECT id FROM pair WHERE ${condition}) AS id FROM ${from}`

  test('the primary retries a failed read, unless it timed out, has delivered rows, or is for replicas only', async () => {
    await using table = await Table.open(servers, { except: withoutReplicaReads })
    const port = portOf(servers.cluster.url(REPLICA, { direct: true }))
    const onReplica = failsIf(`port = ${port}`)
    const afterManyRows = failsIf(`port = ${port} AND many.id = 900`, `${here}, many`)
    const LOGGED = /failed a read that then succeeded on the primary/

    await table.each(async (cell, together) => {
      await cell.untilOnReplica(`${failsIf('port = 0', `${here}, many`)} LIMIT 1`)

      // The application's own errors are not held against the replica.
      await expect(cell.read(failsIf('port > 0'))).rejects.toThrow(TWO_ROWS)
      await expect(cell.read(`${WHERE} WHERE`)).rejects.toThrow(/syntax/)
      await cell.untilOnReplica(WHERE)
      expect(linesOf(cell, /failed a read|could not be/)).toEqual([])
      await together(() => {})

      await expect
        .poll(async () => {
          expect(cell.nodeOf(await cell.read(onReplica).catch(() => []))).toBe('primary')
          return linesOf(cell, LOGGED)
        }, PATIENTLY)
        .toEqual([expect.stringMatching(TWO_ROWS)])
      for (let i = 0; i < 3; i++) expect(cell.nodeOf(await cell.read(onReplica))).toBe('primary')
      expect(linesOf(cell, LOGGED)).toHaveLength(1)

      await expectError(() => cell.read(timesOutAt(port, servers)), /query_canceled|execution time exceeded/)
      // The proxy's hint only declares a statement safe for replicas.
      if (cell.path !== 'proxy') await expectError(() => cell.read(`/* tidemark: replica */ ${onReplica}`), TWO_ROWS)
      if (cell.path !== 'cursor') return

      await expectError(() => cell.read(afterManyRows), TWO_ROWS)
      await expectError(() => streamInTransaction(cell, afterManyRows, servers), TWO_ROWS)
      expect(cell.nodeOf(await streamInTransaction(cell, onReplica, servers))).toBe('primary')
    })
  })

  test("an application's error does not wait for a primary that is known to be silent", async () => {
    const except: Exception = ({ mode, path }) => {
      if (path === 'proxy') return "each of its reads waits for the primary, which has the session's settings"
      return mode !== 'sessions' && 'its fence needs the primary'
    }
    await using table = await Table.open(servers, { except, options: { pollTimeoutMs: 8_000 } })
    const hasPrimary = ({ db }) => db.status().some(({ role, usable }) => role === 'primary' && usable)

    async function freezePrimary() {
      await servers.cluster.freeze('primary')
      await until(() => !table.applications.some(hasPrimary), 'all applications have noticed')
    }

    await table
      .each(async (cell, together) => {
        await cell.untilOnReplica(failsIf('port = 0'))
        await cell.request(async caller => {
          await caller.read(failsIf('port = 0'))
          await together(freezePrimary)

          await expect(caller.read(failsIf('port > 0'))).rejects.toThrow(TWO_ROWS)
          await together(() => servers.cluster.thaw('primary'))
        })
      })
      .finally(() => servers.cluster.thaw('primary'))
  })

  test('a read that has got an idle connection to a silent replica moves to the primary', async () => {
    await using table = await Table.open(servers, { except: withoutReplicaReads, options: { pollTimeoutMs: 8_000 } })

    // Cells share their application's pool, so each holds one of its connections until all have one.
    const holdConnection = async (cell: Cell, untilAllHold: () => Promise<unknown>) => {
      const client = await DRIVERS[servers.engine].checkOut(cell.application.db.pool)
      await allowReplica(client, DRIVERS[servers.engine], cell.mode)
      await client.query('START TRANSACTION READ ONLY')
      const isOnReplica = cell.nodeOf(await client.query(WHERE)) === REPLICA
      if (isOnReplica) await untilAllHold()
      await client.query('COMMIT').finally(client.release)
      return isOnReplica
    }

    await table
      .each(async (cell, together) => {
        await cell.untilOnReplica()
        const untilAllHold = () => together(() => {})
        if (cell.path === 'proxy') await untilAllHold()
        else await until(() => cell.request(() => holdConnection(cell, untilAllHold)), 'the replica runs the transaction')

        await together(() => servers.cluster.freeze(REPLICA))
        expect(cell.nodeOf(await cell.read(WHERE))).toBe('primary')
      })
      .finally(() => servers.cluster.thaw(REPLICA))
  })

  test('a restart fails no read and emits no error, and a replica with a new collation version serves nothing', async () => {
    await using table = await Table.open(servers, { except: withoutReplicaReads })
    const { cluster, engine } = servers
    const COLLATION = /index lookups may miss rows/

    const restartWith = (version: string) => async () => {
      if (engine === 'postgres') await cluster.query('primary', `UPDATE replica_library SET version = '${version}'`)
      await cluster.caughtUp()
      await cluster.restart(REPLICA)
    }

    await table.each(async (cell, together) => {
      const errors: unknown[] = []
      if (cell.path !== 'proxy') cell.application.db.pool.on('error', error => errors.push(error.message))
      await cell.untilOnReplica(WHERE)
      expect(linesOf(cell, COLLATION)).toEqual([])

      // MySQL's collations are part of the server, and have no versions.
      if (engine === 'postgres') {
        await together(restartWith('2.99'))
        const logged = async () => {
          expect(cell.nodeOf(await cell.read(WHERE))).toBe('primary')
          return linesOf(cell, COLLATION).join()
        }
        await until(async () => /2\.99.*2\.36/.test(await logged()), 'the difference is logged')
      }

      await together(restartWith('2.36'))
      await cell.untilOnReplica(WHERE)
      expect(errors).toEqual([])
    })
  })

  test('a hook may switch roles, and one that fails is logged once and retried with a backoff', async () => {
    const READS = 20
    // In transaction mode, a role would stay on a server connection that other clients share.
    const setRole = servers.kind === 'PgBouncer' ? 'SELECT 1' : 'SET ROLE staff'
    let writes = true
    let failures = 0

    async function hook(connection: unknown): Promise<void> {
      const client = servers.engine === 'mysql' ? (connection as mysql.Connection).promise() : connection
      const query = (sql: string) => (client as pg.Client).query(sql)
      await query(setRole)
      if (!writes) return
      await query('DELETE FROM notes WHERE id < 0').catch(error => {
        failures++
        throw error
      })
    }

    await using table = await Table.open(servers, { login: loginOn(servers), except: withoutHooks(servers), ...hooksOf(hook) })
    const LOGGED = /could not be set up/

    await table.each(async (cell, together) => {
      await expect.poll(() => cell.read(WHERE).then(() => linesOf(cell, LOGGED)), PATIENTLY).not.toEqual([])
      await together(() => (failures = 0))

      for (let i = 0; i < READS; i++) expect(cell.nodeOf(await cell.read(WHERE))).toBe('primary')
      expect(await together(() => failures)).toBeLessThan((table.cells.length * READS) / 2)
      expect(linesOf(cell, LOGGED)).toEqual([expect.stringMatching(/read-only/)])

      await together(() => (writes = false))
      await cell.untilOnReplica(WHERE)
    })
  })

  // A pooler queues its clients while its server is full.
  if (servers.kind === 'PgBouncer') return

  const pathsWithOwnLogins = servers.engine === 'mysql' ? ['pool.query'] : ['pool.query', 'proxy']
  test.each(pathsWithOwnLogins)('a full replica is logged and gets few logins from %s, but keeps serving', async path => {
    const [PAGES, READS] = [20, 6]
    const LOGGED = /has too many connections/
    const login = { ...loginOn(servers), username: 'limited' }

    const port = portOf(servers.url(REPLICA))
    const counter = await tcpProxy(port, () => port)
    onTestFinished(() => counter.close())
    const withLogin = (node: string) => Object.assign(new URL(servers.url(node)), login).href
    const nodes = [withLogin('primary'), withPort(withLogin(REPLICA), counter.port)]
    const except: Exception = cell => (cell.path !== path || cell.mode !== 'latest') && 'it logs in by the same code'
    await using table = await Table.open(servers, { options: { nodes }, except, isComplete: true })

    const cell = table.cells[0]!
    const page = () => Promise.all(Array.from({ length: READS }, async () => cell.nodeOf(await cell.read(WHERE))))

    await cell.request(async connected => {
      const isOnReplica = async () => cell.nodeOf(await connected.read(WHERE)) === REPLICA
      await until(isOnReplica, 'the replica serves')
      await using _others = await takeAllConnections(withLogin(REPLICA), servers)
      const loginsBefore = counter.connections
      const startedAt = performance.now()

      let served = 0
      for (let i = 0; i < PAGES; i++) {
        await page()
        if (await isOnReplica()) served++
      }

      // One page may log in after each pause. The first pauses are short, and a slow machine sees more of the long ones.
      const pauses = 8 + (performance.now() - startedAt) / 5_000
      expect(counter.connections).toBeGreaterThan(loginsBefore)
      expect(counter.connections - loginsBefore).toBeLessThan(pauses * READS)
      expect(served).toBeGreaterThan(PAGES / 2)
      expect(linesOf(cell, LOGGED)).toHaveLength(1)

      // The pool of node-postgres cannot queue below its own limit.
      if (servers.engine === 'mysql') await expectReportsToQueue(cell, `/* tidemark: replica */ ${WHERE}`)
    })

    await expect.poll(page, PATIENTLY).toEqual(Array(READS).fill(REPLICA))
  })

  if (servers.kind !== 'PostgreSQL') return

  test('after a conflict with recovery, the primary runs a read again unless it has the hint `replica`', async () => {
    const { cluster } = servers
    await cluster.query(REPLICA, "ALTER SYSTEM SET max_standby_streaming_delay = '100ms'")
    await cluster.query(REPLICA, 'SELECT pg_reload_conf()')
    await using table = await Table.open(servers, { except: withoutReplicaReads })
    const report = `SELECT port, hangs_at(${portOf(cluster.url(REPLICA, { direct: true }))}) FROM ${here}, reports`

    async function withConflicts<T>(read: Promise<T>): Promise<T> {
      let hasEnded = false
      void Promise.allSettled([read]).then(() => (hasEnded = true))
      await until(async () => {
        const hanging = await cluster.query(REPLICA, "SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
        if (hanging.length > 0) await cluster.query('primary', 'BEGIN; LOCK reports; COMMIT')
        return hasEnded
      }, 'the read has ended')
      return read
    }

    await table.each(async cell => {
      await expectError(() => withConflicts(cell.read(`/* tidemark: replica */ ${report}`)), /conflict with recovery/)
      expect(cell.nodeOf(await withConflicts(cell.read(report)))).toBe('primary')
    })
  })

  test('status reports the collation version', async () => {
    const { cluster } = servers
    async function findings(version: string): Promise<string[]> {
      await cluster.query('primary', `UPDATE replica_library SET version = '${version}'`)
      await cluster.caughtUp()
      const [group] = await postgresAdmin(cluster.urls, {
        secret: SECRET,
        connectTimeoutMs: 30_000,
        pollTimeoutMs: 20_000,
      }).examine()
      const db = await group!.open()
      const problems = group!.servers.flatMap((server, at) => server.problems(db.status()[at]!, true))
      await db.close()
      return problems.map(({ found }) => found).filter(found => /collation/.test(found))
    }

    expect(await findings('2.99')).toEqual([expect.stringMatching(/2\.99.*2\.36/)])
    expect(await findings('2.36')).toEqual([])
  })

  test("the primary's idle connection emits an error only without failoverWaitMs", async () => {
    async function errorsWith(failoverWaitMs: number): Promise<unknown[]> {
      const pool = { application_name: 'idle', idleTimeoutMillis: 60_000 }
      await using db = await tidemark({
        guarantee: 'read-your-writes',
        nodes: servers.cluster.urls,
        secret: SECRET,
        pollTimeoutMs: 20_000,
        pool,
        failoverWaitMs,
      })
      const errors: unknown[] = []
      db.pool.on('error', error => errors.push(error))
      const { rows } = await db.background.pool.query('SELECT pg_backend_pid() AS pid')
      await until(() => db.pool.idleCount === db.pool.totalCount, 'the connection is idle')

      await servers.cluster.query('primary', `SELECT pg_terminate_backend(${rows[0].pid})`)
      await until(() => db.pool.totalCount === 0, 'the connection is closed')
      return errors
    }

    expect(await errorsWith(0)).not.toEqual([])
    expect(await errorsWith(5_000)).toEqual([])
  })

  test("a hook's role stays in effect behind PgBouncer in session mode", async () => {
    const { cluster } = servers
    const settings = { pool_mode: 'session', default_pool_size: 20 }
    const poolers = await Promise.all(cluster.urls.map(url => startPgBouncer(url, { settings, users: { app: 'app' } })))
    const nodes = poolers.map(({ url }) => Object.assign(new URL(url), loginOn(servers)).href)
    const pool = { onConnect: (client: pg.ClientBase) => client.query('SET ROLE staff') }

    try {
      await using db = await tidemark({
        guarantee: 'read-your-writes',
        nodes,
        secret: SECRET,
        pollTimeoutMs: 20_000,
        pool,
        logger: { warn() {} },
      })
      const session = db.session()
      await session.query('INSERT INTO pair SELECT 3 WHERE false')
      const read = async () => (await session.query('SELECT current_user AS role, pg_is_in_recovery() AS replica')).rows
      await expect.poll(read, PATIENTLY).toEqual([{ role: 'staff', replica: true }])
    } finally {
      await Promise.all(poolers.map(pooler => pooler.close()))
    }
  })
})

/** Sends more reports at once than the full replica has connections. A busy machine may cause other reasons for the primary. */
async function expectReportsToQueue({ application }: Cell, report: string): Promise<void> {
  const outcomes = []
  for (let round = 0; round < 5; round++) {
    const sessions = Array.from({ length: 6 }, () => application.db.session())
    await Promise.all(sessions.map(session => session.query(report)))
    outcomes.push(...sessions.map(session => session.lastOutcome))
  }

  expect(outcomes.map(outcome => outcome?.reason)).not.toContain('replica-failed')
  expect(outcomes.map(outcome => outcome?.rung)).not.toEqual(outcomes.map(() => 'primary'))
}

async function takeAllConnections(url: string, { engine }: Servers): Promise<AsyncDisposable> {
  async function connect() {
    if (engine === 'mysql') return createConnection(url)
    const client = new pg.Client(url)
    await client.connect()
    return client
  }

  const taken: { end(): Promise<void> }[] = []
  try {
    for (;;) taken.push(await connect())
  } catch (error) {
    expect(String(error)).toMatch(/too many connections|max_user_connections/)
  }
  return { [Symbol.asyncDispose]: async () => void (await Promise.all(taken.map(each => each.end()))) }
}

function timesOutAt(port: number, { engine, here }: Servers): string {
  if (engine === 'postgres') return `SELECT port, times_out_at(${port}) FROM ${here}`
  const endless = `SELECT count(*) FROM many a, many b, many c, many d WHERE a.id + b.id + c.id + d.id > port`
  return `SELECT /*+ MAX_EXECUTION_TIME(50) */ port, IF(port = ${port}, (${endless}), 0) FROM here`
}

function streamInTransaction(cell: Cell, sql: string, { engine }: Servers) {
  return cell.request(async () => {
    const client = await DRIVERS[engine].checkOut(cell.application.db.pool)
    try {
      await allowReplica(client, DRIVERS[engine], cell.mode)
      await client.query('START TRANSACTION READ ONLY')
      return await client.stream(sql)
    } finally {
      await client.query('ROLLBACK').finally(client.release)
    }
  })
}

function withoutHooks({ engine }: Servers): Exception {
  return cell => {
    if (cell.path === 'proxy') return "a client's connection hook is an ordinary statement to the proxy"
    const hasOwnHook = cell.path === 'Knex' || cell.path === 'Sequelize'
    return engine === 'mysql' && !hasOwnHook ? "mysql2's `connection` event cannot fail a connection" : withoutReplicaReads(cell)
  }
}

/** Installs `hook` in the way that each application offers. */
function hooksOf(hook: (connection: unknown) => Promise<void>) {
  const afterCreate = (connection: unknown, done: (error?: unknown) => void) => void hook(connection).then(() => done(), done)
  const ofOrms: Record<string, object> = { Knex: { pool: { afterCreate } }, Sequelize: { hooks: { afterConnect: hook } } }
  return {
    options: (application: string) => (/library|TypeORM/.test(application) ? { pool: { onConnect: hook } } : {}),
    ormOptions: (application: string) => ofOrms[application] ?? {},
  }
}
