/** A single write and the query for its position travel as one request. To its caller it is a write like any other. */
import pg from 'pg'
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest'
import type { PostgresSession, Tidemark } from '../../../src/engines/postgres/index.ts'
import { parseLsn } from '../../../src/engines/postgres/server/wal/lsn.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openDatabase } from '../../support/database.ts'

const INSERT = 'INSERT INTO notes (body) VALUES ($1) RETURNING id, xmin::text AS xid'

let cluster: Cluster
let db: Tidemark
let session: PostgresSession
/** The application's own pool with one connection, so that the tests can reach that connection. */
let pool: pg.Pool
let wire: pg.Connection
/** How many requests the server has answered on the connection. */
let requests = 0

beforeAll(async () => {
  cluster = await startCluster({ replicas: 0 })
  await cluster.query(
    'primary',
    `CREATE EXTENSION pg_walinspect;
     CREATE TABLE notes (id serial, body text CHECK (body <> 'bad') UNIQUE DEFERRABLE INITIALLY DEFERRED)`,
  )
})
afterAll(() => cluster?.close())

beforeEach(async () => {
  await cluster.query('primary', 'TRUNCATE notes RESTART IDENTITY')
  pool = new pg.Pool({ connectionString: cluster.url('primary'), max: 1 })
  pool.on('connect', client => {
    wire = (client as unknown as pg.Client).connection.on('readyForQuery', () => requests++)
  })
  db = await openDatabase(cluster, { nodes: [{ name: 'primary', pool }], waitForCatalog: true })
  // The first write on a connection prepares Tidemark's statements.
  await db.session().query(INSERT, ['first'])
  session = db.session()
  requests = 0
})
afterEach(async () => {
  await db.close()
  await pool.end()
})

const bodies = async () =>
  (await cluster.query('primary', 'SELECT body FROM notes WHERE id > 1 ORDER BY id')).map(row => row.body)

function expectPosition(): void {
  expect([session.history.uncertain, session.history.writes.isZero]).toEqual([false, false])
}

/** Changes the next bytes on the connection that contain `from`. So the server fails at a chosen step of the request. */
function spoilOnce(from: string, to: string): void {
  const { stream } = wire
  const write = stream.write.bind(stream)
  stream.write = (bytes: Buffer) => {
    if (bytes.includes(from)) stream.write = write
    return write(Buffer.from(bytes.toString('latin1').replace(from, to), 'latin1'))
  }
}

test.each([
  ['a text', INSERT],
  ['a named statement', { name: 'insert', text: INSERT }],
  ['a statement with options', { text: INSERT, types: pg.types }],
])('%s is one request, and its position includes the commit record', async (_, input) => {
  for (const id of [2, 3]) {
    const [before] = await cluster.query('primary', 'SELECT pg_current_wal_flush_lsn()::text AS lsn')
    const result = await session.query(input, [`note ${id}`])
    expect(result).toMatchObject({ command: 'INSERT', rowCount: 1, rows: [{ id }] })
    const [commit] = await cluster.query<{ end_lsn: string }>(
      'primary',
      `SELECT end_lsn::text FROM pg_get_wal_records_info($1, pg_current_wal_flush_lsn()) WHERE record_type = 'COMMIT' AND xid = $2`,
      [before!.lsn, result.rows[0]!.xid],
    )
    expect(session.history.writes.entries[0]!.offset).toBeGreaterThanOrEqual(parseLsn(commit!.end_lsn))
  }
  expect(requests).toBe(2)
})

test.each([
  ['at once', 'bad', '23514'],
  ['at its commit', 'first', '23505'],
])('a write that fails %s has its own error, and a position', async (_, body, code) => {
  await expect(session.query(INSERT, [body])).rejects.toMatchObject({ code })
  expectPosition()
  await session.query(INSERT, ['next'])
  expect(await bodies()).toEqual(['next'])
})

test('a failure between BEGIN and COMMIT leaves no transaction open on a checked-out client', async () => {
  const client = await session.pool.connect()
  try {
    spoilOnce('COMMIT', 'COMMIX')
    await expect(client.query(INSERT, ['undone'])).rejects.toMatchObject({ code: '42601' })
    await client.query(INSERT, ['next'])
  } finally {
    client.release()
  }
  expect(await bodies()).toEqual(['next'])
})

test.each(['DISCARD ALL', 'DEALLOCATE tidemark_capture'])(
  "after %s behind Tidemark's back, the write runs once and has a position",
  async text => {
    await pool.query(text)
    expect((await session.query(INSERT, ['once'])).rows).toMatchObject([{ id: 2 }])
    expectPosition()
    requests = 0
    await session.query(INSERT, ['next'])
    expect([requests, await bodies()]).toEqual([1, ['once', 'next']])
  },
)

test('a trigger may close all cursors', async () => {
  await cluster.query(
    'primary',
    `CREATE FUNCTION close_all() RETURNS void LANGUAGE sql AS 'CLOSE ALL';
     CREATE FUNCTION tidy() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM close_all(); RETURN NEW; END $$;
     CREATE TRIGGER tidy BEFORE INSERT ON notes FOR EACH ROW EXECUTE FUNCTION tidy()`,
  )
  const later = await openDatabase(cluster, { pool: { max: 1 }, waitForCatalog: true })
  try {
    for (const body of ['a', 'b', 'c']) await later.session().query(INSERT, [body])
    expect(await bodies()).toEqual(['a', 'b', 'c'])
  } finally {
    await later.close()
    await cluster.query('primary', 'DROP FUNCTION tidy, close_all CASCADE')
  }
})

test("the application's transaction stays open, also when each statement needs a position", async () => {
  const undone = db.session(undefined, { guarantee: 'monotonic-reads' }).transaction(async tx => {
    await tx.query(INSERT, ['undone'])
    throw new Error('take it back')
  })
  await expect(undone).rejects.toThrow('take it back')
  expect(await bodies()).toEqual([])
})

test('a value or a row that the application cannot convert fails as with the driver', async () => {
  const fail = () => {
    throw new Error('cannot convert')
  }
  await expect(session.query({ text: INSERT, types: { getTypeParser: () => fail } }, ['kept'])).rejects.toThrow('cannot convert')
  expectPosition()
  await session.query(INSERT, ['next'])
  await expect(session.query(INSERT, [{ toPostgres: fail }])).rejects.toThrow('cannot convert')
  expectPosition()
  expect(await bodies()).toEqual(['kept', 'next'])
})

test('a statement that throws when the driver reads it leaves a checked-out client as it was', async () => {
  const unreadable = {
    text: INSERT,
    get name(): string {
      throw new Error('cannot read')
    },
  }
  const client = await session.pool.connect()
  try {
    await expect(client.query(unreadable, ['never'])).rejects.toThrow('cannot read')
    expect(Reflect.get(Reflect.get(pool, '_clients')[0] ?? {}, 'pipeline')).not.toBe(true)
  } finally {
    client.release()
  }
  await session.query(INSERT, ['next'])
  expect(await bodies()).toEqual(['next'])
})

test("the write's own query_timeout ends it", async () => {
  const slow = { text: 'INSERT INTO notes (body) SELECT $1 FROM pg_sleep(600)', query_timeout: 50 }
  await expect(session.query(slow, ['slow'])).rejects.toThrow('Query read timeout')
})
