/**
 * Reading by table: a read waits only for commits to its own tables. The replica is paused in each test. So it
 * serves a read only if Tidemark takes the read's tables for unchanged, and then it would show old rows if they were not.
 */

import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import pg from 'pg'
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { grantsCommand } from '../../../src/cli/grants/grants-command.ts'
import type { Terminal } from '../../../src/cli/terminal.ts'
import { type Tidemark, type TidemarkConfig, tidemark } from '../../../src/engines/postgres/index.ts'
import { grantsFor } from '../../../src/engines/postgres/server/grants/grants.ts'
import { parseLsn } from '../../../src/engines/postgres/server/wal/lsn.ts'
import { type Outcome, primary, replica } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { until } from '../../support/database.ts'
import { partsOf } from '../../support/inside.ts'

const SCHEMA = `
  CREATE TABLE quiet (n int); CREATE TABLE busy (n int); CREATE TABLE plain (n int, long text);
  CREATE TABLE orders (n int); CREATE TABLE audit (n int);
  CREATE FUNCTION log_order() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit VALUES (1); RETURN NULL; END';
  CREATE TRIGGER log AFTER INSERT ON orders FOR EACH ROW EXECUTE FUNCTION log_order();
  CREATE TABLE events (n int) PARTITION BY LIST (n);
  CREATE TABLE early PARTITION OF events FOR VALUES IN (1); CREATE TABLE late PARTITION OF events DEFAULT;
  CREATE TABLE users (n int PRIMARY KEY); CREATE TABLE posts (n int REFERENCES users ON DELETE CASCADE);
  INSERT INTO users VALUES (1), (2); INSERT INTO posts VALUES (1);
  CREATE TABLE wide (n int); INSERT INTO wide SELECT generate_series(1, 1000);
  CREATE FOREIGN DATA WRAPPER far; CREATE SERVER far FOREIGN DATA WRAPPER far; CREATE TABLE spread (n int) PARTITION BY LIST (n);
  CREATE TABLE near PARTITION OF spread FOR VALUES IN (1); CREATE FOREIGN TABLE far PARTITION OF spread DEFAULT SERVER far;
  CREATE TABLE emptied AS SELECT 1 AS n; CREATE TABLE planned AS TABLE wide; ANALYZE planned;
  CREATE TABLE locked (n int PRIMARY KEY);
  CREATE VIEW over_plain AS SELECT n FROM plain; CREATE VIEW moving AS SELECT n FROM quiet;
  CREATE ROLE app LOGIN PASSWORD 'app'; CREATE ROLE stranger LOGIN PASSWORD 'stranger';
  GRANT SELECT ON ALL TABLES IN SCHEMA public TO app, stranger`

let cluster: Cluster
let outsider: pg.Client
let last: Outcome | undefined
const note = (outcome: unknown) => {
  last = outcome as Outcome
}

beforeAll(async () => {
  // Without autovacuum and the WAL writer, an asynchronous commit stays off the disk.
  const settings = { max_prepared_transactions: '2', autovacuum: 'off', wal_writer_delay: '10s' }
  cluster = await startCluster({ replicas: 1, settings })
  outsider = await connect()
  const printed = await printedBy('app')
  // Twice, since that must do no harm.
  for (const sql of [SCHEMA, grantsFor(['stranger']), ...printed, ...printed]) {
    await outsider.query(sql)
  }
  await cluster.caughtUp()
  subscribe('tidemark:read', note)
})
afterEach(() => cluster.resume('replica-1'))
afterAll(async () => {
  unsubscribe('tidemark:read', note)
  await outsider?.end()
  await cluster?.close()
})

async function printedBy(...args: string[]): Promise<string[]> {
  const printed: string[] = []
  await grantsCommand.run(args, { print: (sql: string) => void printed.push(sql) } as Terminal)
  return printed
}

function urlOf(node: string, user: string): string {
  return Object.assign(new URL(cluster.url(node)), { username: user, password: user }).href
}

async function connect(url = cluster.url('primary')): Promise<pg.Client> {
  const client = new pg.Client(url)
  await client.connect()
  return client
}

