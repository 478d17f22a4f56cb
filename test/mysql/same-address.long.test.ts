/** The primary's address stays, while something changes behind it. */
import { execFileSync } from 'node:child_process'
import { renameSync, rmSync } from 'node:fs'
import { resolve } from 'node:path'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import type { TidemarkConfig } from '../../src/engines/mysql/index.ts'
import { type Cluster, startMysqlCluster } from '../../src/testing/index.ts'
import { listen } from '../core/fixtures.ts'
import { portOf, until, withPort } from '../support/database.ts'
import { freezableClock } from '../support/freezable-clock.ts'
import { describeEachFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { expectOwnConnectionsToEnd } from '../support/own-connections-end.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'
import { open, scalar } from './open-database.ts'

const READ = 'SELECT count(*) FROM t WHERE id = ?'
const WRITE = 'INSERT INTO t VALUES (?)'

describeEachFlavor('behind one address', flavor => {
  let cluster: Cluster
  beforeAll(async () => {
    cluster = await startMysqlCluster({ flavor, replicas: 1 })
    await cluster.query('primary', 'CREATE TABLE t (id int PRIMARY KEY)')
    await cluster.caughtUp()
  }, MYSQL_START_MS)
  afterAll(() => cluster?.close())

  async function behindGateway(config: TidemarkConfig = {}) {
    const gateway = await tcpProxy(portOf(cluster.url('primary')))
    onTestFinished(() => gateway.close())
    return { gateway, ...(await open(cluster, { primary: withPort(cluster.url('primary'), gateway.port), ...config })) }
  }

  test('a thawed process uses no connection that the gateway has forgotten, and blames no server', async () => {
    const clock = freezableClock()
    const { gateway, db } = await behindGateway({ clock, idleAfterMs: 60_000, pool: { maxIdle: 5 } })
    await db.session().query(WRITE, [1])
    const changes = listen('tidemark:node')
    gateway.forget()
    clock.freeze(3_600_000)
    await db.session().query(WRITE, [2])
    expect(changes).toEqual([])
  })

  test("Tidemark's own connections end with the pool's idle time", async () => {
    for (const sql of ['CREATE USER serverless', 'GRANT ALL ON *.* TO serverless']) await cluster.query('primary', sql)
    await cluster.caughtUp()
    const OWN = "SELECT id AS pid FROM information_schema.processlist WHERE user = 'serverless' ORDER BY id"
    await expectOwnConnectionsToEnd(
      async clock => (await open(cluster, { guarantee: 'latest', clock, pool: { maxIdle: 0, idleTimeout: 1 } }, 'serverless')).db,
      'SELECT count(*) FROM t',
      async () => (await cluster.query('primary', OWN)).map(({ pid }) => pid),
    )
  })

  test('16 million calls of UUID_SHORT() are no restart, for a running process or a new one', async () => {
    const timelines = listen('tidemark:primary')
    const { db } = await open(cluster)
    const transaction = await db.pool.promise().getConnection()
    await transaction.query('BEGIN')
    await transaction.query(WRITE, [100])

    await cluster.query('primary', 'DO BENCHMARK(1 << 24, UUID_SHORT())')
    await open(cluster)
    const polledBefore = db.status()[0]!.applied
    await cluster.query('primary', WRITE, [101])
    await until(() => db.status()[0]!.applied !== polledBefore, 'the primary was polled again')

    await transaction.query('COMMIT')
    transaction.release()
    expect(timelines.map(({ lineage }) => lineage)).toEqual([timelines[0]!.lineage, timelines[0]!.lineage])
  })

  test('after a blue/green switch, writes go on', async () => {
    const { gateway, db } = await behindGateway({ replicas: [] })
    await cluster.caughtUp()
    await cluster.promote('replica-1', { repoint: false })
    gateway.target = portOf(cluster.url('replica-1'))
    gateway.cut()
    await expect.poll(() => scalar(db.session(), 'SELECT @@port')).toBe(gateway.target)
    await db.session().query(WRITE, [3])
    expect(await cluster.query('replica-1', 'SELECT id FROM t WHERE id = 3')).toHaveLength(1)
  })

  test('after a restore from a snapshot, a lost write is reported once', async () => {
    const [row] = await cluster.query<{ folder: string }>('primary', 'SELECT @@datadir AS folder')
    const folder = resolve(row!.folder)
    const session = async (token?: string) => (await open(cluster, { replicas: [] })).db.session(token)
    await cluster.stop('primary')
    execFileSync('cp', ['-a', folder, `${folder}.copy`])
    await cluster.start('primary')
    const author = await session()
    await author.query(WRITE, [4])
    await cluster.stop('primary')
    rmSync(folder, { recursive: true })
    renameSync(`${folder}.copy`, folder)
    await cluster.start('primary')
    const back = await session(author.token())
    for (const reportsLoss of [true, false])
      expect([await scalar(back, READ, [4]), back.lastOutcome?.possiblyLost]).toEqual([0, reportsLoss])
  })
})
