/** A named statement gives the columns that it would give with the driver alone, also after they have changed. */
import pg from 'pg'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openDatabase } from '../../support/database.ts'

let cluster: Cluster
let db: Tidemark
let plain: pg.Client

beforeAll(async () => {
  cluster = await startCluster({ replicas: 0 })
})
beforeEach(async () => {
  await cluster.query('primary', 'DROP TABLE IF EXISTS notes')
  await cluster.query('primary', 'CREATE TABLE notes (id int PRIMARY KEY, body text, at date)')
  await cluster.query('primary', `INSERT INTO notes VALUES (1, 'one', '2026-01-01'), (2, NULL, NULL)`)
  db = await openDatabase(cluster, { pool: { max: 1 }, waitForCatalog: true })
  plain = new pg.Client({ connectionString: cluster.url('primary') })
  await plain.connect()
})
afterEach(async () => {
  await plain.end()
  await db.close()
})
afterAll(async () => {
  await cluster?.close()
})

/** Runs a statement three times, so that the last run uses a prepared one. */
async function runThrice(config: pg.QueryConfig, on: { query(config: pg.QueryConfig): Promise<pg.QueryResult> } = db.eventual) {
  await on.query(config)
  await on.query(config)
  return { result: await on.query(config) }
}

describe('the result is the driver’s own', () => {
  test.each([
    ['rows, with a null', 'SELECT id, body, at FROM notes ORDER BY id'],
    ['no rows', 'SELECT id, body FROM notes WHERE id = 0'],
    ['no columns', 'SELECT FROM notes'],
    ['two columns of one name', 'SELECT id, body AS id FROM notes ORDER BY 1'],
    ['a write without rows', `UPDATE notes SET body = 'new' WHERE id = 1`],
    ['a write with rows', `UPDATE notes SET body = 'new' WHERE id = 1 RETURNING *`],
  ])('%s', async (_, text) => {
    const { result } = await runThrice({ name: 'asked', text })
    const { command, rowCount, fields, rows } = await plain.query({ name: 'asked', text })
    expect(result).toMatchObject({ command, rowCount })
    expect(result.rows).toEqual(rows)
    expect(result.fields).toEqual(fields)
  })

  test('after somebody has changed a result and a type parser', async () => {
    const config = { name: 'asked', text: 'SELECT id, at FROM notes WHERE id = 1' }
    const { result } = await runThrice(config)
    result.fields[0]!.name = 'changed'
    result.fields.pop()
    const parser = pg.types.getTypeParser(pg.types.builtins.DATE)
    pg.types.setTypeParser(pg.types.builtins.DATE, text => `on ${text}`)
    try {
      expect((await db.eventual.query(config)).rows).toEqual([{ id: 1, at: 'on 2026-01-01' }])
    } finally {
      pg.types.setTypeParser(pg.types.builtins.DATE, parser)
    }
  })
})

describe('columns that change', () => {
  const config = { name: 'asked', text: 'SELECT * FROM notes WHERE id = 1' }
  const MIGRATION = 'ALTER TABLE notes DROP COLUMN at; ALTER TABLE notes RENAME COLUMN body TO contents'

  test('by a migration', async () => {
    await runThrice(config)
    await cluster.query('primary', MIGRATION)
    // The server refuses the old plan. The driver's own clients get the same error.
    await db.eventual.query(config).catch(error => expect(error).toMatchObject({ routine: 'RevalidateCachedQuery' }))
    const { result } = await runThrice(config)
    expect(result.rows).toEqual([{ id: 1, contents: 'one' }])
  })

  test('when the statement is prepared anew after a user has discarded it', async () => {
    await runThrice(config)
    const client = await db.pool.connect()
    await client.query('DISCARD ALL')
    client.release()
    await cluster.query('primary', MIGRATION)
    const rows = await db.eventual.query({ ...config, rowMode: 'array' })
    expect(rows.rows).toEqual([[1, 'one']])
    expect((await db.eventual.query(config)).rows).toEqual([{ id: 1, contents: 'one' }])
  })

  test('when an application makes the driver prepare the statement anew', async () => {
    const client = await db.pool.connect()
    await runThrice(config, client)
    await cluster.query('primary', MIGRATION)
    await client.query('DEALLOCATE asked')
    const { connection } = client as unknown as { connection: { parsedStatements: Record<string, unknown> } }
    delete connection.parsedStatements.asked
    expect((await client.query({ ...config, rowMode: 'array' })).rows).toEqual([[1, 'one']])
    expect((await client.query(config)).rows).toEqual([{ id: 1, contents: 'one' }])
    client.release()
  })

  test('because SQL has prepared another statement with the driver’s name', async () => {
    const client = await db.pool.connect()
    await runThrice(config, client)
    await client.query('DEALLOCATE asked')
    await client.query(`PREPARE asked AS SELECT 'x' AS other`)
    expect((await client.query(config)).rows).toEqual([{ other: 'x' }])
    client.release()
  })

  test('because the server would cut two long names to the same one', async () => {
    const common = 'read_the_note_'.repeat(5)
    const query = (what: string) => db.eventual.query({ name: common + what, text: `SELECT ${what} FROM notes WHERE id = 1` })
    for (let i = 0; i < 3; i++) expect((await query('body')).rows).toEqual([{ body: 'one' }])
    const others = await Promise.all(Array.from({ length: 6 }, () => query('id')))
    for (const { rows } of others) expect(rows).toEqual([{ id: 1 }])
    expect((await query('body')).rows).toEqual([{ body: 'one' }])
  })

  test('because the statement returns what another one has defined', async () => {
    const client = await db.pool.connect()
    const next = { name: 'next', text: 'FETCH 1 FROM found' }
    await client.query('BEGIN')
    await client.query('DECLARE found CURSOR FOR SELECT id FROM notes')
    expect((await runThrice(next, client)).result.fields).toMatchObject([{ name: 'id' }])
    await client.query('CLOSE found')
    await client.query(`DECLARE found CURSOR FOR SELECT 'x' AS other`)
    expect((await client.query(next)).rows).toEqual([{ other: 'x' }])
    await client.query('COMMIT')
    client.release()
  })
})
