/** What happens when servers change their roles, or number their commits in an unusual way. */
import mysql from 'mysql2/promise'
import { expect, onTestFinished, test } from 'vitest'
import { mysqlTokenStore, type Tidemark } from '../../src/engines/mysql/index.ts'
import type { TokenStore } from '../../src/modes/sessions/store/token-store.ts'
import { type Cluster, type StartMysqlClusterOptions, startMysqlCluster } from '../../src/testing/index.ts'
import { portOf, until, withPort } from '../support/database.ts'
import { describeEachFlavor, describeFlavor } from '../support/mysql-flavors.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'
import { nodeOf, open, runAll, scalar, untilPrimary, untilServedBy } from './open-database.ts'

const READ = 'SELECT v FROM t WHERE id = ?'
const WRITE = 'REPLACE INTO t VALUES (?, ?)'

async function started(options: StartMysqlClusterOptions) {
  const cluster = await startMysqlCluster(options)
  onTestFinished(() => cluster.close())
  await runAll(cluster, 'primary', 'CREATE TABLE t (id int PRIMARY KEY, v int)', 'INSERT INTO t VALUES (1, 0), (2, 0)')
  return cluster
}

const problemOf = (db: Tidemark, node: string) => db.status().find(each => each.node === node)!.problem ?? ''

describeEachFlavor('a failover', flavor => {
  test('a lost write is reported once, and neither a replica nor the store that was ahead is believed', async () => {
    const cluster = await started({ flavor, replicas: 2 })
    const stores: TokenStore[] = []
    const { db } = await open(cluster, { store: query => stores[stores.push(mysqlTokenStore()(query)) - 1]! })
    const [kept, lost] = [db.session(), db.session()]
    await kept.query(WRITE, [1, 1])
    await db.session(undefined, { user: 'ann' }).query(WRITE, [3, 1])
    expect(await stores[0]!.get('ann')).toBeDefined()
    await cluster.caughtUp()
    await cluster.pauseReceiver('replica-1')
    await lost.query(WRITE, [2, 1])
    const lostToken = lost.token()
    await cluster.caughtUp('replica-2')
    await untilServedBy(lost, 'replica-2', READ, [2])
    await cluster.kill('primary')
    await cluster.promote('replica-1', { repoint: false })
    await untilPrimary(db, 'replica-1')

    expect([await scalar(kept, READ, [1]), kept.lastOutcome?.possiblyLost]).toEqual([1, false])
    expect([await scalar(lost, READ, [2]), lost.lastOutcome?.possiblyLost]).toEqual([0, true])
    expect([await scalar(lost, READ, [2]), lost.lastOutcome?.possiblyLost]).toEqual([0, false])

    await until(() => problemOf(db, 'replica-2').includes('diverged'), 'the replica is refused')
    expect(await scalar(db.eventual, READ, [2])).toBe(0)
    expect(await cluster.query('replica-2', READ, [2])).toEqual([{ v: 1 }])

    // A process that has not seen the failover comes to the same verdicts.
    const late = await open(cluster, { authority: async () => 'replica-1' })
    await untilPrimary(late.db, 'replica-1')
    const reader = late.db.session(lostToken)
    expect([await scalar(reader, READ, [2]), reader.lastOutcome?.possiblyLost]).toEqual([0, true])
    await until(() => problemOf(late.db, 'replica-2').includes('diverged'), 'the replica is refused')

    await cluster.rejoin('replica-2')
    await lost.query(WRITE, [2, 2])
    expect(await untilServedBy(lost, 'replica-2', READ, [2])).toEqual([2])

    // The promoted server's row may be older than the user's last write. So the user counts as unknown.
    expect(await cluster.query('replica-1', 'SELECT 1 FROM tidemark_positions')).toHaveLength(1)
    expect(await stores[0]!.get('ann')).toBeUndefined()
  })

  test('a restart loses nothing; an authority moves the primary; the old one serves as a replica', async () => {
    const cluster = await started({ flavor, replicas: 1 })
    const writer = await tcpProxy(portOf(cluster.url('primary')))
    onTestFinished(() => writer.close())
    const { db } = await open(cluster, {
      authority: withPort(cluster.url('primary'), writer.port),
      pool: { allowPublicKeyRetrieval: true },
    })
    const author = db.session()
    await author.query(WRITE, [1, 1])
    await cluster.restart('primary')
    await untilPrimary(db, 'primary')
    await until(
      () =>
        db
          .session()
          .query(WRITE, [2, 1])
          .then(Boolean, () => false),
      'it takes writes again',
    )
    expect([await scalar(author, READ, [1]), author.lastOutcome?.possiblyLost]).toEqual([1, false])
    expect(await untilServedBy(author, 'replica-1', READ, [1])).toEqual([1])

    // The authority leaves the primary before its successor takes writes.
    const held = await db.pool.promise().getConnection()
    await held.query('BEGIN')
    await held.query(WRITE, [2, 9])
    writer.target = portOf(cluster.url('replica-1'))
    await until(() => db.authority?.primary === 'replica-1', 'the address is followed')
    await expect(held.query('COMMIT')).rejects.toMatchObject({ fatal: true })
    held.release()
    expect(await cluster.query('primary', READ, [2])).toEqual([{ v: 1 }])

    await cluster.caughtUp()
    await cluster.promote('replica-1')
    await cluster.follow('primary')
    await untilPrimary(db, 'replica-1')
    await author.query(WRITE, [1, 2])
    expect(await untilServedBy(author, 'primary', READ, [1])).toEqual([2])
    expect(db.authority?.primary).toBe('replica-1')

    // It is still the declared primary, and takes writes again by mistake.
    await cluster.query('primary', 'SET GLOBAL read_only = OFF')
    const late = await open(cluster)
    await late.db.session().query(WRITE, [1, 3])
    expect(await cluster.query('replica-1', READ, [1])).toEqual([{ v: 3 }])
  })
})