async function open(user = 'app', options: Partial<TidemarkConfig> = { latestByTable: true }) {
  const warnings: string[] = []
  const db = await tidemark({
    waitForCatalog: true,
    nodes: cluster.nodes.map(name => ({ name, url: urlOf(name, user) })),
    guarantee: 'latest',
    pollTimeoutMs: 20_000,
    ...options,
    ladder: [replica(), primary()],
    logger: { warn: line => warnings.push(line) },
  })
  onTestFinished(() => db.close())
  return { db, warnings }
}

const countOf = async (from: Pick<pg.Pool, 'query'>, table: string): Promise<number> =>
  (await from.query(`SELECT count(*)::int AS n FROM ${table}`)).rows[0].n

/**
 * Lets Tidemark learn the files of the tables. The first change of a file counts for all tables if the server has just logged
 * something that is not on disk yet, as its background writer does every 15 s.
 */
const TOUCH_TABLES = `BEGIN; INSERT INTO quiet VALUES (1); INSERT INTO plain VALUES (1); INSERT INTO orders VALUES (1);
  INSERT INTO early VALUES (1); INSERT INTO late VALUES (2); INSERT INTO users VALUES (3); INSERT INTO posts VALUES (3); ROLLBACK`

/** Pauses the replica at a point from which it serves `tables` although another table has changed. */
async function pauseWithMarks(db: Tidemark, ...tables: string[]): Promise<void> {
  await until(async () => {
    await cluster.resume('replica-1')
    await outsider.query(TOUCH_TABLES)
    // A commit flushes the log. Without one the replica would wait for the next flush.
    await outsider.query('INSERT INTO busy VALUES (1)')
    await cluster.caughtUp()
    await cluster.pause('replica-1')
    await outsider.query('INSERT INTO busy VALUES (1)')
    let served = 0
    for (const table of tables) served += await countOf(db.pool, table).then(() => Number(last?.node === 'replica-1'))
    return served === tables.length
  }, 'the paused replica serves reads of unchanged tables')
}

/** The read shows what the primary has. The control shows that the replica would not have. */
async function expectCurrent(db: Tidemark, table: string): Promise<void> {
  const current = await countOf(outsider, table)
  expect(await countOf(db.pool, table)).toBe(current)
  expect(last).toMatchObject({ node: 'primary', guarantee: 'latest' })
  expect(await countOf(db.eventual.pool, table)).not.toBe(current)
}

async function expectOnReplica(db: Tidemark, table: string): Promise<void> {
  await countOf(db.pool, table)
  expect(last).toMatchObject({ node: 'replica-1', guarantee: 'latest' })
}

