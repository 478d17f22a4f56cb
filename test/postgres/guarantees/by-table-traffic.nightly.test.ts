/**
 * Tries to make reading by table miss a commit. Writers mix asynchronous and two-phase commits, savepoints, long transactions and DDL,
 * while the library and the proxy read each write back from a lagging replica.
 */
import { randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { expect, onTestFinished, test } from 'vitest'
import { tidemark } from '../../../src/engines/postgres/index.ts'
import { grantsFor } from '../../../src/engines/postgres/server/grants/grants.ts'
import { tableLogGrantsFor } from '../../../src/engines/postgres/server/grants/table-log-grants.ts'
import { openProxy } from '../../../src/proxy/open-proxy.ts'
import { startCluster } from '../../../src/testing/index.ts'
import { PATIENCE_MS } from '../../support/patience.ts'

const WRITERS = [0, 1, 2, 3, 4, 5, 6, 7]
const WRITES_EACH = 30
const SETTINGS = { max_prepared_transactions: '10', wal_writer_delay: '100ms', hot_standby_feedback: 'on' }

const oneIn = (times: number) => randomInt(times) === 0

/** Each writer has a view over one of two tables, and a table with two levels of partitions. */
const schemaOf = (id: number) => `
  CREATE TABLE a${id} AS SELECT 0 AS n; CREATE TABLE b${id} AS SELECT 0 AS n; CREATE VIEW view${id} AS TABLE a${id};
  CREATE TABLE top${id} (n int) PARTITION BY LIST (n);
  CREATE TABLE middle${id} PARTITION OF top${id} DEFAULT PARTITION BY LIST (n);
  CREATE TABLE leaf${id} PARTITION OF middle${id} DEFAULT`

/** Both make the view show the table that is then named `to`. */
function ddlOf(id: number, to: string): string {
  if (oneIn(2)) return `CREATE OR REPLACE VIEW view${id} AS TABLE ${to}${id}`
  return `ALTER TABLE a${id} RENAME TO c${id}; ALTER TABLE b${id} RENAME TO a${id}; ALTER TABLE c${id} RENAME TO b${id}`
}

async function commit(client: pg.PoolClient, id: number, statements: string[]): Promise<void> {
  await client.query(`BEGIN; SET LOCAL synchronous_commit = ${oneIn(2)}; ${'SAVEPOINT s;'.repeat(randomInt(3))}`)
  for (const sql of statements) await client.query(sql)
  if (oneIn(3)) await sleep(randomInt(400))
  const ends = oneIn(25) ? [`PREPARE TRANSACTION '${id}'`, `COMMIT PREPARED '${id}'`] : ['COMMIT']
  for (const sql of ends) await client.query(sql)
}

test('no read misses a commit', { timeout: 20 * PATIENCE_MS }, async () => {
  const cluster = await startCluster({ replicas: 1, settings: SETTINGS })
  onTestFinished(() => cluster.close())
  const padding = 'CREATE TABLE noise (n int); CREATE TABLE padding AS SELECT generate_series(1, 20000) AS n'
  for (const sql of [grantsFor(['postgres']), tableLogGrantsFor(['postgres']), padding, ...WRITERS.map(schemaOf)])
    await cluster.query('primary', sql)
  await cluster.caughtUp()

  const config = { nodes: cluster.urls, pollTimeoutMs: PATIENCE_MS }
  await using byDefault = await tidemark(config)
  await using always = await tidemark({ ...config, latestByTable: true })
  const proxy = await openProxy({ ...config, port: 0 })
  const [writers, proxied, unchecked] = [cluster.url('primary'), proxy.url, cluster.url('replica-1')].map(connectionString =>
    new pg.Pool({ connectionString }).on('error', () => {}),
  ) as [pg.Pool, pg.Pool, pg.Pool]
  onTestFinished(() => Promise.all([writers, proxied, unchecked].map(pool => pool.end())).then(() => proxy.close()))
  await cluster.lag('replica-1', 150)

  const readers = [byDefault.pool, always.pool, proxied, unchecked].map(pool => ({ pool, missed: 0, onReplica: 0 }))
  const acknowledged = new Map<string, number>()
  const replicaPort = Number(new URL(cluster.url('replica-1')).port)
  async function read(relation: string): Promise<void> {
    const least = acknowledged.get(relation) ?? 0
    // The padding makes a read worth more than a look at the log.
    const text = `SELECT coalesce(max(n), 0) AS n, (SELECT sum(n) FROM padding), inet_server_port() AS port FROM ${relation}`
    const reads = readers.map(async reader => {
      const [row] = (await reader.pool.query(text)).rows
      reader.missed += Number(row.n < least)
      reader.onReplica += Number(row.port === replicaPort)
    })
    await Promise.all(reads)
  }

  async function write(id: number): Promise<void> {
    const client = await writers.connect()
    for (let n = 1, table = 'a'; n <= WRITES_EACH; n++) {
      await sleep(randomInt(300, 2_500))
      const relation = oneIn(3) ? `top${id}` : `view${id}`
      const hasDdl = relation.startsWith('view') && oneIn(20)
      if (hasDdl) table = table === 'a' ? 'b' : 'a'
      const target = relation.startsWith('view') ? table : oneIn(2) ? 'middle' : 'leaf'
      await commit(client, id, [...(hasDdl ? [ddlOf(id, table)] : []), `INSERT INTO ${target}${id} VALUES (${n})`])

      acknowledged.set(relation, n)
      for (const afterMs of [0, randomInt(60)]) await sleep(afterMs).then(() => read(relation))
    }
    client.release()
  }

  let isWriting = true
  const repeat = async (everyMs: number, work: () => Promise<unknown>) => {
    while (isWriting) await Promise.all([work(), sleep(randomInt(everyMs))])
  }
  await Promise.all([
    Promise.all(WRITERS.map(write)).finally(() => (isWriting = false)),
    repeat(60, () => writers.query('INSERT INTO noise VALUES (1)')),
    repeat(4_000, () => writers.query('VACUUM ANALYZE noise')),
    repeat(60, () => read(`${oneIn(2) ? 'top' : 'view'}${randomInt(WRITERS.length)}`)),
  ])

  expect(readers.map(({ missed }) => missed > 0)).toEqual([false, false, false, true])
  expect(readers.map(({ onReplica }) => onReplica)).not.toContain(0)
})
