/** Full pools and a slow replica, on real servers. `src/core/walk/overload.test.ts` has the times and the shares. */
import { setImmediate as tick } from 'node:timers/promises'
import pg from 'pg'
import { startProxy } from 'tidemark/proxy'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { systemClock } from '../../../src/core/time/clock.ts'
import type { Tidemark, TransactionOptions } from '../../../src/engines/postgres/index.ts'
import { primary } from '../../../src/index.ts'
import { openProxy } from '../../../src/proxy/open-proxy.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openDatabase, portOf, warm } from '../../support/database.ts'

const READ = 'SELECT body FROM pages'
const PATIENT = { pollTimeoutMs: 60_000, connectTimeoutMs: 60_000 }

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, links: true })
  await cluster.query('primary', "CREATE TABLE pages AS SELECT repeat('x', 20000) AS body")
  await cluster.query('primary', 'CREATE TABLE notes AS SELECT 1 AS id')
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

/** Keeps a transaction open after `sql`. Resolves to the function that ends it. */
function hold(db: Tidemark, sql: string, options?: TransactionOptions): Promise<() => Promise<unknown>> {
  return new Promise((resolve, reject) => {
    const wait = () => new Promise<void>(end => resolve(() => Promise.all([end(), ended])))
    const ended: Promise<unknown> = db.session().transaction(each => each.query(sql).then(wait), options)
    ended.catch(reject)
  })
}

async function withFullReplica() {
  const db = await warm(await openDatabase(cluster, { ...PATIENT, pool: { max: 2 } }), READ)
  onTestFinished(() => db.close())
  const ends = await Promise.all([1, 2].map(() => hold(db, READ, { readOnly: true })))
  return { db, release: () => Promise.all(ends.map(end => end())) }
}

test('a read leaves the queue of a full replica, unless a hint or an option has sent it there', async () => {
  const { db, release } = await withFullReplica()
  const [hinted, sent, page] = [db.session(), db.session(), db.session()]
  const reports = [hinted.query(`/* tidemark: replica */ ${READ}`), sent.query(READ, [], { on: 'replica' })]
  await expect.poll(() => db.pool.waitingCount).toBe(2)
  await page.query(READ)
  expect([page.lastOutcome?.reason, db.pool.waitingCount]).toEqual(['replica-overloaded', 2])
  await Promise.all([release(), ...reports])
  expect([hinted.lastOutcome?.node, sent.lastOutcome?.node]).toEqual(['replica-1', 'replica-1'])
})

test.each([READ, 'BEGIN READ ONLY'])('a client that is destroyed leaves the queue: %s', async sql => {
  const { db, release } = await withFullReplica()
  const client = await db.session().pool.connect()
  const read = client.query(`/* tidemark: replica */ ${sql}`)
  await expect.poll(() => db.pool.waitingCount).toBe(1)
  client.release(true)
  await expect(read).rejects.toThrow('Connection terminated')
  await tick()
  expect(db.pool.waitingCount).toBe(0)
  await release()
})

test("connectionTimeoutMillis ends a read's wait for a slot on the primary", async () => {
  await using db = await warm(
    await openDatabase(cluster, { pollTimeoutMs: 60_000, pool: { max: 2, connectionTimeoutMillis: 3_000 } }),
    READ,
  )
  const unlock = await hold(db, 'LOCK pages')
  const read = (rung = primary()) => db.session().query(READ, [], { ladder: [rung] })
  const blocked = read()
  const [byDefault, withLimits] = await Promise.all(
    [read(), read(primary({ turnMs: 3_600_000 }))].map(each => each.catch(error => error)),
  )
  expect(byDefault.message).toContain('timeout exceeded when trying to connect')
  expect([withLimits.code, db.pool.waitingCount]).toEqual(['TIDEMARK_NOT_SERVED', 0])
  await Promise.all([unlock(), blocked])
  await cluster.caughtUp()
})