describe('a commit counts for the tables that it has changed, and for no other', () => {
  test.each([
    ['an insert', 'plain', 'INSERT INTO plain VALUES (1)'],
    ['a long value', 'plain', "INSERT INTO plain SELECT 1, string_agg(md5(i::text), '') FROM generate_series(1, 500) i"],
    ['a view', 'over_plain', 'INSERT INTO plain VALUES (1)'],
    ['a savepoint', 'plain', 'BEGIN; INSERT INTO busy VALUES (1); SAVEPOINT s; INSERT INTO plain VALUES (1); COMMIT'],
    [
      'an undone part',
      'plain',
      'BEGIN; SAVEPOINT s; INSERT INTO quiet VALUES (1); ROLLBACK TO s; INSERT INTO plain VALUES (1); COMMIT',
    ],
    [
      'more subtransactions than a snapshot holds',
      'plain',
      `DO 'BEGIN FOR i IN 1..200 LOOP BEGIN
         IF i = 3 THEN INSERT INTO plain VALUES (1); ELSE INSERT INTO busy VALUES (1); END IF;
       EXCEPTION WHEN OTHERS THEN NULL; END; END LOOP; END'`,
    ],
    ['a trigger', 'audit', 'INSERT INTO orders VALUES (1)'],
    ['a cascade', 'posts', 'DELETE FROM users WHERE n = 1'],
    ['a partition, read by its parent', 'events', 'INSERT INTO early VALUES (1)'],
    ['a parent, read by its partition', 'late', 'INSERT INTO events VALUES (2)'],
  ])('%s', async (_, table, sql) => {
    const { db, warnings } = await open()
    await pauseWithMarks(db, 'quiet', table)
    await outsider.query(sql)
    await outsider.query("SELECT pg_logical_emit_message(false, 'not on disk', '')")
    await expectCurrent(db, table)
    await expectOnReplica(db, 'quiet')
    expect(warnings).toEqual([])
  })

  test('a lock on a row is no change', async () => {
    const { db } = await open()
    await pauseWithMarks(db, 'users', 'posts')
    await outsider.query('INSERT INTO posts VALUES (2)')
    await expectCurrent(db, 'posts')
    await expectOnReplica(db, 'users')
  })

  test('an open transaction whose changes are not on disk holds no read back', async () => {
    const { db } = await open()
    await pauseWithMarks(db, 'quiet', 'plain')
    const writer = await connect()
    onTestFinished(() => writer.end())
    await outsider.query('INSERT INTO busy VALUES (1)')
    await writer.query('BEGIN; INSERT INTO plain VALUES (1)')
    await expectOnReplica(db, 'plain')
    await expectCurrent(db, 'busy')
  })

  test('an asynchronous commit counts for all tables only until it is on disk', async () => {
    const { db } = await open()
    await pauseWithMarks(db, 'quiet', 'plain')
    const writer = await connect()
    onTestFinished(() => writer.end())
    // The other commit takes the next transaction id, so that the snapshots list the writer as running.
    await writer.query('BEGIN; SET LOCAL synchronous_commit = off; SAVEPOINT s; INSERT INTO plain VALUES (1)')
    await outsider.query('INSERT INTO busy VALUES (1)')
    await expectOnReplica(db, 'plain')
    await writer.query('COMMIT')
    await expectCurrent(db, 'plain')
    await outsider.query('INSERT INTO busy VALUES (1)')
    await until(() => countOf(db.pool, 'quiet').then(() => last?.node === 'replica-1'), 'the commit has been read')
    await expectCurrent(db, 'plain')
  })

  test('statistics and a new index change no table', async () => {
    const { db } = await open()
    await pauseWithMarks(db, 'wide')
    for (const sql of ['VACUUM ANALYZE wide', 'CREATE INDEX ON wide (n)', 'INSERT INTO busy VALUES (1)'])
      await outsider.query(sql)
    await expectOnReplica(db, 'wide')
  })

  test.each([
    ['a plan', 'EXPLAIN SELECT FROM planned WHERE n = 1', 'CREATE INDEX ON planned (n)'],
    [
      'the name of a relation',
      "SELECT count(*) FROM generate_series(16384, 17000) i WHERE i::regclass::text = 'named'",
      'CREATE INDEX named ON planned (n)',
    ],
  ])('%s needs a new index', async (_, read, sql) => {
    const { db } = await open()
    await db.pool.query(read)
    await pauseWithMarks(db, 'quiet')
    await outsider.query(sql)
    const current = (await outsider.query(read)).rows
    expect((await db.pool.query(read)).rows).toEqual(current)
    expect((await db.eventual.pool.query(read)).rows).not.toEqual(current)
  })

  test('a transaction counts from its commit on, although its change was read from the log before', async () => {
    const { db } = await open()
    await pauseWithMarks(db, 'quiet', 'plain')
    const writer = await connect()
    onTestFinished(() => writer.end())
    await writer.query('BEGIN; INSERT INTO plain VALUES (1)')
    await outsider.query('INSERT INTO busy VALUES (1)')
    await expectOnReplica(db, 'plain')
    await writer.query('COMMIT')
    await expectCurrent(db, 'plain')
    await expectOnReplica(db, 'quiet')
  })
})

