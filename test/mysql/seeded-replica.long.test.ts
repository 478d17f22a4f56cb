/** A MariaDB replica whose binary log does not name every server that has written. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import type { TidemarkConfig } from '../../src/engines/mysql/index.ts'
import { type Cluster, startMysqlCluster } from '../../src/testing/index.ts'
import { until } from '../support/database.ts'
import { describeFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { nodeOf, open, runAll, scalar, untilServedBy } from './open-database.ts'
import { statusOf } from './status-of.ts'
import { untilPolled } from './until-polled.ts'

const [PRIMARY, REPLICA] = ['replica-1', 'replica-2']
const WRITE = 'UPDATE t SET v = v + 1'
const READ = 'SELECT v FROM t'

describeFlavor('mariadb', 'a replica that was seeded from a dump after a failover', flavor => {
  let cluster: Cluster

  const opened = async (config?: TidemarkConfig) =>
    (await open(cluster, { primary: nodeOf(cluster, PRIMARY), replicas: [nodeOf(cluster, REPLICA)], ...config })).db
  const onPrimary = async (sql: string) => Object.values((await cluster.query(PRIMARY, sql))[0]!)[0]

  /** Leaves what loading the output of `mariadb-dump --gtid --master-data` into a new server does. */
  async function seed(...load: string[]): Promise<void> {
    await cluster.caughtUp(REPLICA)
    const position = await onPrimary('SELECT @@gtid_binlog_pos')
    await runAll(
      cluster,
      REPLICA,
      'STOP REPLICA',
      'RESET MASTER',
      ...load,
      `SET GLOBAL gtid_slave_pos = '${position}'`,
      'START REPLICA',
    )
  }

  async function expectAuthorOnReplica(config?: TidemarkConfig): Promise<void> {
    const author = (await opened(config)).session()
    await author.query(WRITE)
    expect(await untilServedBy(author, REPLICA, READ)).toEqual([await onPrimary(READ)])
  }

  async function expectAuthorOnPrimary(config?: TidemarkConfig): Promise<void> {
    const db = await opened(config)
    const author = db.session()
    await author.query(WRITE)
    await cluster.caughtUp(REPLICA)
    await untilPolled(db)
    await author.query(READ, [], { guarantee: 'latest' })
    expect(author.lastOutcome?.node).toBe(PRIMARY)
    expect(db.status().find(({ node }) => node === REPLICA)?.behind).toBeGreaterThan(0)
  }

  async function followAdvice(topic: string): Promise<void> {
    const { findings } = await statusOf(cluster, [PRIMARY, REPLICA])
    const advice = findings.find(finding => finding.includes(topic))!
    await runAll(cluster, REPLICA, ...advice.split('run on it: ')[1]!.split('; '))
  }

  /** The server keeps a file until its transactions are durable. */
  async function purge(): Promise<void> {
    await cluster.query(REPLICA, 'FLUSH BINARY LOGS')
    const isPurged = async () => {
      await runAll(cluster, REPLICA, 'FLUSH LOCAL ENGINE LOGS', 'PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY')
      return (await cluster.query(REPLICA, 'SHOW BINARY LOGS')).length === 1
    }
    await until(isPurged, 'only the newest file is left')
  }

  beforeAll(async () => {
    cluster = await startMysqlCluster({ flavor, replicas: 2 })
    await runAll(cluster, 'primary', 'CREATE TABLE t (v int)', 'INSERT INTO t VALUES (0)')
    await cluster.caughtUp()
    await cluster.stop('primary')
    await cluster.promote(PRIMARY)
    await cluster.query(PRIMARY, WRITE)
    await seed()
  }, MYSQL_START_MS)
  afterAll(() => cluster?.close())

  test('status finds it caught up', async () => {
    const lines = [{ node: PRIMARY }, { node: REPLICA, usable: true, behind: 0 }]

    await expect.poll(() => statusOf(cluster, [PRIMARY, REPLICA])).toMatchObject({ lines, findings: [] })
  })

  test.each(['read-your-writes', 'latest', 'commit-wait'] as const)('it serves an author with %s', async guarantee => {
    await expectAuthorOnReplica({ guarantee })
  })

  test('it serves while it is ahead of the primary’s last poll, but not while it lacks the write', async () => {
    const db = await opened({ pollIntervalMs: 600_000 })
    const author = db.session()
    for (let round = 0; round < 3; round++) {
      await author.query(WRITE)
      await cluster.caughtUp(REPLICA)
      expect(await untilServedBy(author, REPLICA, READ)).toEqual([await onPrimary(READ)])
    }

    await cluster.pause(REPLICA)
    onTestFinished(() => cluster.resume(REPLICA))
    await author.query(WRITE)
    expect([await scalar(author, READ), author.lastOutcome?.node]).toEqual([await onPrimary(READ), PRIMARY])
  })

  test('with the loading of the dump in several log files, it serves the read pool, and all after the advice of status', async () => {
    const load = Array<string>(20).fill('CREATE OR REPLACE TABLE loaded (v int)')
    await runAll(cluster, PRIMARY, ...Array<string>(2 * load.length).fill(WRITE))
    await seed(...load, 'FLUSH BINARY LOGS', ...load)
    onTestFinished(() => seed())
    await cluster.query(PRIMARY, WRITE)
    await cluster.caughtUp(REPLICA)

    // The load has left errant transactions, so no other pool uses the replica.
    const db = await opened()
    const author = db.session()
    await author.query(WRITE)
    const read = () => author.run(() => db.replica.pool.promise().query(READ))
    await until(() => read().then(() => author.lastOutcome?.node === REPLICA), 'the replica serves')

    await followAdvice('only loaded a dump of the primary')
    await author.query(WRITE)
    expect(await untilServedBy(author, REPLICA, READ)).toEqual([await onPrimary(READ)])
    await expectAuthorOnReplica({ guarantee: 'latest' })
    expect((await statusOf(cluster, [PRIMARY, REPLICA])).findings).toEqual([])
  })

  test('it counts as behind for a user who may not read its log, unless the monitor may', async () => {
    const grants = ['GRANT ALL ON app.* TO modest, watcher', 'GRANT BINLOG MONITOR ON *.* TO watcher']
    await runAll(cluster, PRIMARY, 'CREATE USER modest, watcher', ...grants)
    await cluster.caughtUp(REPLICA)
    const modest = { primary: nodeOf(cluster, PRIMARY, 'modest'), replicas: [nodeOf(cluster, REPLICA, 'modest')] }

    await expectAuthorOnPrimary(modest)
    await expectAuthorOnReplica({ ...modest, monitor: { user: 'watcher' } })
  })

  test('it counts as behind after it has skipped a term between two of the present primary', async () => {
    await cluster.query(PRIMARY, WRITE)
    await cluster.caughtUp(REPLICA)
    await cluster.query(REPLICA, 'STOP REPLICA')
    onTestFinished(() => seed())
    // The primary's log gets what it would have replicated while another server was the primary.
    const ofOther = 'BEGIN NOT ATOMIC SET server_id = 77; CREATE TABLE skipped (v int); SET server_id = @@global.server_id; END'
    await runAll(cluster, PRIMARY, ofOther, 'INSERT INTO skipped VALUES (1)')
    const position = await onPrimary('SELECT @@gtid_binlog_pos')
    await runAll(cluster, REPLICA, `SET GLOBAL gtid_slave_pos = '${position}'`, 'START REPLICA')
    await expectAuthorOnPrimary()

    await purge()
    await expectAuthorOnPrimary()
  })

  test('after a purge it still serves a running process, and new ones once the advice of status is followed', async () => {
    onTestFinished(() => seed())
    const author = (await opened()).session()
    const expectServed = () => author.query(WRITE).then(() => untilServedBy(author, REPLICA, READ))
    await expectServed()
    await purge()
    await expectServed()
    await expectAuthorOnPrimary()

    await followAdvice('may have skipped')
    await expectAuthorOnReplica()
    await purge()
    await expectAuthorOnReplica()
    expect((await statusOf(cluster, [PRIMARY, REPLICA])).findings).toEqual([])
  })

  test.each([1, 5_000])('it serves although the primary’s gtid_slave_pos ends at %i of an old host', async number => {
    await cluster.query(PRIMARY, `SET GLOBAL gtid_strict_mode = OFF, GLOBAL gtid_slave_pos = '0-99-${number}'`)

    await expectAuthorOnReplica()
    await expectAuthorOnReplica({ guarantee: 'latest' })
    expect((await statusOf(cluster, [PRIMARY, REPLICA])).findings.join()).not.toContain('0-99')
  })

  test('it counts as behind in a domain of which it has no trace, until the advice of status is followed', async () => {
    await cluster.query(PRIMARY, "SET GLOBAL gtid_slave_pos = '7-99-500'")
    const db = await opened()
    const author = db.session()
    await author.query(WRITE)
    await cluster.caughtUp(REPLICA)
    await until(() => db.status().some(({ node, behind }) => node === REPLICA && behind === 500), 'only that domain is missing')
    expect([await scalar(author, READ), author.lastOutcome?.node]).toEqual([await onPrimary(READ), PRIMARY])

    await followAdvice('domain 7')

    await expectAuthorOnReplica()
    expect((await statusOf(cluster, [PRIMARY, REPLICA])).findings).toEqual([])
  })
})
