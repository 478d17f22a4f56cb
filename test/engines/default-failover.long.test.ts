/** What a failover tells the operator and the callers of a process with default options, on each engine. */
import { createConnection } from 'mysql2/promise'
import { describe, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { engineOf } from '../../src/verify/engines/index.ts'
import { promisePool } from '../../src/verify/engines/tool-engine.ts'
import { listen } from '../core/fixtures.ts'
import { clientOf, proxyOf } from '../proxy/fixtures.ts'
import { until } from '../support/database.ts'
import { describeEachFlavor } from '../support/mysql-flavors.ts'
import { PATIENCE_MS } from '../support/patience.ts'

const WRITE = 'INSERT INTO orders VALUES (1)'
const READ = 'SELECT id FROM orders'

async function withOrders(starting: Promise<Cluster>): Promise<Cluster> {
  const cluster = await starting
  onTestFinished(() => cluster.close())
  await cluster.query('primary', 'CREATE TABLE orders (id int)')
  await cluster.caughtUp()
  return cluster
}

/** Default `login`: the superuser. */
async function open(cluster: Cluster, pollIntervalMs: number, login?: Pick<URL, 'username' | 'password'>) {
  const lines: string[] = []
  const nodes = cluster.nodes.map(name => ({ name, url: Object.assign(new URL(cluster.url(name)), login).href }))
  const options = {
    nodes,
    pool: {},
    pollIntervalMs,
    pollTimeoutMs: PATIENCE_MS,
    idleAfterMs: 600_000,
    logger: { warn: (line: string) => lines.push(line) },
  }
  const db = await engineOf(cluster.url('primary')).open(options)
  onTestFinished(() => db.close())
  return { cluster, db, lines, pool: promisePool(db) }
}

function testFailovers(startServers: () => Promise<Cluster>, command: string): void {
  const start = async (pollIntervalMs = 500) => open(await withOrders(startServers()), pollIntervalMs)

  test('the log names the span of time of lost commits', async () => {
    const { cluster, db, lines, pool } = await start()
    const losses = listen('tidemark:failover-loss')
    await cluster.pauseReceiver('replica-1')
    await pool.query(WRITE)
    // Two more positions show that a poll was sent after the first write.
    for (let polls = 0; polls < 2; polls++) {
      const before = db.status()[0]!.applied
      await pool.query(WRITE)
      await until(() => db.status()[0]!.applied !== before, 'the primary was polled again')
    }

    await cluster.kill('primary')
    await cluster.promote('replica-1')
    await until(() => losses.length > 0, 'the loss is reported')
    // On a busy machine, the fork point may not be read in time.
    expect(losses).toMatchObject([{ verdict: expect.stringMatching(/possibly-lost|unknown/), node: 'replica-1' }])
    expect(lines.filter(line => line.includes('lost'))).toEqual([expect.stringMatching(/lost: from .+ to 2\S+Z\./)])
  })

  test.each(['a statement', 'a transaction'])('the log says that it cannot verify %s after the last poll', async how => {
    const { cluster, lines, pool } = await start(600_000)
    const losses = listen('tidemark:failover-loss')
    await cluster.pauseReceiver('replica-1')
    const client = await (pool.connect ?? pool.getConnection).call(pool)
    if (how === 'a statement') await pool.query(WRITE)
    else for (const sql of ['BEGIN', WRITE, 'COMMIT']) await client.query(sql)
    client.release()

    await cluster.kill('primary')
    await cluster.promote('replica-1')
    await until(() => pool.query(WRITE).then(Boolean, () => false), 'the new primary takes writes')
    await until(() => losses.length > 0, 'the failover is reported')
    expect(lines.filter(line => line.includes('lost'))).toHaveLength(1)
  })

  test('once the primary stops beside a stray, the errors name both, and the command that ends the refusal', async () => {
    const { cluster, db, pool } = await start()
    await cluster.promote('replica-1', { repoint: false })
    await until(() => db.status()[1]!.problem?.includes('is a stray') === true, 'the stray is known')
    await cluster.kill('primary')

    const explained = `primary cannot be reached. replica-1 accepts writes, but is not used, because it may have been promoted by mistake. If it should be the primary, ${command}`
    for (const sql of [WRITE, READ]) {
      const failure = () => pool.query(sql).catch(({ code, message }) => ({ code, message }))
      await expect.poll(failure).toEqual({ code: 'ECONNREFUSED', message: expect.stringContaining(explained) })
    }
  })
}

describe('on PostgreSQL', () =>
  testFailovers(() => startCluster({ replicas: 1 }), 'run: npx --no tidemark use-primary replica-1'))
describeEachFlavor('with GTIDs', flavor =>
  testFailovers(() => startMysqlCluster({ flavor, replicas: 1 }), "call db.usePrimary('replica-1')"),
)

test("the proxy's log reports the lost commit of a client, whether or not a poll has seen it", async () => {
  const cluster = await withOrders(startCluster({ replicas: 1 }))
  const proxy = await proxyOf({ nodes: cluster.urls, idleAfterMs: 600_000 })
  const losses = listen('tidemark:failover-loss')
  const write = async () => (await clientOf(proxy.url)).query(WRITE)

  await cluster.pauseReceiver('replica-1')
  await write()
  await cluster.kill('primary')
  await cluster.promote('replica-1')

  await until(() => write().then(Boolean, () => false), 'the new primary takes writes')
  await until(() => losses.length > 0, 'the failover is reported')
  expect(proxy.log.filter(line => line.includes('Keep the disk of the old primary'))).toHaveLength(1)
})

test('a clean switchover raises no alert, although the user may not read the timeline history', async () => {
  const cluster = await withOrders(startCluster({ replicas: 1 }))
  await cluster.query('primary', "CREATE ROLE watcher LOGIN PASSWORD 'watcher' IN ROLE pg_monitor, pg_write_all_data")
  await cluster.caughtUp()
  await cluster.pause('replica-1')
  await cluster.query('primary', WRITE)
  const { pool } = await open(cluster, 600_000, { username: 'watcher', password: 'watcher' })
  const losses = listen('tidemark:failover-loss')

  await cluster.stop('primary')
  await cluster.promote('replica-1')
  await until(() => pool.query(WRITE).then(Boolean, () => false), 'the new primary takes writes')
  await until(() => losses.length > 0, 'the failover is reported')
  expect(losses).toMatchObject([{ verdict: 'unseen' }])
})

describeEachFlavor('a switchover with GTIDs', flavor => {
  async function leaveGap(url: string): Promise<void> {
    await using connection = await createConnection(url)
    for (const sql of [`SET gtid_next = '${crypto.randomUUID()}:5'`, 'BEGIN', 'COMMIT']) await connection.query(sql)
  }

  test('is logged as a loss only if the new primary lacks a commit, despite an old gap in the GTID sets', async () => {
    const cluster = await withOrders(startMysqlCluster({ flavor, replicas: 1 }))
    const monitoring = flavor === 'mysql' ? 'REPLICATION CLIENT' : 'REPLICA MONITOR'
    await cluster.query('primary', 'CREATE USER app')
    await cluster.query('primary', `GRANT SELECT, INSERT, ${monitoring} ON *.* TO app`)
    if (flavor === 'mysql') await leaveGap(cluster.url('primary'))
    await cluster.caughtUp()
    const { pool, lines } = await open(cluster, 600_000, { username: 'app', password: '' })
    const losses = listen('tidemark:failover-loss')

    async function switchTo(next: string): Promise<void> {
      const reported = losses.length
      await cluster.query(cluster.primary, 'SET GLOBAL read_only = ON')
      await cluster.promote(next)
      await until(() => pool.query(WRITE).then(Boolean, () => false), 'the new primary takes writes')
      await until(() => losses.length > reported, 'the switchover is reported')
    }

    await pool.query(WRITE)
    await cluster.caughtUp()
    await switchTo('replica-1')
    expect(losses).toMatchObject([{ verdict: 'unseen' }])
    expect(lines.filter(line => line.includes('lost'))).toEqual([])

    await cluster.follow('primary')
    await cluster.caughtUp()
    await cluster.pauseReceiver('primary')
    await pool.query(WRITE)
    await switchTo('primary')
    expect(lines.filter(line => line.includes('lost'))).toHaveLength(1)
  })
})