describe('a read does not wait on the replica for a lock that the primary has released', () => {
  test.each([
    ['after a commit without changes', 'LOCK locked', 'COMMIT'],
    ['after a rollback', 'SAVEPOINT s; LOCK locked; RELEASE s', 'ROLLBACK'],
    ['on an index', 'REINDEX TABLE locked', 'ROLLBACK'],
  ])('%s', async (_, locking, end) => {
    const { db } = await open()
    const writer = await connect()
    onTestFinished(() => writer.end())
    await pauseWithMarks(db, 'locked')
    // See `TOUCH_TABLES`.
    await writer.query('BEGIN; LOCK locked; COMMIT')
    await pauseWithMarks(db, 'locked')
    await writer.query(`BEGIN; ${locking}`)
    await pauseWithMarks(db, 'quiet')
    await writer.query(end)
    // Flushes the end of the transaction, which would otherwise count for all tables.
    await outsider.query('INSERT INTO busy VALUES (1)')

    await countOf(db.pool, 'locked')
    expect(last).toMatchObject({ node: 'primary', reroutes: 0 })
    if (locking.includes('LOCK')) await expectOnReplica(db, 'quiet')
  })
})

describe('what is not understood counts as a change of everything', () => {
  test.each([
    ['an asynchronous commit', 'plain', ['BEGIN; SET LOCAL synchronous_commit = off; INSERT INTO plain VALUES (1); COMMIT']],
    ['TRUNCATE', 'emptied', ['TRUNCATE emptied']],
    ['a two-phase commit', 'plain', ["BEGIN; INSERT INTO plain VALUES (1); PREPARE TRANSACTION 't'", "COMMIT PREPARED 't'"]],
    ['a long backlog', 'plain', ['INSERT INTO plain VALUES (1)', 'INSERT INTO busy SELECT generate_series(1, 40000)']],
  ])('%s', async (_, table, statements) => {
    const { db } = await open()
    await pauseWithMarks(db, table)
    for (const sql of statements) await outsider.query(sql)
    await expectCurrent(db, table)
  })

  test('a table with a foreign partition, even if a hint sends its read to a replica', async () => {
    const { db } = await open()
    const read = (table: string) => db.pool.query(`/* tidemark: replica */ SELECT FROM ONLY ${table}`).then(() => last?.node)
    await read('spread')
    await pauseWithMarks(db, 'quiet', 'near')
    await until(async () => (await read('quiet')) === 'replica-1', 'the hinted read is served by table')
    expect(await read('spread')).toBe('primary')
  })

  test('a new kind of storage for tables, which one line reports', async () => {
    const { db, warnings } = await open()
    await pauseWithMarks(db, 'quiet')
    await outsider.query('CREATE ACCESS METHOD other TYPE TABLE HANDLER heap_tableam_handler')
    onTestFinished(async () => void (await outsider.query('DROP ACCESS METHOD other')))

    await partsOf(db).core.executor.positions.latest()
    expect(warnings).toEqual([expect.stringContaining('a table access method other than heap')])
  })

  test('an import beyond the budget, which one line reports', async () => {
    const { db, warnings } = await open()
    await pauseWithMarks(db, 'quiet')
    await until(async () => {
      await outsider.query('INSERT INTO wide SELECT generate_series(1, 20000)')
      await countOf(db.pool, 'quiet')
      return warnings.length > 0
    }, 'the budget is used up')
    await outsider.query('INSERT INTO quiet VALUES (1)')
    await expectCurrent(db, 'quiet')
    expect(warnings).toEqual([expect.stringContaining('too many changes')])
  })

  test('a transaction that has written before the log was first read', async () => {
    const writer = await connect()
    onTestFinished(() => writer.end())
    await writer.query('BEGIN; INSERT INTO plain VALUES (1)')
    const { db } = await open()
    await pauseWithMarks(db, 'plain')
    await writer.query('COMMIT')
    await expectCurrent(db, 'plain')
  })
})

