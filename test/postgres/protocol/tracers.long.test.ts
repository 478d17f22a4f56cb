/** Each way in which a tracer can add a comment to a query. `proof/environments` has the real tracers. */
import pg from 'pg'
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { quorum } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting } from '../../support/database.ts'

type Query = { text: string } & Record<string, unknown>
type AddComment = (query: Query, text: string) => object

const COMMENT = "/*service='shop'*/ "
const SAVE = 'INSERT INTO notes VALUES ($1) RETURNING id'
const IN_TOKYO = "SET TIME ZONE 'Asia/Tokyo'"
const DAY = 'SELECT at::date::text AS day FROM orders'
const SET_TENANT = "SET app.tenant = 'ann'"
const TENANT = "/* tidemark: primary */ SELECT coalesce(current_setting('app.tenant', true), '') AS tenant"
/** A late poll on a busy machine must not change where a read runs. */
const PATIENT = { pollTimeoutMs: 60_000, connectTimeoutMs: 60_000 }

const TRACERS: Record<string, AddComment> = {
  'edits the text': (query, text) => Object.assign(query, { text }),
  'replaces the text with a getter': (query, text) => Object.defineProperty(query, 'text', { get: () => text }),
  'makes a plain copy': (query, text) => ({ ...query, text }),
  'makes a copy of the same class': (query, text) => Object.assign(Object.create(Object.getPrototypeOf(query)), query, { text }),
}

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query(
    'primary',
    `CREATE TABLE notes (id int); CREATE VIEW recent AS SELECT * FROM notes;
     CREATE TABLE orders AS SELECT timestamptz '2026-01-01 20:00Z' AS at`,
  )
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

/** Wraps the driver's `query` until the test ends. */
function trace(addComment: AddComment): void {
  const { query } = pg.Client.prototype
  function traced(this: pg.Client, input: string | Query, ...rest: unknown[]) {
    const given = typeof input === 'string' ? { text: input } : input
    return Reflect.apply(query, this, [addComment(given, COMMENT + given.text), ...rest])
  }
  Object.assign(pg.Client.prototype, { query: traced })
  onTestFinished(() => void Object.assign(pg.Client.prototype, { query }))
}

/** Runs the statements on one client, and returns the rows of the last one. */
async function onClient(db: Tidemark, ...statements: (string | pg.QueryConfig | pg.QueryArrayConfig)[]): Promise<unknown[]> {
  const client = await db.session().pool.connect()
  try {
    let rows: unknown[] = []
    for (const statement of statements) rows = (await client.query(statement)).rows
    return rows
  } finally {
    client.release()
  }
}

describe.each(Object.entries(TRACERS))('with a tracer that %s', (_, addComment) => {
  beforeEach(() => trace(addComment))

  test("a client's settings reach its own statements, and not the next user's", async () => {
    await using db = await openWaiting(cluster, { ...PATIENT, pool: { max: 1 } })
    expect(await onClient(db, IN_TOKYO, DAY)).toEqual([{ day: '2026-01-02' }])

    await onClient(db, SET_TENANT)
    expect(await onClient(db, TENANT)).toEqual([{ tenant: '' }])
  })

  test('a write keeps the comment and gets its position', async () => {
    await using db = await openWaiting(cluster, PATIENT)
    const session = db.session()
    const text = `${SAVE}, current_query()`

    expect((await session.query(text, [1])).rows).toEqual([{ id: 1, current_query: COMMENT + text }])
    expect(session.history.uncertain).toBe(false)
  })

  test('a named statement can be reused, inside and outside a transaction', async () => {
    await using db = await openWaiting(cluster, { ...PATIENT, pool: { max: 1 } })
    const save = { name: 'save', text: SAVE, values: [2] }
    const find = { name: 'find', text: 'SELECT DISTINCT id FROM recent WHERE id = $1', values: [2] }

    for (const statement of [save, find, save, find]) {
      expect((await db.session().query(statement)).rows).toEqual([{ id: 2 }])
      await onClient(db, 'BEGIN', statement, 'COMMIT')
      await cluster.caughtUp()
    }
    expect(save.text).toBe(SAVE)
  })

  test('rowMode and query_timeout apply', async () => {
    await using db = await openWaiting(cluster, { ...PATIENT, pool: { query_timeout: 60_000 } })
    const asArrays = { text: SAVE, values: [3], rowMode: 'array' as const }
    expect((await db.session().query(asArrays)).rows).toEqual([[3]])
    expect(await onClient(db, 'BEGIN', asArrays)).toEqual([[3]])

    const slow = { text: 'INSERT INTO notes SELECT 4 FROM pg_sleep($1)', values: [3_600], query_timeout: 50 }
    await expect(db.session().query(slow)).rejects.toThrow('Query read timeout')
  })

  test('a quorum read can follow a monotonic read, which prepares the same position query', async () => {
    await using db = await openWaiting(cluster, { ...PATIENT, pool: { max: 1 } })
    await db.session(undefined, { guarantee: 'monotonic-reads' }).query(DAY)

    const session = db.session(undefined, { ladder: [quorum(2, { timeoutMs: 20_000 })] })
    expect((await session.query(DAY)).rowCount).toBe(1)
    expect(session.lastOutcome?.reroutes).toBe(0)
  })
})

describe("with a wrapper that drops Tidemark's statements", () => {
  const keepSomeOptions: AddComment = ({ name, values, types, callback }, text) => ({ text, name, values, types, callback })

  test('a read that lost its settings fails, and later reads get them in separate requests', async () => {
    await using db = await openWaiting(cluster, PATIENT)
    await onClient(db, IN_TOKYO, DAY)
    trace(query => keepSomeOptions(query, query.text))

    await expect(onClient(db, IN_TOKYO, DAY)).rejects.toThrow("Tidemark's own statements got no answer")
    expect(await onClient(db, IN_TOKYO, DAY)).toEqual([{ day: '2026-01-02' }])
  })

  test('a connection that lost its reset is not reused', async () => {
    await using db = await openWaiting(cluster, { ...PATIENT, pool: { max: 1 } })
    const client = await db.pool.connect()
    await client.query(SET_TENANT)
    trace(query => keepSomeOptions(query, query.text))
    client.release()

    expect(await onClient(db, TENANT)).toEqual([{ tenant: '' }])
  })
})