test("the proxy sends a slow replica's reads to the primary, and says so once", async () => {
  const log: string[] = []
  const servers = { primary: cluster.url('primary'), replicas: [cluster.url('replica-1')] }
  const proxy = await startProxy({ ...servers, logger: { warn: line => log.push(line) } })
  const pool = new pg.Pool({ connectionString: proxy.url })
  onTestFinished(() => pool.end().then(() => proxy.close()))
  await cluster.slow('replica-1', 30_000)
  onTestFinished(() => cluster.heal('replica-1'))
  const lines = () => log.filter(line => line.includes('is overloaded'))
  let id = 0
  const visit = async () => {
    while (lines().length === 0) await pool.query(`${READ} WHERE body <> '${id++}' LIMIT ${id}`)
  }
  await Promise.all(Array.from({ length: 6 }, visit))
  expect(lines()).toHaveLength(1)
  expect(proxy.db.stats().reads.onPrimary['replica-overloaded']).toBeGreaterThan(0)
})

test('the proxy times a moved read by its own answer, and not by that of its BEGIN', async () => {
  const log: string[] = []
  const options = { ...PATIENT, nodes: cluster.urls, port: 0, waitForCatalog: true }
  const proxy = await openProxy({ ...options, logger: { warn: line => log.push(line) } })
  const pool = new pg.Pool({ connectionString: proxy.url, max: 20, options: '-c tidemark.guarantee=eventual' })
  pool.on('error', () => {})
  onTestFinished(() => pool.end().then(() => proxy.close()))
  const isPrimary = `inet_server_port() = ${portOf(cluster.url('primary', { direct: true }))}`
  const report = `SELECT ${isPrimary} AS moved, pg_sleep(CASE WHEN ${isPrimary} THEN 3 ELSE 0.25 END) FROM pages`
  let moved = 0
  const visit = async () => {
    const client = await pool.connect()
    // So many probes would prove an overload, if they showed a gain.
    while (moved < 4) {
      await client.query('BEGIN READ ONLY')
      if ((await client.query(report)).rows[0].moved) moved++
      await client.query('COMMIT')
    }
    client.release()
  }
  await Promise.all(Array.from({ length: 20 }, visit))
  expect(log.filter(line => line.includes('is overloaded'))).toEqual([])
})

test('in the proxy, clients that have left a stuck replica do not wait, and 16 of their reads keep a newcomer there', async () => {
  const proxy = await openProxy({ ...PATIENT, nodes: cluster.urls, port: 0, waitForCatalog: true, logger: { warn() {} } })
  const config = { connectionString: proxy.url, options: '-c tidemark.guarantee=eventual' }
  const clients = Array.from({ length: 18 }, () => new pg.Client(config))
  const locker = new pg.Client(cluster.url('primary'))
  onTestFinished(() => Promise.all([locker, ...clients].map(client => client.end())).then(() => proxy.close()))
  await Promise.all([locker, ...clients].map(client => client.connect()))
  const primaryPort = portOf(cluster.url('primary', { direct: true }))
  const isMoved = async (client: pg.Client, table = 'pages') =>
    (await client.query(`SELECT inet_server_port() AS port FROM ${table}`)).rows[0].port === primaryPort

  await cluster.pause('replica-1')
  onTestFinished(() => cluster.resume('replica-1'))
  await locker.query('UPDATE pages SET body = body')
  const { now } = systemClock
  let skippedMs = 0
  const clock = vi.spyOn(systemClock, 'now').mockImplementation(() => now() + skippedMs)
  onTestFinished(() => clock.mockRestore())
  const [newcomer, ...moved] = clients as [pg.Client, ...pg.Client[]]
  for (const client of moved) while (!(await isMoved(client))) skippedMs += 100

  await locker.query('BEGIN; LOCK pages')
  const reads = Promise.all(moved.map(client => isMoved(client)))
  const blocked = async () => (await locker.query("SELECT FROM pg_locks WHERE NOT granted AND mode = 'AccessShareLock'")).rowCount
  await expect.poll(blocked).toBe(moved.length)
  const isNewcomerMoved = await isMoved(newcomer, 'notes')
  await locker.query('COMMIT')

  expect(await reads).not.toContain(false)
  expect(isNewcomerMoved).toBe(false)
})