describe('after a change of the schema by an outsider, a read waits for the tables that it reads now', () => {
  test.each([
    ['a view over another table', 'moving', 'CREATE OR REPLACE VIEW moving AS SELECT n FROM plain', 'plain'],
    ['a partition whose parent was renamed', 'late', 'ALTER TABLE events RENAME TO happenings', 'late'],
    ['a partition that was detached', 'late', 'ALTER TABLE happenings DETACH PARTITION late', 'late'],
    [
      'tables that swap names',
      'audit',
      'ALTER TABLE audit RENAME TO t; ALTER TABLE plain RENAME TO audit; ALTER TABLE t RENAME TO plain',
      'audit',
    ],
  ])('%s', async (_, table, ddl, written) => {
    const { db } = await open()
    await pauseWithMarks(db, table)
    await outsider.query('INSERT INTO plain VALUES (1); INSERT INTO audit VALUES (1)')
    await countOf(db.pool, 'quiet')
    await outsider.query(ddl)
    await pauseWithMarks(db, table)
    await outsider.query(`INSERT INTO ${written} VALUES (2)`)
    await expectCurrent(db, table)
  })
})

describe('without the option', () => {
  test('lag starts it', async () => {
    const { db, warnings } = await open('app', {})
    await pauseWithMarks(db, 'quiet', 'plain')
    await outsider.query('INSERT INTO plain VALUES (1)')
    await expectCurrent(db, 'plain')
    await expectOnReplica(db, 'quiet')
    expect(warnings).toEqual([])
  })

  test('a missing privilege logs nothing', async () => {
    const { db, warnings } = await open('stranger', {})
    await cluster.pause('replica-1')
    await outsider.query('INSERT INTO busy VALUES (1)')
    await until(async () => {
      await expectCurrent(db, 'busy')
      return partsOf(db).core.executor.logObstacle !== undefined
    }, 'the primary has refused')
    expect(warnings).toEqual([])
  })
})

