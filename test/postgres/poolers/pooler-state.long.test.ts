/** Transactions, session state and errors behind a real PgBouncer, in both of its modes. */

import { Socket } from 'node:net'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { systemClock } from '../../../src/core/time/clock.ts'
import { probePoolMode } from '../../../src/engines/postgres/connections/identify/pool-mode.ts'
import type { TidemarkConfig } from '../../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, portOf, until } from '../../support/database.ts'
import { partsOf } from '../../support/inside.ts'
import { pgBouncerMissing, pgBouncerTracksStatements, type Settings, startPgBouncer } from '../../support/pgbouncer.ts'

if (pgBouncerMissing !== undefined) console.warn(`test/postgres/poolers/pooler-state.long.test.ts: ${pgBouncerMissing}`)

const SCHEMA = `
  CREATE TABLE notes (id int); CREATE TABLE stamped (id int);
  CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN SET TIME ZONE 'Asia/Tokyo'; RETURN NEW; END $$;
  CREATE TRIGGER stamp BEFORE INSERT ON stamped FOR EACH ROW EXECUTE FUNCTION stamp()`
const TRIGGERED = 'INSERT INTO stamped VALUES (1)'
const TRACKED = `/* tidemark: primary */ SELECT current_setting('TimeZone') AS zone, current_setting('DateStyle') AS style,
  current_setting('application_name') AS name`
const TENANT = "SELECT coalesce(current_setting('app.tenant', true), '') AS tenant"
const PATIENT = { pollTimeoutMs: 60_000, connectTimeoutMs: 60_000 }

let cluster: Cluster

async function poolerFor(node: string, settings: Settings, connectQuery?: string) {
  const pooler = await startPgBouncer(cluster.url(node), { settings: { default_pool_size: 10, ...settings }, connectQuery })
  onTestFinished(() => pooler.close())
  return pooler
}

/** A database and a plain pool, each with one connection through the same pooler to the primary. */
async function open(settings: Settings, pool: TidemarkConfig['pool'] = {}, connectQuery?: string) {
  const pooler = await poolerFor('primary', settings, connectQuery)
  const db = await openWaiting(cluster, { ...PATIENT, nodes: [{ name: 'primary', url: pooler.url }], pool: { max: 1, ...pool } })
  const plain = new pg.Pool({ connectionString: pooler.url, max: 1 })
  onTestFinished(async () => void (await Promise.all([db.close(), plain.end()])))
  return { db, plain, pooler }
}

/** Runs the statements on one client, and returns what each has answered. */
async function answersTo(pool: pg.Pool, statements: readonly (string | pg.QueryConfig)[]): Promise<unknown[]> {
  const brief = ({ command, rows }: pg.QueryResult) => ({ command, rows })
  const client = await pool.connect()
  const answers: unknown[] = []
  for (const statement of statements) {
    const answer = await client.query(statement).then(
      result => (Array.isArray(result) ? result.map(brief) : brief(result)),
      ({ code, position, message }) => ({ code, position, message }),
    )
    answers.push(answer)
  }
  client.release()
  return answers
}

/** Uses two sessions of a pooler at once, so that both get this `application_name`. */
async function nameBothSessions(url: string, application_name: string): Promise<void> {
  const clients = [1, 2].map(() => new pg.Client({ connectionString: url, application_name }))
  for (const client of clients) await client.connect()
  for (const text of ['BEGIN', 'COMMIT']) await Promise.all(clients.map(client => client.query(text)))
  for (const client of clients) await client.end()
}

