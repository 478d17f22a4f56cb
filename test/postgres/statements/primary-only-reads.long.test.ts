/** Statements that look like reads but write, or that give a different answer on each server. */
import type pg from 'pg'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { PostgresSession, Tidemark } from '../../../src/engines/postgres/index.ts'
import { primary } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, until } from '../../support/database.ts'

let cluster: Cluster
let db: Tidemark

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { max_prepared_transactions: '10' } })
  await cluster.query(
    'primary',
    `CREATE TABLE notes (id int, body text);
     INSERT INTO notes VALUES (1, 'first');
     CREATE SEQUENCE numbers;
     CREATE EXTENSION dblink;
     CREATE FUNCTION noted(int) RETURNS boolean VOLATILE LANGUAGE sql AS 'INSERT INTO notes VALUES ($1) RETURNING true';
     CREATE DOMAIN watched AS int CHECK (noted(VALUE));
     CREATE TABLE boxes (item watched, items watched[]);
     INSERT INTO boxes VALUES (1, '{1}');
     CREATE FUNCTION elsewhere(text) RETURNS text STABLE LANGUAGE sql AS $$ SELECT dblink_exec($1, 'INSERT INTO notes VALUES (7)') $$;
     ALTER FUNCTION dblink_exec(text) STABLE;
     ALTER FUNCTION dblink_exec(text, boolean) STABLE;
     ALTER FUNCTION dblink_exec(text, text) STABLE;
     ALTER FUNCTION dblink_exec(text, text, boolean) STABLE`,
  )
  await cluster.caughtUp()
  db = await openWaiting(cluster)
})
afterAll(async () => {
  await db?.close()
  await cluster?.close()
})

describe('what each server answers differently is read from the primary', () => {
  test('where a sequence is: replicas are up to 32 numbers ahead', async () => {
    await cluster.query('primary', `SELECT nextval('numbers')`)
    await cluster.caughtUp()
    expect((await db.session().query('SELECT last_value::int FROM numbers')).rows).toEqual([{ last_value: 1 }])
  })

  test('its replication slots', async () => {
    await cluster.query('primary', `SELECT pg_create_physical_replication_slot('one_more')`)
    const { rows } = await db.session().query(`SELECT slot_name FROM pg_replication_slots WHERE slot_name = 'one_more'`)
    expect(rows).toHaveLength(1)
  })

  test('its settings', async () => {
    await cluster.query('primary', `ALTER SYSTEM SET work_mem = '5MB'`)
    await cluster.query('primary', 'SELECT pg_reload_conf()')
    await until(async () => (await cluster.query('primary', 'SHOW work_mem'))[0]!.work_mem === '5MB', 'it has been loaded')
    const session = db.session()
    await until(
      async () => (await session.query('SHOW work_mem', [], { on: 'primary' })).rows[0]!.work_mem === '5MB',
      'everywhere',
    )
    expect((await session.query('SHOW work_mem')).rows).toEqual([{ work_mem: '5MB' }])
    expect((await session.query(`SELECT current_setting('work_mem') AS it`)).rows).toEqual([{ it: '5MB' }])
    expect((await session.query(`SELECT setting FROM pg_settings WHERE name = 'work_mem'`)).rows).toEqual([{ setting: '5120' }])
  })

  test('but not a setting of your own, nor one that a transaction on a replica reads', async () => {
    const session = db.session()
    await session.query(`SELECT current_setting('app.tenant', true)`)
    expect(session.lastOutcome!.node).toBe('replica-1')
    await session.transaction(
      async transaction => {
        expect((await transaction.query('SELECT pg_is_in_recovery() AS it')).rows).toEqual([{ it: true }])
        expect((await transaction.query('SHOW transaction_read_only')).rows).toEqual([{ transaction_read_only: 'on' }])
      },
      { readOnly: true },
    )
  })
})

/** Its own writes are in the session: a read from a replica would miss them otherwise. */
async function expectWritten(session: PostgresSession, work: () => Promise<unknown>): Promise<void> {
  const count = async () => (await cluster.query<{ n: number }>('primary', 'SELECT count(*)::int AS n FROM notes'))[0]!.n
  const [before, known] = [await count(), session.history]
  await work()
  expect(await count()).toBeGreaterThan(before)
  expect(session.history.uncertain || !known.writes.includes(session.history.writes)).toBe(true)
}

describe('a statement that writes is recorded in its session', () => {
  test.each([
    `SELECT pg_input_is_valid('1', 'watched')`,
    `SELECT array_append(items, '3') FROM boxes`,
    `SELECT items || '{3}' FROM boxes`,
    `SELECT (json_populate_record(b, '{"item": 3}')).item FROM boxes b`,
    `SELECT count(*) FROM boxes WHERE items = '{3}'`,
  ])('a domain whose check writes: %s', async text => {
    const session = db.session()
    await expectWritten(session, () => session.query(text, [], { ladder: [primary()] }))
  })

  test.each([
    ['STABLE', `SELECT dblink_exec($1, 'INSERT INTO notes VALUES (8)')`],
    ['a hint', `/* tidemark: replica */ SELECT dblink_exec($1, 'INSERT INTO notes VALUES (9)')`],
    ['a hint for what calls it', '/* tidemark: replica */ SELECT elsewhere($1)'],
  ])('on another server, behind %s', async (_, text) => {
    const session = db.session()
    await expectWritten(session, () => session.query(text, [cluster.url('primary')]))
  })

  test('on another server, with an option', async () => {
    const session = db.session()
    await expectWritten(session, () => session.query('SELECT elsewhere($1)', [cluster.url('primary')], { on: 'replica' }))
  })

  test('after a string that does not end where it seems to', async () => {
    const session = db.session()
    const client = await session.pool.connect()
    try {
      await client.query('SET standard_conforming_strings = off')
      // The string ends in front of the semicolon.
      await expectWritten(session, () => client.query(`SELECT '\\' || '; INSERT INTO notes VALUES (10); --'`))
    } finally {
      client.release()
    }
  })
})

test('a transaction that one session prepares and another commits is seen by both', async () => {
  const [author, other] = [db.session(), db.session()]
  const client = await author.pool.connect()
  await client.query('BEGIN')
  await client.query(`INSERT INTO notes VALUES (20, 'prepared')`)
  await client.query(`PREPARE TRANSACTION 'by the author'`)
  client.release()
  await cluster.caughtUp()
  await cluster.pause('replica-1')
  try {
    await other.query(`COMMIT PREPARED 'by the author'`)
    for (const [name, session] of Object.entries({ author, other })) {
      const { rows }: pg.QueryResult = await session.query('SELECT body FROM notes WHERE id = 20')
      expect(rows, name).toEqual([{ body: 'prepared' }])
    }
  } finally {
    await cluster.resume('replica-1')
  }
})

test('a hint beside what a user has typed decides nothing', async () => {
  await cluster.query(
    'primary',
    `CREATE FUNCTION on_replica() RETURNS boolean VOLATILE LANGUAGE sql AS 'SELECT pg_is_in_recovery()'`,
  )
  await cluster.caughtUp()
  const query = async (text: string) => (await db.session().query(text)).rows
  // Control: at the beginning, and alone in its comment, it decides.
  expect(await query('/* tidemark: replica */ SELECT on_replica() AS it')).toEqual([{ it: true }])
  expect(await query('SELECT on_replica() AS it /* tidemark: replica */')).toEqual([{ it: false }])
  const session = db.session()
  await session.query('SELECT body FROM notes /* search: tidemark: primary */')
  expect(session.lastOutcome!.node).toBe('replica-1')
})
