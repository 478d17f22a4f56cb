/**
 * Commit wait between two instances that share nothing.
 * `test/postgres/guarantees/commit-wait.long.test.ts` covers the behavior that all engines have in common.
 */

import { once } from 'node:events'
import { type Connection, createConnection } from 'mysql2/promise'
import { expect, onTestFinished, test } from 'vitest'
import type { Tidemark } from '../../src/engines/mysql/index.ts'
import { showText, takeSlot } from '../../src/engines/mysql/server/entries.ts'
import { COMMITTED } from '../../src/index.ts'
import { until } from '../support/database.ts'
import { describeEachFlavor } from '../support/mysql-flavors.ts'
import { slowClock } from '../support/slow-clock.ts'
import { statusFindings } from '../support/status-findings.ts'
import { REPLICA, useLabelledCluster } from './labelled-cluster.ts'

const SCHEMA = [
  'CREATE TABLE items (id int PRIMARY KEY)',
  'CREATE FUNCTION add_item(n int) RETURNS int DETERMINISTIC BEGIN INSERT INTO items VALUES (n); RETURN 1; END',
]
const ADD = 'INSERT INTO items VALUES (?)'
const LOOK = 'SELECT node, (SELECT count(*) FROM items WHERE id = ?) AS n FROM here'

let ids = 0

async function look(db: Tidemark, id: number): Promise<{ readonly node: string; readonly n: number }> {
  const [rows] = await db.session().run(() => db.pool.promise().query(LOOK, [id]))
  return (rows as never[])[0]!
}

