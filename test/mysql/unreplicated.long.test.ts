/** Rows that a replica lacks although it has every GTID. */
import mysql from 'mysql2/promise'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { MIN_READS } from '../../src/core/notices/describe-reasons.ts'
import { mysqlAdmin } from '../../src/engines/mysql/admin/mysql-admin.ts'
import type { Tidemark } from '../../src/engines/mysql/index.ts'
import { type Cluster, startMysqlCluster } from '../../src/testing/index.ts'
import { until } from '../support/database.ts'
import { inside } from '../support/inside.ts'
import { describeEachFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { nodeOf, open, PATIENCE_MS, runAll, scalar, untilServedBy } from './open-database.ts'

const REPLICA = 'replica-1'
const SCHEMA = [
  ...['plain', 'logins', 'quiet'].map(name => `CREATE TABLE ${name} (id int)`),
  'CREATE VIEW recent AS SELECT id FROM logins',
  'CREATE TABLE users (id int PRIMARY KEY)',
  'CREATE TABLE posts (id int PRIMARY KEY, FOREIGN KEY (id) REFERENCES users (id) ON DELETE CASCADE)',
  'CREATE TABLE likes (post int, FOREIGN KEY (post) REFERENCES posts (id) ON DELETE SET NULL)',
  'CREATE TABLE bills (payer int, FOREIGN KEY (payer) REFERENCES users (id))',
  'CREATE USER modest',
  'GRANT SELECT, INSERT, TRIGGER ON app.* TO modest',
  'CREATE USER watcher',
  'GRANT ALL ON *.* TO watcher',
]

describeEachFlavor('tables that replicas lack', flavor => {
  let cluster: Cluster
  beforeAll(async () => {
    cluster = await startMysqlCluster({ flavor, replicas: 1, links: true, settings: { binlog_ignore_db: 'scratch' } })
    await runAll(cluster, 'primary', ...SCHEMA)
    await cluster.caughtUp()
  }, MYSQL_START_MS)
  afterAll(() => cluster?.close())

  /** Counts the rows in a new session, once the replica serves other tables. */
  const counted = async (db: Tidemark, table: string) => {
    const reader = db.session()
    await cluster.caughtUp()
    await untilServedBy(reader, REPLICA, 'SELECT COUNT(*) FROM plain')
    return [await scalar(reader, `SELECT COUNT(*) FROM ${table}`), reader.lastOutcome?.node]
  }
  const problems = async (user?: string) => {
    const urls = cluster.nodes.map(name => nodeOf(cluster, name, user).url)
    const [group] = await mysqlAdmin(urls, { connectTimeoutMs: PATIENCE_MS }).examine()
    return group!.servers.flatMap(server => server.problems({ usable: true } as never, true))
  }
  const ignore = (table: string) => {
    const filter =
      flavor === 'mysql'
        ? `CHANGE REPLICATION FILTER REPLICATE_IGNORE_TABLE = (${table})`
        : `SET GLOBAL replicate_ignore_table = '${table}'`
    return runAll(cluster, REPLICA, 'STOP REPLICA', filter, 'START REPLICA')
  }

  test('a filter that drops no table of the application costs no replica read, and no line', async () => {
    const { db, log } = await open(cluster)
    expect([await counted(db, 'recent'), log]).toEqual([[0, REPLICA], []])
  })

  test('a provider’s filter of its own tables needs no primary, and status does not report it', async () => {
    await ignore('mysql.rds_sysinfo,innodb_memcache.config_options')
    onTestFinished(() => ignore(''))
    expect((await problems()).filter(({ found }) => found.includes('rds_sysinfo'))).toEqual([])

    await cluster.cut('primary')
    onTestFinished(() => cluster.heal('primary'))
    const { db } = await open(cluster)
    expect(await scalar(db.session(), 'SELECT COUNT(*) FROM plain')).toBe(0)
  })

  test('a user that cannot see the filters gets a warning, and status promises nothing', async () => {
    const { db, log } = await open(cluster, {}, 'modest')
    expect([await counted(db, 'logins'), log]).toEqual([
      [0, REPLICA],
      [expect.stringContaining('hide their replication filters')],
    ])
    expect((await problems('modest')).filter(each => each.mayMissWrites)).not.toEqual([])
    expect((await problems()).filter(each => each.mayMissWrites)).toEqual([])
  })

  test('with latest, the primary serves a user that cannot see the filters, unless the monitor’s user can', async () => {
    const { db: monitored } = await open(cluster, { guarantee: 'latest', monitor: { user: 'watcher' } }, 'modest')
    expect(await counted(monitored, 'logins')).toEqual([0, REPLICA])

    const { db, log } = await open(cluster, { guarantee: 'latest' }, 'modest')
    await scalar(db.session(), 'SELECT COUNT(*) FROM logins')
    expect(db.reasons()).toMatchObject([{ reason: 'no-replica' }])
    expect(log).toEqual([expect.stringContaining('hide their replication filters')])
  })

  test('a dry run names the grant that shows the filters, and blames no statement', async () => {
    const { db } = await open(cluster, { guarantee: 'latest', useReplicas: false }, 'modest')
    for (let read = 0; read < MIN_READS; read++) await scalar(db.session(), 'SELECT COUNT(*) FROM plain')
    await db.session().transaction(({ query }) => query('SELECT * FROM plain'), { readOnly: true })

    expect(db.stats().reads.onPrimary).toEqual({ 'no-replica': MIN_READS + 1 })
    const grant = flavor === 'mysql' ? 'REPLICATION CLIENT' : 'REPLICA MONITOR'
    expect(inside(db).dryRunResult()?.details[0]).toContain(`(no-replica). Grant ${grant}`)
  })

  test('a replica’s filter sends the table, views and read-only transactions to the primary, also once it is removed', async () => {
    const running = await open(cluster)
    expect(await counted(running.db, 'logins')).toEqual([0, REPLICA])
    await ignore('app.logins')
    await cluster.query('primary', 'INSERT INTO logins VALUES (1)')
    await cluster.caughtUp()
    const { db, log } = await open(cluster)
    expect(await scalar(db.eventual, 'SELECT COUNT(*) FROM logins')).toBe(1)
    expect(await scalar(db.eventual, 'SELECT COUNT(*) FROM ??', ['logins'], { on: 'replica' })).toBe(1)
    expect(await counted(db, 'recent')).toEqual([1, 'primary'])
    const inTransaction = await db
      .session()
      .transaction(({ query }) => query('SELECT * FROM plain').then(() => scalar({ query }, 'SELECT COUNT(*) FROM logins')), {
        readOnly: true,
      })
    expect([inTransaction, log]).toEqual([1, [expect.stringMatching(/app\.logins.*replica-1 has replicate_ignore_table/)]])
    expect((await problems()).map(({ found }) => found)).toContain('has the filter replicate_ignore_table = app.logins')

    await expect.poll(() => counted(running.db, 'logins')).toEqual([1, 'primary'])
    await ignore('')
    expect(await counted(db, 'logins')).toEqual([1, 'primary'])
    expect(await cluster.query(REPLICA, 'SELECT * FROM logins')).toEqual([])
  })

  test('a filter also hides the cascades from its table', async () => {
    await runAll(cluster, 'primary', ...['users', 'posts', 'likes'].map(table => `INSERT INTO ${table} VALUES (1)`))
    await cluster.caughtUp()
    await ignore('app.users')
    onTestFinished(() => ignore(''))
    await cluster.query('primary', 'DELETE FROM users')

    const { db, log } = await open(cluster)
    expect(await counted(db, 'posts')).toEqual([0, 'primary'])
    expect(await counted(db, 'likes WHERE post = 1')).toEqual([0, 'primary'])
    expect(await counted(db, 'bills')).toEqual([0, REPLICA])
    expect(log).toContainEqual(expect.stringMatching(/posts, likes.*foreign key/))
  })

  test('the filter of the primary’s binary log', async () => {
    // The replica has the table, so it would answer without an error.
    await cluster.query(REPLICA, 'SET GLOBAL read_only = OFF')
    for (const node of cluster.nodes) {
      const connection = await mysql.createConnection(cluster.url(node))
      for (const sql of ['CREATE DATABASE scratch', 'USE scratch', 'CREATE TABLE drafts (id int)']) await connection.query(sql)
      await connection.end()
    }
    await cluster.query(REPLICA, 'SET GLOBAL read_only = ON')
    onTestFinished(() => runAll(cluster, 'primary', 'DROP DATABASE scratch'))
    const { db, log } = await open(cluster)
    await db.session().query('INSERT INTO scratch.drafts VALUES (1)')
    expect([await counted(db, 'scratch.drafts'), log]).toEqual([
      [1, 'primary'],
      [expect.stringContaining('binlog_ignore_db = scratch')],
    ])
  })

  test.each<[string, (db: Tidemark, write: string) => Promise<unknown>]>([
    ['on its connection', (db, write) => onOneConnection(db, 'SET sql_log_bin = 0', write)],
    ['by a prepared text', (db, write) => onOneConnection(db, "PREPARE s FROM 'SET sql_log_bin = 0'", 'EXECUTE s', write)],
    ['around it', (db, write) => db.session().query(`SET sql_log_bin = 0; ${write}; SET sql_log_bin = 1`)],
  ])('a write with sql_log_bin turned off %s', async (_, run) => {
    const { db, log } = await open(cluster, { pool: { multipleStatements: true } })
    expect(await counted(db, 'quiet')).toEqual([0, REPLICA])
    await run(db, 'INSERT INTO quiet VALUES (1)')
    const { length } = await cluster.query('primary', 'SELECT * FROM quiet')
    expect([await counted(db, 'quiet'), log]).toEqual([[length, 'primary'], [expect.stringContaining('sql_log_bin')]])
  })

  test('a MEMORY table', async () => {
    await runAll(cluster, 'primary', 'CREATE TABLE hits (id int) ENGINE = MEMORY', 'INSERT INTO hits VALUES (1)')
    const { db, log } = await open(cluster)
    await until(() => db.eventual.query('SELECT 1').then(() => log.length > 0), 'the tables are listed')
    expect([await counted(db, 'hits'), log]).toEqual([[1, 'primary'], [expect.stringMatching(/app\.hits.*MEMORY/)]])
    expect((await problems()).map(({ found }) => found)).toContainEqual(expect.stringMatching(/MEMORY.*app\.hits/))
  })
})

async function onOneConnection(db: Tidemark, ...texts: string[]): Promise<void> {
  const connection = await db.session().pool.promise().getConnection()
  for (const sql of texts) await connection.query(sql)
  connection.release()
}