/** A planned switchover. */
async function switchTo(cluster: Cluster, next: string): Promise<void> {
  const old = cluster.primary
  await cluster.query(old, 'SET GLOBAL read_only = ON')
  await cluster.caughtUp()
  await cluster.promote(next)
  await cluster.follow(old)
}

describeEachFlavor('a server that keeps running', flavor => {
  test('writes follow an address that has left it; and when it counts from 1 again, no write is missed', async () => {
    const cluster = await started({ flavor, replicas: 1 })
    const writer = await tcpProxy(portOf(cluster.url('primary')))
    onTestFinished(() => writer.close())
    const pool = { allowPublicKeyRetrieval: true }
    // Not root, who may write on a read-only server.
    await runAll(cluster, 'primary', 'CREATE USER shop', 'GRANT ALL ON app.* TO shop')
    const primary = withPort(nodeOf(cluster, 'primary', 'shop').url, writer.port)
    const moving = await open(cluster, { primary, replicas: [], pool })
    const takesWrites = () =>
      moving.db.pool
        .promise()
        .query(WRITE, [2, 1])
        .then(Boolean, () => false)
    expect(await takesWrites()).toBe(true)
    await switchTo(cluster, 'replica-1')
    writer.target = portOf(cluster.url('replica-1'))
    await until(takesWrites, 'writes succeed again')
    await moving.db.close()

    for (let v = 0; v < 10; v++) await cluster.query('replica-1', WRITE, [1, v])
    await cluster.caughtUp()
    await cluster.pauseReceiver('primary')
    // No poll comes between the reset and the read.
    const { db } = await open(cluster, { pollIntervalMs: 600_000, pool })
    expect(await untilServedBy(db.session(), 'primary', READ, [1])).toEqual([9])
    await db.session().query('SELECT v FROM t FOR UPDATE')
    // MariaDB and MySQL 8.0 know only the older words.
    await cluster.query('replica-1', 'RESET BINARY LOGS AND GTIDS').catch(() => cluster.query('replica-1', 'RESET MASTER'))
    const later = db.session()
    await later.query(WRITE, [1, 10])
    expect([await scalar(later, READ, [1]), later.lastOutcome?.node]).toEqual([10, 'replica-1'])
    await until(() => problemOf(db, 'primary').includes('diverged'), 'the replica is refused')
  })
})