describe.skipIf(pgBouncerMissing)('behind PgBouncer', () => {
  beforeAll(async () => {
    cluster = await startCluster({ replicas: 1 })
    await cluster.query('primary', SCHEMA)
    await cluster.caughtUp()
  })
  afterAll(() => cluster?.close())

  describe.each(['session', 'transaction'])('in %s mode', pool_mode => {
    test('a BEGIN that must be a whole request answers as with a plain pool', async () => {
      const { db, plain } = await open({ pool_mode })
      const transactions = [
        ["BEGIN; SET LOCAL app.tenant = '7'", TENANT, 'COMMIT', TENANT],
        ['BEGIN READ ONLY; SET LOCAL jit = off', 'INSERT INTO notes VALUES (1)', 'ROLLBACK'],
        // The server refuses the second text after a snapshot.
        ['BEGIN; SET LOCAL jit = off', 'SET TRANSACTION ISOLATION LEVEL SERIALIZABLE', 'SHOW transaction_isolation', 'COMMIT'],
        ['BEGIN; SELECT missing FROM notes', TENANT, 'COMMIT', TENANT],
        ['SELECT 1 / 0; BEGIN', TENANT],
        [{ text: 'BEGIN; SELECT $1::int', values: [1] }, TENANT],
        [{ text: 'BEGIN', rows: 10 }, 'SAVEPOINT inside', 'COMMIT'],
      ]

      for (const statements of transactions)
        expect(await answersTo(db.session().pool, statements)).toEqual(await answersTo(plain, statements))
    })

    test('a parameter without a value fails as with a plain pool', async () => {
      const { db, plain } = await open({ pool_mode })

      for (const text of ['SELECT id FROM notes WHERE id = $1', 'INSERT INTO notes VALUES ($1)', 'SELECT $2::int']) {
        const statements = [text, TENANT, 'BEGIN', text, TENANT, 'ROLLBACK']
        expect(await answersTo(db.session().pool, statements)).toEqual(await answersTo(plain, statements))
        await expect(db.session().query(text, [])).rejects.toMatchObject({ code: '42P02' })
      }
    })

    test('writes with a trigger share one login, and leave the startup parameters as they were', async () => {
      const logins = new Set<pg.ClientBase>()
      const { db } = await open({ pool_mode }, { application_name: 'shop', onConnect: client => void logins.add(client) })
      const { rows: before } = await db.pool.query(TRACKED)

      for (let n = 0; n < 10; n++) await db.session().query(TRIGGERED)

      expect((await db.pool.query(TRACKED)).rows).toEqual(before)
      expect(before[0].name).toBe('shop')
      expect(logins.size).toBe(1)
    })

    test("the next user gets the pool's setup, not the last user's tracked parameters", async () => {
      const { db } = await open({ pool_mode }, { onConnect: client => client.query("SET TIME ZONE 'Europe/Oslo'") })
      const { rows: before } = await db.pool.query(TRACKED)
      expect(before[0].zone).toBe('Europe/Oslo')

      for (const set of ["SET TIME ZONE 'Asia/Tokyo'", 'SET DateStyle = German', "SET application_name = 'ann'", 'RESET ALL']) {
        await answersTo(db.session().pool, [set, 'BEGIN', 'INSERT INTO notes VALUES (2)', 'COMMIT'])
        expect((await db.pool.query(TRACKED)).rows, set).toEqual(before)
      }
    })
  })

  test.each([
    { name: 'statement_timeout', value: '7min', logins: 1 },
    { name: 'search_path', value: `public, "o'né\\"`, logins: 1 },
    { name: 'role', value: 'pg_write_all_data', logins: 2 },
  ])('in session mode, the next user still has the $name that the pooler has set', async ({ name, value, logins }) => {
    const clients = new Set<pg.ClientBase>()
    const onConnect = (client: pg.ClientBase) => void clients.add(client)
    const connectQuery = `SELECT set_config('${name}', $$${value}$$, false)`
    const { db } = await open({ pool_mode: 'session', server_reset_query: '' }, { onConnect }, connectQuery)

    await db.session().query(TRIGGERED)

    const { rows } = await db.pool.query('/* tidemark: primary */ SELECT current_setting($1) AS value', [name])
    expect(rows).toEqual([{ value }])
    expect(clients.size).toBe(logins)
  })

  test('in session mode, a connection is closed if its session lacks a named statement', async () => {
    const logins = new Set<pg.ClientBase>()
    const { db } = await open({ pool_mode: 'session' }, { onConnect: client => void logins.add(client) })
    const named = { name: 'stamp', text: TRIGGERED }

    for (let n = 0; n < 2; n++) await db.session().query(named)
    expect(logins.size).toBe(1)

    await answersTo(db.session().pool, ['DEALLOCATE ALL'])
    await db.session().query(named)
    expect(logins.size).toBe(2)
  })

  test('two poolers in transaction mode behind one address keep their settings and named statements', async () => {
    const settings = { default_pool_size: 1, ...(pgBouncerTracksStatements() && { max_prepared_statements: 10 }) }
    const connectQuery = "SET statement_timeout = '7min'"
    const other = await poolerFor('primary', settings, connectQuery)
    let otherPort: number | undefined
    const stream = () => {
      const socket = new Socket()
      const connect = socket.connect.bind(socket)
      return Object.assign(socket, { connect: (port: number, host: string) => connect(otherPort ?? port, host) })
    }
    const { db, plain } = await open(settings, { stream }, connectQuery)
    const named = { name: 'note', text: 'INSERT INTO notes VALUES (4)' }
    await db.session().query(named)

    // The probe's second connection reaches the other pooler, which looks like session mode.
    otherPort = portOf(other.url)
    await db.session().query(TRIGGERED)

    expect((await db.session().query(named)).rowCount).toBe(1)
    expect((await plain.query('SHOW statement_timeout')).rows).toEqual([{ statement_timeout: '7min' }])
  })

  test('in transaction mode, a session that other programs share is not reset', async () => {
    const { db, plain } = await open({ pool_mode: 'transaction', default_pool_size: 1 })
    await plain.query('SELECT pg_advisory_lock(7)')

    for (let n = 0; n < 3; n++) await db.session().query(TRIGGERED)

    expect((await plain.query('SELECT pg_advisory_unlock(7) AS held')).rows).toEqual([{ held: true }])
  })

  test.each(['RESET ALL', "SET application_name = 'SHOP'"])(
    'in transaction mode, the name comes back after %s, although it is restored in another session',
    async statement => {
      const pooler = await poolerFor('primary', { default_pool_size: 2, server_round_robin: 1 })
      const nodes = [{ name: 'primary', url: pooler.url }]
      const pool = { max: 1, application_name: 'shop' }
      // A poll would take a turn of the round robin.
      await using db = await openWaiting(cluster, { ...PATIENT, nodes, pool, pollIntervalMs: 60_000 })

      for (let round = 0; round < 4; round++) {
        await nameBothSessions(pooler.url, 'shop')
        // Unused state would stay with its caller. Two reads keep the turn of the round robin.
        await answersTo(db.background.pool, [statement, TRACKED, TRACKED])
        // The pool has one connection, so this waits for the restore.
        await db.background.pool.query(TRACKED)
        await nameBothSessions(pooler.url, 'other')

        expect((await db.background.pool.query(TRACKED)).rows).toMatchObject([{ name: 'shop' }])
      }
    },
  )

  test('a text that commits and begins runs once, although the server has restarted behind the pooler', async () => {
    // A poll would tell of the restart before the text's own check does.
    const pooler = await poolerFor('primary', { pool_mode: 'transaction' })
    const nodes = [{ name: 'primary', url: pooler.url }]
    await using db = await openWaiting(cluster, { ...PATIENT, nodes, pollIntervalMs: 60_000 })
    await db.pool.query(TRACKED)

    await pooler.command('PAUSE')
    const answers = answersTo(db.session().pool, ['BEGIN; INSERT INTO notes VALUES (3); COMMIT; BEGIN', 'COMMIT'])
    await cluster.restart('primary')
    await pooler.command('RESUME')
    await answers

    expect(await cluster.query('primary', 'SELECT id FROM notes WHERE id = 3')).toEqual([{ id: 3 }])
  })

  test('a pooler that answers nothing but logins counts as slow, not as dead', async () => {
    const pooler = await poolerFor('primary', { pool_mode: 'transaction' })
    await using db = await openWaiting(cluster, {
      ...PATIENT,
      primary: pooler.url,
      nodes: [],
      pollTimeoutMs: 100,
      idleAfterMs: 600_000,
    })
    const core = partsOf(db).core
    const node = core.cluster.nodes[0]!

    await pooler.command('PAUSE')
    await until(() => node.health.unanswered > 8 && node.health.isOnlySlow, 'the pooler counts as slow after many late polls')
    await pooler.command('RESUME')
  })

  test.each<Settings>([
    { pool_mode: 'session' },
    { pool_mode: 'session', default_pool_size: 1 },
    { pool_mode: 'transaction', default_pool_size: 1 },
    { pool_mode: 'transaction', default_pool_size: 2, server_round_robin: 1 },
  ])('the probe finds the mode of %j', async settings => {
    const { url } = await poolerFor('primary', settings)
    const first = new pg.Client(url)
    const second = new pg.Client(url)
    for (const client of [first, second]) {
      await client.connect()
      onTestFinished(() => client.end())
    }
    // Makes the pooler open both of its sessions.
    if (settings.server_round_robin)
      for (const text of ['BEGIN', 'COMMIT']) await Promise.all([first.query(text), second.query(text)])

    expect(await probePoolMode(first, second, systemClock)).toBe(settings.pool_mode)
  })

  test("a read that exceeds the query_timeout of a replica's pooler fails, and does not run on the primary", async () => {
    const pooler = await poolerFor('replica-1', { query_timeout: 2 })
    const nodes = [
      { name: 'primary', url: cluster.url('primary') },
      { name: 'replica-1', url: pooler.url },
    ]
    await cluster.caughtUp()
    await using db = await openWaiting(cluster, { ...PATIENT, nodes })
    await until(() => db.status().every(({ usable }) => usable), 'the replica is usable')
    const slowOnReplica = '/* tidemark: replica */ SELECT pg_sleep(CASE WHEN pg_is_in_recovery() THEN 3600 ELSE 0 END)'

    await expect(db.session().query(slowOnReplica)).rejects.toThrow('query timeout')
    const inTransaction = db.session().transaction(client => client.query(slowOnReplica), { readOnly: true })
    await expect(inTransaction).rejects.toThrow('query timeout')
  })
})