describeEachFlavor('commit wait', flavor => {
  const kit = useLabelledCluster(flavor, SCHEMA)
  const open = (commitWaitMs = 200, config = {}) => kit.open({ guarantee: 'commit-wait', commitWaitMs, ...config })
  const untilReplicaServes = (db: Tidemark) => until(async () => (await look(db, 0)).node === 'replica', 'the replica serves')

  const inOrder =
    (...texts: string[]) =>
    async (connection: Connection, id: number) => {
      for (const text of texts) await connection.query(text, text.includes('?') ? [id] : undefined)
    }

  test.each<[string, (connection: Connection, id: number, db: Tidemark) => Promise<unknown>]>([
    ['pool.query', (_, id, db) => db.pool.promise().query(ADD, [id])],
    ['execute', (connection, id) => connection.execute(ADD, [id])],
    ['a stored function', inOrder('SELECT add_item(?)')],
    ['a streamed row', (_, id, db) => once(db.pool.query('SELECT add_item(?)', [id]), 'result')],
    ['COMMIT', inOrder('BEGIN', ADD, 'COMMIT')],
    ['COMMIT AND CHAIN', inOrder('BEGIN', ADD, 'COMMIT AND CHAIN')],
    ['a second BEGIN', inOrder('BEGIN', ADD, 'BEGIN')],
    ['autocommit', inOrder('SET autocommit = 0', ADD, 'SET autocommit = 1')],
    [
      'a duplicate key',
      async (connection, id) => {
        await kit.cluster.query('primary', `INSERT INTO items VALUES (${id})`)
        await expect(connection.query(ADD, [id])).rejects.toThrow(/Duplicate/)
      },
    ],
  ])('another process sees what the response has revealed: %s', async (_, write) => {
    const [reader, writer, id] = [await open(), await open(), ++ids]
    const connection = await writer.pool.promise().getConnection()
    await untilReplicaServes(reader)
    await kit.cluster.pause(REPLICA)
    await look(reader, id)
    await write(connection, id, writer)
    expect(await look(reader, id)).toEqual({ node: 'primary', n: 1 })
    connection.release()
  })

  test('a statement that only changes its session is not held', async () => {
    const db = await open()
    const holds = ({ writes } = db.stats()) => (writes.reached['commit-wait'] ?? 0) + (writes.unreached['commit-wait'] ?? 0)
    const connection = await db.pool.promise().getConnection()
    const before = holds()
    await db.pool.promise().query('SET foreign_key_checks = 1')
    await inOrder(
      'SET @tenant = 7',
      'SET NAMES utf8mb4',
      'BEGIN',
      'SAVEPOINT a',
      "SELECT RELEASE_LOCK('job')",
      'COMMIT',
    )(connection, 0)
    expect(holds()).toBe(before)
    await connection.query('SET @added = add_item(?)', [++ids])
    expect(holds()).toBe(before + 1)
    connection.release()
  })

  test.each([100, 1_500])('a slow reader of a stream gets all %i rows that a write returns, in their order', async count => {
    const [db, id] = [await open(), ++ids]
    const others = Array.from({ length: count - 1 }, (_, at) => `SELECT ${at + 2}`)
    const stream = db.pool.query([`SELECT add_item(${id}) AS n`, ...others].join(' UNION ALL ')).stream({ highWaterMark: 1 })
    const numbers = []
    for await (const { n } of stream) numbers.push(Number(n))
    expect(numbers).toEqual(Array.from({ length: count }, (_, at) => at + 1))
  })

  test('a connection that has read on the primary does not go back', async () => {
    const [db, id] = [await open(10_000), ++ids]
    const connection = await db.pool.promise().getConnection()
    await untilReplicaServes(db)
    await kit.cluster.pause(REPLICA)
    await kit.cluster.query('primary', `INSERT INTO items VALUES (${id})`)
    await db.session().run(async () => {
      await db.pool.promise().query(`/* tidemark: primary */ ${LOOK}`, [id])
      expect((await connection.query(LOOK, [id]))[0]).toEqual([{ node: 'primary', n: 1 }])
    })
    expect((await db.session().run(() => connection.query(LOOK, [id])))[0]).toEqual([{ node: 'primary', n: 1 }])
    connection.release()
  })

  test('a write is acknowledged when the replica has it, which then serves; one that skips the wait is missed', async () => {
    const [reader, writer] = [await open(10_000, { clock: slowClock }), await open(10_000)]
    await untilReplicaServes(reader)
    const session = writer.session()
    await session.query(ADD, [++ids])
    expect(session.lastWrite).toMatchObject({ policy: 'commit-wait', acknowledged: true })
    expect(await look(reader, ids)).toEqual({ node: 'replica', n: 1 })
    await kit.cluster.pause(REPLICA)
    await session.query(ADD, [++ids], { writePolicy: COMMITTED })
    expect(await look(reader, ids)).toEqual({ node: 'replica', n: 0 })
  })

  test('db.status() and tidemark status name the connection that keeps a replica out', async () => {
    const other = await createConnection(kit.cluster.url('primary'))
    onTestFinished(() => other.end())
    const query = async (sql: string) => (await other.query(sql))[0] as never
    await showText(query, undefined, 'tidemark cw 200 /')
    await takeSlot(query)
    await query('SET SESSION wait_timeout = DEFAULT')
    const db = await open()
    await expect
      .poll(() => statusFindings(kit.cluster.urls, [db]))
      .toMatch(/is out of sync.*\(connection \d+.*other processes find it healthy/)
    const outOfSync = () => db.wake().then(() => db.status()[1]!.outOfSync)
    await expect.poll(outOfSync).toEqual({ reason: 'not-waited-for', because: expect.stringMatching(/connection \d+/) })
  })

  test.each([1, 2])('the error of a full pool of %i names held writes as its cause, if there are any', async connectionLimit => {
    const db = await open(10_000, { pool: { connectionLimit, waitForConnections: false } })
    const other = connectionLimit > 1 ? await db.pool.promise().getConnection() : undefined
    await other?.query(ADD, [++ids])
    const connection = await db.pool.promise().getConnection()
    await connection.query(ADD, [++ids])
    const refusal = () =>
      db.pool
        .promise()
        .query(ADD, [++ids])
        .catch(error => error)
    expect(await refusal()).not.toHaveProperty('cause')
    await kit.cluster.pause(REPLICA)
    const held = connection.query(ADD, [++ids]).finally(() => connection.release())
    await expect.poll(refusal).toMatchObject({
      message: 'No connections available.',
      cause: { message: expect.stringContaining('commit wait held writes') },
    })
    await Promise.all([kit.cluster.resume(REPLICA), held])
    other?.release()
  })
})
