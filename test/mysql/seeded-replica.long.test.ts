/** A MariaDB replica whose binary log does not name every server that has written. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import type { TidemarkConfig } from '../../src/engines/mysql/index.js'
import { type Cluster, startMysqlCluster } from '../../src/testing/index.js'
import { until } from '../support/database.js'
import { describeFlavor, MYSQL_START_MS } from '../support/mysql-flavors.js'
import { nodeOf, open, runAll, scalar, untilServedBy } from './open-database.js'
import { statusOf } from './status-of.js'

const [PRIMARY, REPLICA] = ['replica-1', 'replica-2']
const WRITE = 'UPDATE t SET v = v + 1'
const READ = 'SELECT v FROM t'

describeFlavor('mariadb', 'a replica that was seeded from a dump after a failover', flavor => {
  let cluster: Cluster

  const opened = async (config?: TidemarkConfig) =>
    (await open(cluster, { primary: nodeOf(cluster, PRIMARY), replicas: [nodeOf(cluster, REPLICA)], ...config })).db
  const onPrimary = async (sql: string) => Object.values((await cluster.query(PRIMARY, sql))[0]!)[0]

  /** Leaves what loading the output of `mariadb-dump --gtid --master-data` into a new server does. */
  async function seed(): Promise<void> {
    await cluster.caughtUp(REPLICA)
    const position = await onPrimary('SELECT @@gtid_binlog_pos')
    await runAll(cluster, REPLICA, 'STOP REPLICA', 'RESET MASTER', `SET GLOBAL gtid_slave_pos = '${position}'`, 'START REPLICA')
  }

  async function expectAuthorOnReplica(config?: TidemarkConfig): Promise<void> {
    const author = (await opened(config)).session()
    await author.query(WRITE)
    expect(await untilServedBy(author, REPLICA, READ)).toEqual([await onPrimary(READ)])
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

  test('it serves although the primary’s gtid_slave_pos names a server that is in no binary log', async () => {
    await cluster.query(PRIMARY, "SET GLOBAL gtid_slave_pos = '0-99-1'")

    await expectAuthorOnReplica()
  })

  test('it counts as behind in a domain of which it has no trace, until the advice of status is followed', async () => {
    await cluster.query(PRIMARY, "SET GLOBAL gtid_slave_pos = '7-99-500'")
    const db = await opened()
    const author = db.session()
    await author.query(WRITE)
    await cluster.caughtUp(REPLICA)
    await until(() => db.status().some(({ node, behind }) => node === REPLICA && behind === 500), 'only that domain is missing')
    expect([await scalar(author, READ), author.lastOutcome?.node]).toEqual([await onPrimary(READ), PRIMARY])

    const { findings } = await statusOf(cluster, [PRIMARY, REPLICA])
    await runAll(
      cluster,
      REPLICA,
      ...findings
        .find(finding => finding.includes('domain 7'))!
        .split('run on it: ')[1]!
        .split('; '),
    )

    await expectAuthorOnReplica()
    expect((await statusOf(cluster, [PRIMARY, REPLICA])).findings).toEqual([])
  })
})
