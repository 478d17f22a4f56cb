/** With the driver's option `pipelining`, the statements that wait in a connection's queue share a round trip. */
import { createPool, type Pool, type PoolConnection } from 'mysql2/promise'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startMysqlCluster } from '../../src/testing/index.ts'
import { describeFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { whilePaused } from '../support/replicas.ts'
import { Wires } from '../support/wires.ts'
import { open, runAll } from './open-database.ts'

/** The first statement finds the queue empty, and is sent alone. */
const LABELS = ['alone', 'first-sent', 'between', 'last-sent']
const insert = (text: string) => `INSERT INTO notes (text) VALUES ('${text}')`
const count = (text: string) => `SELECT COUNT(*) AS count FROM notes WHERE text = '${text}'`

/** Sends all statements at once. Resolves to their first rows, counts of rows or error codes. */
function answersTo(connection: PoolConnection, statements: readonly string[]): Promise<unknown[]> {
  const send = (sql: string) =>
    connection.query(sql).then(
      ([rows]) => (Array.isArray(rows) ? rows[0] : rows.affectedRows),
      error => error.code,
    )
  return Promise.all(statements.map(send))
}

async function withConnection<T>(pool: Pool, work: (connection: PoolConnection) => Promise<T>): Promise<T> {
  const connection = await pool.getConnection()
  return await work(connection).finally(() => connection.release())
}

describeFlavor('mariadb', 'pipelined statements', flavor => {
  let cluster: Cluster
  let wires: Wires

  beforeAll(async () => {
    cluster = await startMysqlCluster({ flavor, replicas: 1 })
    const notes = 'CREATE TABLE notes (id int AUTO_INCREMENT PRIMARY KEY, text text NOT NULL)'
    await runAll(cluster, 'primary', notes, 'CREATE TABLE one AS SELECT 1 AS n')
    await cluster.caughtUp()
    wires = await Wires.before(cluster)
  }, MYSQL_START_MS)
  afterAll(async () => {
    await wires?.close()
    await cluster?.close()
  })

  async function openPool(): Promise<Pool> {
    const [primary, ...replicas] = cluster.nodes.map(name => ({ name, url: wires.urls[name]! }))
    const { db } = await open(cluster, { primary: primary!, replicas, pool: { pipelining: true } })
    return db.session().pool.promise()
  }

  test('writes share a trip, and their session reads them back', async () => {
    const pool = await openPool()

    await whilePaused(cluster, async () => {
      const write = () => withConnection(pool, connection => answersTo(connection, LABELS.map(insert)))
      expect(await wires.inOneTrip('primary', write)).toEqual([1, 1, 1, 1])

      const [counted] = await withConnection(pool, connection => answersTo(connection, [count('last-sent')]))
      expect(counted).not.toEqual({ count: 0 })
    })
  })

  test('reads share a trip to the replica, and FOUND_ROWS() tells of the last', async () => {
    const pool = await openPool()
    const reads = LABELS.map(label => `SELECT '${label}' AS label FROM one WHERE '${label}' <> 'last-sent'`)
    const read = () => withConnection(pool, connection => answersTo(connection, [...reads, 'SELECT FOUND_ROWS() AS found']))

    const answers = await wires.inOneTrip('replica-1', read)
    expect(answers).toEqual([{ label: 'alone' }, { label: 'first-sent' }, { label: 'between' }, undefined, { found: 0 }])
  })

  test('results and errors are those of a plain pool', async () => {
    const plain = createPool({ uri: cluster.url('primary'), pipelining: true })
    onTestFinished(() => plain.end())

    const run = (pool: Pool, label: string) => {
      const reads = [count(label), count(label), 'SELECT missing FROM one', count(label), count(label)]
      const write = [insert(label), 'INSERT INTO notes (text) VALUES (NULL)', insert(label), 'SELECT ROW_COUNT() AS n', ...reads]
      const statements = [...reads, ...write, 'BEGIN', ...write, 'ROLLBACK', ...write, 'SET autocommit = 0', ...write, 'ROLLBACK']
      return withConnection(pool, connection => answersTo(connection, [...statements, count(label)]))
    }

    const expected = await run(plain, 'plain')
    expect(expected).toEqual(expect.arrayContaining(['ER_BAD_FIELD_ERROR', 'ER_BAD_NULL_ERROR', { count: 6 }]))
    expect(await run(await openPool(), 'routed')).toEqual(expected)
  })
})
