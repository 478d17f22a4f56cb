/** A replica that has every GTID, but could answer differently from the primary. Each difference ends with its cause. */
import type { Socket } from 'node:net'
import mysql from 'mysql2/promise'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import type { Tidemark, TidemarkConfig } from '../../src/engines/mysql/index.ts'
import { type Cluster, startMysqlCluster } from '../../src/testing/index.ts'
import { portOf, until, withPort } from '../support/database.ts'
import { describeEachFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'
import { nodeOf, open, runAll, scalar, untilServedBy } from './open-database.ts'
import { statusOf } from './status-of.ts'

const REPLICA = 'replica-1'
const SCHEMA = [
  'CREATE TABLE here (node varchar(9), at datetime, FULLTEXT (node))',
  "INSERT INTO here VALUES ('replica', '2026-03-01 20:00')",
  "CREATE VIEW in_tokyo AS SELECT HOUR(CONVERT_TZ(at, '+00:00', 'Asia/Tokyo')) AS hour FROM here",
  'CREATE TABLE prices (cents int)',
  "CREATE VIEW free AS SELECT node FROM here WHERE IS_FREE_LOCK('job')",
]
const WHERE = 'SELECT node FROM here'
const LOAD_TOKYO = [
  "INSERT INTO mysql.time_zone VALUES (9001, 'N')",
  "INSERT INTO mysql.time_zone_transition_type VALUES (9001, 0, 32400, 0, 'JST')",
  // The zones that a server lacks are asked for again in turn, and this name comes first.
  "INSERT INTO mysql.time_zone_name VALUES ('Asia/Tokyo', 9001), ('UTC', 9001)",
]

type Pool = Tidemark['pool']
const nodeBehind = async (pool: Pool, sql = WHERE) => ((await pool.promise().query(sql))[0] as { node: string }[])[0]!.node
const untilOn = (node: string, pool: Pool, sql?: string) =>
  until(async () => (await nodeBehind(pool, sql)) === node, `the ${node} serves`)

describeEachFlavor('a replica that differs', flavor => {
  let cluster: Cluster
  const readOnly = flavor === 'mysql' ? 'super_read_only' : 'read_only'

  async function onOneConnection(node: string, ...statements: string[]): Promise<void> {
    const connection = await mysql.createConnection(cluster.url(node))
    for (const sql of statements) await connection.query(sql)
    await connection.end()
  }
  const writeToReplica = (...statements: string[]) =>
    onOneConnection(REPLICA, `SET GLOBAL ${readOnly} = OFF`, ...statements, `SET GLOBAL ${readOnly} = ON`)
  const opened = (config?: TidemarkConfig) => open(cluster, { guarantee: 'latest', ladder: undefined, ...config })

  beforeAll(async () => {
    cluster = await startMysqlCluster({ flavor, replicas: 1 })
    await onOneConnection('primary', ...SCHEMA, 'SET sql_log_bin = 0', "UPDATE here SET node = 'primary'")
    await cluster.caughtUp()
  }, MYSQL_START_MS)
  afterAll(() => cluster?.close())

  test('MATCH needs the hint or the read pool', async () => {
    const { db, log } = await opened()
    const search = `${WHERE} WHERE MATCH (node) AGAINST ('primary replica' IN BOOLEAN MODE)`
    await untilOn('replica', db.pool, `/* tidemark: replica */ ${search}`)
    await untilOn('replica', db.replica.pool, search)
    expect(log).toEqual([])

    expect(await nodeBehind(db.pool, search)).toBe('primary')
    expect(log).toEqual([expect.stringMatching(/MATCH.*tidemark: replica/)])
  })

  test('until the first list of views has arrived, the primary serves what may be a view', async () => {
    const relay = await tcpProxy(portOf(cluster.url('primary')))
    onTestFinished(() => relay.close())
    const held: Socket[] = []
    relay.onRequest = (chunk, upstream) => {
      if (chunk.includes('information_schema.TABLES')) held.push(upstream.pause())
    }
    const { db } = await opened({ primary: withPort(cluster.url('primary'), relay.port) })

    await untilOn('replica', db.replica.pool)
    for (let count = 0; count < 5; count++) expect(await nodeBehind(db.eventual.pool, 'SELECT node FROM free')).toBe('primary')

    relay.onRequest = undefined
    for (const socket of held) socket.resume()
    await untilOn('replica', db.pool)
  })

  test('a replica converts a time from the session’s zone', async () => {
    const { db, log } = await opened()
    await untilOn('replica', db.pool, `${WHERE} WHERE CONVERT_TZ(at, @@session.time_zone, '+00:00') IS NOT NULL`)
    expect(log).toEqual([])
  })

  test('the primary serves CONVERT_TZ and views while only it has a zone', async () => {
    await onOneConnection('primary', 'SET sql_log_bin = 0', ...LOAD_TOKYO)
    const { db, log } = await open(cluster)
    const reader = db.session()
    const reads = ['SELECT hour FROM in_tokyo', "SELECT HOUR(CONVERT_TZ(at, '+00:00', 'Asia/Tokyo')) FROM here"]

    await untilServedBy(reader, REPLICA, WHERE)
    for (const read of reads) expect(await scalar(db.eventual, read)).toBe(5)
    expect(await reader.transaction(each => scalar(each, reads[0]!), { readOnly: true })).toBe(5)
    expect(log).toEqual([expect.stringMatching(/replica-1 differ in the time zone.*mysql_tzinfo_to_sql/)])

    await writeToReplica('SET sql_log_bin = 0', 'START TRANSACTION', ...LOAD_TOKYO, 'COMMIT')
    for (const read of reads) expect(await untilServedBy(reader, REPLICA, read)).toEqual([5])
  })

  test('after a write to the replica, only the read pool uses it until the advice is followed', async () => {
    const { db, log } = await opened()
    await untilOn('replica', db.pool)
    await writeToReplica('INSERT INTO prices VALUES (1)')
    await until(() => nodeBehind(db.pool).then(() => log.length > 0), 'the difference is logged')

    const started = await opened()
    const balanced = await opened({ replicas: [{ ...nodeOf(cluster, REPLICA), balanced: true }] })
    for (const each of [db, started.db, balanced.db]) {
      await untilOn('replica', each.replica.pool)
      expect(await nodeBehind(each.pool)).toBe('primary')
    }

    const [, node, sql] = /errant transactions.*run on (it|the primary): (.*)/.exec(log[0]!)!
    expect((await statusOf(cluster)).findings).toEqual([expect.stringContaining(sql!)])
    await onOneConnection(node === 'it' ? REPLICA : 'primary', ...sql!.split('; '))
    await untilOn('replica', db.pool)
    expect((await statusOf(cluster)).findings).toEqual([])
  })

  const skip = (value: string) => ['STOP REPLICA', `SET GLOBAL replicate_events_marked_for_skip = ${value}`, 'START REPLICA']
  const [name, node, set, undo] =
    flavor === 'mysql'
      ? ['binlog_format', 'primary', ['SET GLOBAL binlog_format = STATEMENT'], ['SET GLOBAL binlog_format = ROW']]
      : ['replicate_events_marked_for_skip', REPLICA, skip('FILTER_ON_SLAVE'), skip('REPLICATE')]

  test('a variable that endangers the rows leaves the replica to the read pool', async () => {
    await runAll(cluster, node, ...set)
    const { db, log } = await opened()
    await untilOn('replica', db.replica.pool)
    expect(await nodeBehind(db.pool)).toBe('primary')
    expect(log).toEqual([expect.stringMatching(`replica-1 serves no reads of db.pool while .*${name}`)])
    expect((await statusOf(cluster)).findings).toEqual([expect.stringContaining(name)])

    await runAll(cluster, node, ...undo)
    await untilOn('replica', db.pool)
  })
})