describeFlavor('mariadb', 'a late commit on the old primary', flavor => {
  test('after the switch back, the server that has skipped it serves nothing', async () => {
    const cluster = await started({ flavor, replicas: 1, settings: { gtid_strict_mode: 'OFF' } })
    const { db } = await open(cluster, { idleAfterMs: 600_000 })
    await switchTo(cluster, 'replica-1')
    await untilPrimary(db, 'replica-1')
    // MariaDB lets root write on a read-only server.
    await cluster.query('primary', WRITE, [1, 1])
    await db.session().query(WRITE, [2, 1])
    await until(() => problemOf(db, 'primary').includes('diverged'), 'the old primary is refused')
    await db.session().query(WRITE, [2, 2])
    await switchTo(cluster, 'primary')
    await untilPrimary(db, 'primary')
    await db.session().query(WRITE, [2, 3])
    await cluster.caughtUp()
    expect(await cluster.query('replica-1', 'SELECT v FROM t ORDER BY id')).toEqual([{ v: 0 }, { v: 3 }])
    await until(() => problemOf(db, 'replica-1').includes('replication skips them'), 'it is refused')
    expect(await scalar(db.eventual, READ, [1])).toBe(1)
  })
})

describeFlavor('mysql', 'GTIDs', flavor => {
  test('a replica with a gap does not serve the missing write', async () => {
    // MySQL 8.0 needs the second setting to see that two writes are independent. Later versions do not have it.
    const settings = { replica_preserve_commit_order: 'OFF', loose_binlog_transaction_dependency_tracking: 'WRITESET' }
    const cluster = await started({ flavor, replicas: 1, apply: 'parallel', settings })
    const { db } = await open(cluster)
    const author = db.session()
    await author.query(WRITE, [3, 0])
    await cluster.caughtUp()
    const blocker = await mysql.createConnection(cluster.url('replica-1'))
    onTestFinished(() => blocker.destroy())
    await blocker.query('START TRANSACTION')
    await blocker.query('SELECT * FROM t WHERE id = 1 FOR SHARE')
    await author.query('UPDATE t SET v = 1 WHERE id = 1')
    await cluster.query('primary', 'UPDATE t SET v = 1 WHERE id = 2')
    const hasGap = async () =>
      /:\d+-\d+:\d+/.test((await cluster.query<{ set: string }>('replica-1', 'SELECT @@gtid_executed AS `set`'))[0]!.set)
    await until(hasGap, 'the later write has overtaken')
    // This process sees the replica first with its gap.
    const reader = (await open(cluster)).db.session(author.token())
    expect([await scalar(reader, READ, [1]), reader.lastOutcome?.node]).toEqual([1, 'primary'])
    expect(await scalar(db.eventual, READ, [1])).toBe(0)
    await blocker.query('ROLLBACK')
    expect(await untilServedBy(reader, 'replica-1', READ, [1])).toEqual([1])
  })

  test('in blocks, as Group Replication gives them, they leave all reads to the primary', async () => {
    const cluster = await started({ flavor, replicas: 1 })
    const set = (name: string, value: string) => `SET GLOBAL group_replication_${name} = ${value}`
    const start = [set('bootstrap_group', 'ON'), 'START GROUP_REPLICATION']
    await runAll(
      cluster,
      'primary',
      "INSTALL PLUGIN group_replication SONAME 'group_replication.so'",
      set('group_name', "'aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa'"),
      // The group talks by the server's own port, and opens no other.
      set('communication_stack', 'MYSQL'),
      set('local_address', `'127.0.0.1:${portOf(cluster.url('primary'))}'`),
      set('recovery_get_public_key', 'ON'),
      `CHANGE REPLICATION SOURCE TO SOURCE_USER = 'root', SOURCE_PASSWORD = '${new URL(cluster.url('primary')).password}'
        FOR CHANNEL 'group_replication_recovery'`,
    )
    const inGroup = async () => {
      await runAll(cluster, 'primary', ...start)
      await until(() => cluster.query('primary', WRITE, [2, 0]).then(Boolean, () => false), 'it takes writes')
      await cluster.caughtUp()
      const { db, log } = await open(cluster)
      return { author: db.session(), log }
    }
    const inBlocks = await inGroup()
    await inBlocks.author.query(WRITE, [1, 1])
    expect([await scalar(inBlocks.author, READ, [1]), inBlocks.author.lastOutcome?.node]).toEqual([1, 'primary'])
    expect(inBlocks.log).toEqual([expect.stringContaining('Set group_replication_gtid_assignment_block_size = 1')])

    await runAll(cluster, 'primary', 'STOP GROUP_REPLICATION', set('gtid_assignment_block_size', '1'))
    const { author } = await inGroup()
    await author.query(WRITE, [1, 2])
    expect(await untilServedBy(author, 'replica-1', READ, [1])).toEqual([2])
  })

  test('without them the primary serves everything, one line says what to set, and setting it loses no write', async () => {
    const cluster = await started({ flavor, replicas: 1, settings: { gtid_mode: 'OFF' } })
    await cluster.query('replica-1', 'SET GLOBAL read_only = OFF')
    await cluster.query('replica-1', 'STOP REPLICA')
    const { db, log } = await open(cluster)
    const author = db.session()
    await author.query(WRITE, [1, 1])
    for (const reader of [author, db.session(author.token()), db.eventual]) expect(await scalar(reader, READ, [1])).toBe(1)
    expect(await scalar(author, READ, [1], { guarantee: 'latest' })).toBe(1)
    expect(log).toEqual([expect.stringContaining('Set gtid_mode = ON')])

    const [inTransaction, monotonic] = [db.session(), db.session(undefined, { guarantee: 'monotonic-reads' })]
    await inTransaction.transaction(tx => tx.query(WRITE, [2, 1]))
    await monotonic.query(READ, [1])
    const { db: unaware } = await open(cluster, { pollIntervalMs: 600_000 })
    for (const mode of ['OFF_PERMISSIVE', 'ON_PERMISSIVE', 'ON']) await cluster.query('primary', `SET GLOBAL gtid_mode = ${mode}`)

    const { db: restarted } = await open(cluster)
    const later = restarted.session()
    await later.query(WRITE, [3, 1])
    for (const process of [unaware, restarted]) {
      for (const earlier of [later, author, inTransaction, monotonic]) {
        const reader = process.session(earlier.token(), { guarantee: earlier.guarantee })
        expect([await scalar(reader, READ, [1]), reader.freshness, reader.history.uncertain]).toEqual([1, 'fresh', false])
      }
    }
  })
})

describeFlavor('mariadb', 'a server of another cluster', flavor => {
  test('takes no writes and serves no reads', async () => {
    const cluster = await started({ flavor, replicas: 0 })
    const stranger = await started({ flavor, replicas: 0, settings: { gtid_domain_id: '7' } })
    const { db } = await open(cluster, { replicas: [{ ...nodeOf(stranger, 'primary'), name: 'stranger' }] })
    await db.session().query(WRITE, [1, 1])
    expect([await scalar(db.eventual, READ, [1]), await cluster.query('primary', READ, [1])]).toEqual([1, [{ v: 1 }]])
  })
})