describe('the position query brings the log along', () => {
  /** The prepared statements on the connection for position queries, with the number of their runs. */
  async function runsOf(db: Tidemark): Promise<Record<string, number>> {
    const text = 'SELECT name, (generic_plans + custom_plans)::int AS runs FROM pg_prepared_statements'
    const node = partsOf(db).core.nodes.find(({ node }) => node.role === 'primary')
    const { rows } = await node.forLatest(20_000, lease => lease.connection.query(text))
    return Object.fromEntries(rows.map(({ name, runs }) => [name, runs]))
  }

  test('so a commit costs no further round trip', async () => {
    const { db } = await open()
    await pauseWithMarks(db, 'quiet')
    const before = await runsOf(db)
    for (let commit = 0; commit < 10; commit++) {
      await outsider.query('INSERT INTO busy VALUES (1)')
      await expectOnReplica(db, 'quiet')
    }

    const after = await runsOf(db)
    expect(after.tidemark_log).toBe(before.tidemark_log)
    expect(after.tidemark_latest_with_log).toBeGreaterThanOrEqual(10)
    await expectCurrent(db, 'busy')
  })

  test.each([500, 60_000])('and is repeated alone if the log is too slow, with polls every %i ms', async pollIntervalMs => {
    const { db, warnings } = await open('app', { latestByTable: true, pollTimeoutMs: 5_000, pollIntervalMs })
    await pauseWithMarks(db, 'quiet')
    const { rows } = await outsider.query("SELECT pg_get_functiondef('tidemark_log.changes_since'::regproc) AS text")
    await outsider.query('SELECT pg_advisory_lock(1)')
    await outsider.query(rows[0].text.replace('decoded := 0;', '$& PERFORM pg_advisory_xact_lock(1);'))
    onTestFinished(async () => void (await outsider.query(`${rows[0].text}; SELECT pg_advisory_unlock(1)`)))
    await outsider.query('INSERT INTO quiet VALUES (1)')

    expect(await partsOf(db).core.executor.positions.latest()).toBeDefined()
    expect(warnings).toContainEqual(expect.stringMatching(/could not be read \(no answer/))
    await expectCurrent(db, 'quiet')
  })

  test('but a primary that stalls is asked only once, and costs no marks', async () => {
    const { db, warnings } = await open('app', { latestByTable: true, pollTimeoutMs: 5_000 })
    await pauseWithMarks(db, 'quiet')
    const { core } = partsOf(db)
    const onPrimary = core.nodes.find(({ node }) => node.role === 'primary')
    const askedAlone = vi.spyOn(onPrimary, 'latest')

    await cluster.freeze('primary')
    const position = await core.executor.positions.latest().finally(() => cluster.thaw('primary'))
    expect(position).toBeUndefined()
    expect(askedAlone).not.toHaveBeenCalled()

    await outsider.query('INSERT INTO busy VALUES (1)')
    await until(() => countOf(db.pool, 'quiet').then(() => last?.node === 'replica-1'), 'the paused replica serves again')
    expect(warnings).not.toContainEqual(expect.stringMatching(/could not be read/))
    await expectCurrent(db, 'busy')
  })

  test('and still answers when the right has been taken away', async () => {
    const { db, warnings } = await open()
    await pauseWithMarks(db, 'quiet')
    await outsider.query('REVOKE tidemark_log_caller FROM app')
    onTestFinished(async () => void (await outsider.query('GRANT tidemark_log_caller TO app')))
    await outsider.query('INSERT INTO busy VALUES (1)')

    expect(await partsOf(db).core.executor.positions.latest()).toBeDefined()
    expect(warnings).toEqual([expect.stringMatching(/could not be read \(permission denied/)])
    await expectCurrent(db, 'busy')
  })
})

describe('the right', () => {
  test('is left out with a notice where it cannot be given, unless --tables insists', async () => {
    const stranger = await connect(urlOf('primary', 'stranger'))
    onTestFinished(() => stranger.end())
    const notices: unknown[] = []
    stranger.on('notice', ({ message }) => notices.push(message))
    const lastStatementOf = async (...args: string[]) => (await printedBy(...args)).at(-1)!

    await stranger.query(await lastStatementOf('stranger'))
    expect(notices).toContainEqual(expect.stringMatching(/permission denied.*a lagging replica serves fewer reads/))
    await expect(stranger.query(await lastStatementOf('--tables', 'stranger'))).rejects.toMatchObject({ code: '42501' })
  })

  test('shows no rows and no files', async () => {
    const app = await connect(urlOf('primary', 'app'))
    onTestFinished(() => app.end())
    const { at } = (await outsider.query('SELECT pg_current_wal_insert_lsn() AS at')).rows[0]
    await outsider.query(
      "INSERT INTO busy SELECT generate_series(1, 100); SELECT pg_logical_emit_message(true, 'private', 'private')",
    )
    const { records } = (await app.query('SELECT records FROM tidemark_log.changes_since($1)', [at])).rows[0]
    expect(records).toMatch(/^change \d+ \d+\/\d+ i\ncommit \d+ \w+\/\w+ -$/)
    const denied = { code: '42501' }
    await expect(app.query('SELECT tidemark_log.pg_get_wal_records_info($1, pg_current_wal_lsn())', [at])).rejects.toMatchObject(
      denied,
    )
    await expect(app.query("SELECT pg_read_file('PG_VERSION')")).rejects.toMatchObject(denied)
  })

  test('may be missing: then reads wait for all commits, and one line says what to do', async () => {
    const { db, warnings } = await open('stranger')
    const applied = () => parseLsn(db.status().find(({ node }) => node === 'replica-1')!.applied ?? '0/0')
    await until(async () => {
      await outsider.query('INSERT INTO busy VALUES (1)')
      const { at } = (await outsider.query('SELECT pg_current_wal_flush_lsn() AS at')).rows[0]
      // The ladder does not wait. So it is not enough that the replica has the commit: a poll must have seen that.
      await until(() => db.wake().then(() => applied() >= parseLsn(at)), 'the replica is known to have the commit')
      return countOf(db.pool, 'busy').then(() => last?.node === 'replica-1')
    }, 'the replica serves')
    await cluster.pause('replica-1')
    await outsider.query('INSERT INTO busy VALUES (1)')
    await expectCurrent(db, 'busy')
    expect(warnings).toEqual([expect.stringContaining('npx --no tidemark grants --tables')])
  })
})
