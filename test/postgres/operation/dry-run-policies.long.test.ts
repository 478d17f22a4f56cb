/** What a dry run predicts and advises for transactions that set their user, and then read under row-level security. */
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { MIN_READS } from '../../../src/core/notices/describe-reasons.ts'
import { startProxy } from '../../../src/proxy/in-process.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting } from '../../support/database.ts'
import { collect } from '../../support/failover.ts'

const SETTINGS = {
  'SET LOCAL': { text: "SET LOCAL app.name = 'ann'" },
  'a parameter': { text: "SELECT set_config('app.name', $1, true)", values: ['ann'] },
  'an expression': { text: "SELECT set_config('app.name', lower($1), true)", values: ['Ann'] },
  "PostGraphile's list": {
    text: 'SELECT set_config(el->>0, el->>1, true) FROM json_array_elements($1::json) el',
    values: ['[["app.name", "ann"]]'],
  },
  "PostGraphile's arrays": {
    text: 'select set_config(key, value, true) from unnest($1::text[], $2::text[]) as settings(key, value)',
    values: [['app.name'], ['ann']],
  },
}

let cluster: Cluster

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  for (const volatility of ['volatile', 'stable']) {
    await cluster.query(
      'primary',
      `CREATE FUNCTION ${volatility}_user() RETURNS text LANGUAGE sql ${volatility} AS $$ SELECT current_setting('app.name') $$;
       CREATE TABLE ${volatility}_notes (owner text);
       ALTER TABLE ${volatility}_notes ENABLE ROW LEVEL SECURITY;
       CREATE POLICY own ON ${volatility}_notes USING (owner = ${volatility}_user())`,
    )
  }
  await cluster.caughtUp()
})

afterAll(() => cluster?.close())

/** Runs one transaction, and returns the reason of each read that it has counted. */
async function reasonsOf(pool: pg.Pool, statements: readonly (string | pg.QueryConfig)[]): Promise<string[]> {
  using reads = collect('tidemark:read')
  const client = await pool.connect()
  try {
    for (const statement of ['BEGIN', ...statements, 'COMMIT']) await client.query(statement)
  } finally {
    client.release()
  }
  return reads.messages.map(({ reason }) => reason ?? 'replica')
}

/** It polls, because the primary serves a new process until the catalog and the settings are checked. */
async function expectOneRead(pool: pg.Pool, useReplicas: boolean): Promise<void> {
  for (const [message, setting] of Object.entries(SETTINGS)) {
    const read = (table: string) => expect.poll(() => reasonsOf(pool, [setting, `SELECT * FROM ${table}`]), { message })
    await read('volatile_notes').toEqual(['primary-only'])
    await read('stable_notes').toEqual([useReplicas ? 'replica' : 'replicas-off'])
  }
}

describe.each([false, true])('with useReplicas: %s, only the read counts, and has its own reason', useReplicas => {
  test('in the library', async () => {
    await using db = await openWaiting(cluster, { useReplicas, deferBegin: true })
    await expectOneRead(db.session().pool, useReplicas)
  })

  test('in the proxy', async () => {
    const servers = { primary: cluster.url('primary'), replicas: cluster.url('replica-1') }
    await using proxy = await startProxy({ ...servers, useReplicas, waitForCatalog: true, logger: { warn() {} } })
    const pool = new pg.Pool({ connectionString: proxy.url })
    await expectOneRead(pool, useReplicas).finally(() => pool.end())
  })
})

test.each([false, true])('advises deferBegin only if it is not set (%s)', async deferBegin => {
  const lines: string[] = []
  const logger = { warn() {}, info: (line: string) => void lines.push(line) }
  await using db = await openWaiting(cluster, { deferBegin, useReplicas: false, logger })

  const statements = [SETTINGS['a parameter'], ...Array(5).fill('SELECT * FROM volatile_notes')]
  while (db.stats().reads.total < MIN_READS) await reasonsOf(db.session().pool, statements)
  await db.close()

  const result = lines.findLast(line => line.includes('Dry run:'))
  expect(result).toMatch(/could serve 0% .*\(transaction\)/)
  expect(result?.includes('deferBegin')).toBe(!deferBegin)
  expect(result?.includes('STABLE')).toBe(deferBegin)
})

test.each([1, 1_000])("another client's open transaction with %i rows is no lag", async rows => {
  await using db = await openWaiting(cluster, { guarantee: 'latest', useReplicas: false })
  const other = new pg.Client(cluster.url('primary'))
  await other.connect()
  onTestFinished(() => other.end())
  await other.query('BEGIN')
  const replica = () => db.status().find(({ role }) => role === 'replica')!

  // The primary keeps the end of the transaction's WAL to itself, until a checkpoint or the like flushes it.
  const reasonBesideUnflushed = async () => {
    if (replica().behindBytes === 0)
      await other.query("INSERT INTO stable_notes SELECT 'bob' FROM generate_series(1, $1)", [rows])
    const session = db.session()
    await session.query('SELECT * FROM stable_notes /* tidemark: replica */')
    return replica().behindBytes! > 0 && replica().stalenessMs! > 1_500 && session.lastOutcome?.reason
  }
  await expect.poll(reasonBesideUnflushed).toBe('replicas-off')
})
