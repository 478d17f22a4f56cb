/** The option `failoverWaitMs` on real servers. `test/patroni` has PostgreSQL's switchover. */
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { tidemark as onMysql } from '../../src/engines/mysql/index.ts'
import { tidemark as onPostgres } from '../../src/engines/postgres/index.ts'
import { startProxy } from '../../src/proxy/in-process.ts'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { configOf, until } from '../support/database.ts'
import { describeEachFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { ORDERS, type OrdersDb, PATIENT_MS, PacedOrders } from '../support/paced-orders.ts'

const PATIENT = { failoverWaitMs: PATIENT_MS }

const hasWaiters = (db: Pick<OrdersDb, 'stats'>, count: number) =>
  until(() => (db.stats().failoverWaits?.waiting ?? 0) >= count, `${count} requests wait`)

describe('PostgreSQL', () => {
  let cluster: Cluster
  beforeAll(async () => {
    cluster = await startCluster({ replicas: 1 })
    await cluster.query('primary', ORDERS)
    await cluster.caughtUp()
  })
  afterAll(() => cluster?.close())

  test('a restart under load fails only requests in flight', async () => {
    await using db = await onPostgres(configOf(cluster, PATIENT))
    using orders = new PacedOrders(db)
    await orders.goesOn()

    await cluster.stop('primary')
    await hasWaiters(db, 20)
    await cluster.start('primary')

    await orders.goesOn()
    await orders.expectOnlyInFlightFailures(sql => cluster.query('primary', sql))
  })

  /** Resolves when two reads wait for a lock on the primary. One came by the ladder, and one by the way of writes. */
  async function blockedReads(db: OrdersDb) {
    const COUNT = 'SELECT count(*) FROM orders'
    await db.session().query(COUNT)
    const locker = new pg.Client(cluster.url('primary')).on('error', () => {})
    await locker.connect()
    await locker.query('BEGIN; LOCK orders')

    const ended = Promise.allSettled([db.session().query(COUNT), db.session().query(COUNT, [], { on: 'primary' })])
    const blocked = `FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query = '${COUNT}'`
    await until(async () => (await cluster.query('primary', `SELECT ${blocked}`)).length === 2, 'the reads are blocked')
    return { ended, locker, terminate: () => cluster.query('primary', `SELECT pg_terminate_backend(pid, 10000) ${blocked}`) }
  }

  const ON_PRIMARY = { ...PATIENT, useReplicas: false, waitForCatalog: true, pollTimeoutMs: 10_000 }

  test('reads that a crash has interrupted run again', async () => {
    await using db = await onPostgres(configOf(cluster, ON_PRIMARY))
    const { ended } = await blockedReads(db)

    await cluster.kill('primary')
    await cluster.start('primary')
    expect(await ended).toMatchObject([{ status: 'fulfilled' }, { status: 'fulfilled' }])
  })

  test('reads that an operator has ended do not run again', async () => {
    await using db = await onPostgres(configOf(cluster, ON_PRIMARY))
    const { ended, locker, terminate } = await blockedReads(db)

    await terminate()
    await locker.end()
    expect(await ended).toMatchObject([{ status: 'rejected' }, { status: 'rejected' }])
  })

  test('a waiting write never runs if its client is ended', async () => {
    await using db = await onPostgres(configOf(cluster, PATIENT))
    const [ended, kept] = [await db.background.pool.connect(), await db.background.pool.connect()]

    await cluster.stop('primary')
    await until(() => !db.status().some(({ role, usable }) => role === 'primary' && usable), 'the outage is known')
    const writes = Promise.allSettled([
      ended.query('INSERT INTO orders VALUES (-2)'),
      kept.query('INSERT INTO orders VALUES (-3)'),
    ])
    await hasWaiters(db, 2)

    await (ended as unknown as pg.Client).end()
    await cluster.start('primary')
    const results = await writes
    for (const client of [ended, kept]) client.release()

    expect(results).toMatchObject([{ status: 'rejected' }, { status: 'fulfilled' }])
    expect(await cluster.query('primary', 'SELECT id FROM orders WHERE id IN (-2, -3)')).toHaveLength(1)
  })

  test('a refused login does not wait', async () => {
    await cluster.query('primary', "CREATE ROLE app LOGIN SUPERUSER PASSWORD 'pw'")
    const url = Object.assign(new URL(cluster.url('primary')), { username: 'app', password: 'pw' }).href
    await using db = await onPostgres(configOf(cluster, { nodes: [url], failoverWaitMs: 2_000 }))
    await cluster.query('primary', 'ALTER ROLE app NOLOGIN')

    await expect(db.session().query('INSERT INTO orders VALUES (-1)')).rejects.toMatchObject({ code: '28000' })
    expect(db.stats().failoverWaits).toBeUndefined()
  })

  test("the proxy's clients wait, and are refused at once when the budget is spent", async () => {
    const servers = { primary: cluster.url('primary'), logger: { warn: () => {} } }
    await using patient = await startProxy({ ...servers, ...PATIENT, name: 'patient' })
    await using hasty = await startProxy({ ...servers, failoverWaitMs: 200, name: 'hasty' })
    await using usual = await startProxy({ ...servers, name: 'usual' })
    const logIn = async ({ url }: { url: string }) => {
      const client = new pg.Client(url)
      await client.connect()
      await client.end()
    }
    await cluster.stop('primary')

    const waiting = logIn(patient)
    await hasWaiters(patient.db, 1)
    await expect(logIn(usual)).rejects.toMatchObject({ code: '57P03' })
    expect(usual.db.stats().failoverWaits?.waitedMs).toBeGreaterThan(0)
    await expect(logIn(hasty)).rejects.toMatchObject({ code: '57P03' })
    expect(hasty.db.stats().failoverWaits?.byResult).toEqual({ refused: 1 })

    await cluster.start('primary')
    await waiting
  })
})

describeEachFlavor('switchover', flavor => {
  let cluster: Cluster
  beforeAll(async () => {
    cluster = await startMysqlCluster({ flavor, replicas: 1 })
    await cluster.query('primary', ORDERS)
    await cluster.query('primary', 'CREATE TABLE notes (id int)')
    await cluster.query('primary', 'CREATE USER shop')
    const monitoring = flavor === 'mariadb' ? 'SLAVE MONITOR, BINLOG MONITOR' : 'REPLICATION CLIENT'
    await cluster.query('primary', `GRANT SELECT, INSERT, ${monitoring} ON *.* TO shop`)
    await cluster.caughtUp()
  }, MYSQL_START_MS)
  afterAll(() => cluster?.close())

  /** `read_only` does not bind an administrator. */
  function open(options: object) {
    const urlOf = (name: string) => Object.assign(new URL(cluster.url(name)), { username: 'shop', password: '' }).href
    const nodes = cluster.nodes.map(name => ({ name, url: urlOf(name) }))
    return onMysql({ ...(configOf(cluster, { pollTimeoutMs: 10_000 }) as object), nodes, ...options })
  }
  const setReadOnly = (isOn: boolean) => cluster.query('primary', `SET GLOBAL read_only = ${Number(isOn)}`)

  test.each([
    { what: 'a placeholder for its table', id: 7, text: 'INSERT INTO ?? VALUES (7)', values: ['notes'] },
    { what: 'a text too long to parse', id: 8, text: `INSERT INTO notes VALUES (8${' '.repeat(300_000)})`, values: [] },
  ])('a refused write with $what waits, too', async ({ id, text, values }) => {
    await using db = await open({ ...PATIENT, pollIntervalMs: 1_000 })
    // Without a session, this fills the pool and causes no poll.
    await db.pool.promise().query('DO 1')
    await setReadOnly(true)

    const write = db.session().query(text, values)
    await Promise.race([write, hasWaiters(db, 1)]).finally(() => setReadOnly(false))
    await write

    expect(await cluster.query('primary', `SELECT id FROM notes WHERE id = ${id}`)).toHaveLength(1)
  })

  test('after a transaction was refused, the next one waits', async () => {
    await using db = await open({ ...PATIENT, pollTimeoutMs: 60_000 })
    const INSERT = 'INSERT INTO notes VALUES (6)'
    // The check of a new connection would wait for the frozen replica, too.
    await Promise.all([1, 2, 3].map(() => db.session().transaction(each => each.query(INSERT))))
    const refused = db.session().transaction(async each => {
      // The poll of a read-only primary asks the replicas, too. So this delays the confirmation.
      await cluster.freeze('replica-1')
      await setReadOnly(true)
      await each.query(INSERT)
    })
    await expect(refused).rejects.toMatchObject({ errno: 1290 })

    const next = db.session().transaction(each => each.query(INSERT))
    next.catch(() => {})
    // These round trips outlast a transaction that does not wait.
    for (let i = 0; i < 30; i++) await cluster.query('primary', 'SELECT 1')
    await cluster.thaw('replica-1')
    await Promise.race([next, hasWaiters(db, 1)]).finally(() => setReadOnly(false))
    await next
  })

  test('with default options, a read-only transaction that keeps its snapshot does not wait with the writes', async () => {
    await using db = await open({ ...PATIENT, guarantee: undefined })
    await setReadOnly(true)
    const write = db.session().query('INSERT INTO notes VALUES (9)')

    try {
      await Promise.race([write, hasWaiters(db, 1)])
      await db.session().transaction(each => each.query('SELECT id FROM notes'), { readOnly: true })
      expect(db.stats()).toMatchObject({ reads: { onPrimary: { isolation: 1 } }, failoverWaits: { waiting: 1 } })
    } finally {
      await setReadOnly(false)
    }
    await write
  })

  test('a list of statements that was refused halfway is not sent again', async () => {
    await using db = await open({ failoverWaitMs: 1_000, pool: { multipleStatements: true } })
    const gate = await db.session().pool.promise().getConnection()
    await gate.query("DO GET_LOCK('gate', 60)")
    const list = "INSERT INTO notes VALUES (3); DO GET_LOCK('gate', 60); INSERT INTO notes VALUES (4)"
    const ended = Promise.allSettled([db.session().query(list)])
    await expect.poll(() => cluster.query('primary', 'SELECT id FROM notes WHERE id = 3')).toHaveLength(1)

    await setReadOnly(true)
    gate.release()
    const [result] = await ended
    await setReadOnly(false)

    expect(result).toMatchObject({ reason: { errno: 1290 } })
    expect(db.stats().failoverWaits).toBeUndefined()
  })

  test("a primary that stays read-only gives the server's own error", async () => {
    await using db = await open({ failoverWaitMs: 300 })
    await setReadOnly(true)

    await expect(db.session().query('INSERT INTO notes VALUES (5)')).rejects.toMatchObject({ errno: 1290 })
    await db.session().transaction(each => each.query('SELECT id FROM notes'))
    await setReadOnly(false)
  })

  test('under load, only requests in flight fail', async () => {
    await using db = await open(PATIENT)
    using orders = new PacedOrders(db as unknown as OrdersDb)
    await orders.goesOn()

    await setReadOnly(true)
    await hasWaiters(db, 20)
    await cluster.caughtUp()
    await cluster.promote('replica-1')

    await orders.goesOn()
    await orders.expectOnlyInFlightFailures(sql => cluster.query('replica-1', sql))
  })
})
