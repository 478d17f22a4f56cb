/** An idle process: what it costs the servers, and how it handles a request after the servers have changed. */
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { type Clock, systemClock } from '../../../src/core/time/clock.ts'
import { type Tidemark, tidemark } from '../../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { DEFAULT_POLL_TIMEOUT, openWaiting, until } from '../../support/database.ts'
import { failure, settled } from '../../support/failover.ts'
import { expectOwnConnectionsToEnd } from '../../support/own-connections-end.ts'
import { promoteBesidePrimary } from '../../support/promotion.ts'

const SAVE = 'INSERT INTO notes (body) VALUES ($1)'
const COUNT = 'SELECT count(*)::int AS n FROM notes'
const NAME = 'process under test'

let cluster: Cluster
let db: Tidemark
let warnings: string[]

beforeEach(async () => {
  cluster = await startCluster({ replicas: 2 })
  await cluster.query('primary', 'CREATE TABLE notes (body text)')
  await cluster.caughtUp()
  warnings = []
  db = await open(cluster.nodes)
})
afterEach(async () => {
  await db?.close()
  await cluster?.close()
})

function open(nodes: readonly string[]): Promise<Tidemark> {
  return openWaiting(cluster, {
    nodes: nodes.map(name => ({ name, url: cluster.url(name) })),
    ...DEFAULT_POLL_TIMEOUT,
    pollIntervalMs: 50,
    idleAfterMs: 200,
    pool: { application_name: NAME, idleTimeoutMillis: 50 },
    logger: { warn: message => void warnings.push(message) },
  })
}

const save = (body: string) => settled(db.session().query(SAVE, [body]), 'a write')
const bodies = async (node: string) =>
  (await cluster.query<{ body: string }>(node, 'SELECT body FROM notes ORDER BY body')).map(({ body }) => body)
const isIdle = () => until(() => db.status().every(({ ageMs }) => ageMs > 0), 'the process is idle')

async function connections(): Promise<number> {
  const counts = await Promise.all(
    cluster.nodes.map(node =>
      cluster.query<{ n: number }>(node, 'SELECT count(*)::int AS n FROM pg_stat_activity WHERE application_name = $1', [NAME]),
    ),
  )
  return counts.reduce((sum, [row]) => sum + row!.n, 0)
}

test('an idle process has no connection to any server, and the next request is served as ever', async () => {
  const session = db.session()
  await session.transaction(async transaction => {
    await transaction.query(SAVE, ['first'])
    // Its own, and one to each server for as long as it is open.
    await until(async () => (await connections()) === 4, 'the servers are watched')
  })
  await until(async () => (await connections()) === 0, 'all connections are closed')
  await cluster.query('primary', SAVE, ['by somebody else'])
  await cluster.caughtUp()
  expect((await settled(session.query(COUNT), 'a read')).rows).toEqual([{ n: 2 }])
  expect(session.lastOutcome!.node).toMatch(/^replica/)
  expect(db.status().map(({ ageMs }) => ageMs)).toEqual([0, 0, 0])
  await isIdle()
  await db.wake()
  expect(db.status().map(({ ageMs, usable }) => [ageMs, usable])).toEqual(Array(3).fill([0, true]))
})

test("Tidemark's own connections end with the pool's idle time", async () => {
  const pool = { application_name: 'serverless', idleTimeoutMillis: 1 }
  const OWN = "SELECT pid FROM pg_stat_activity WHERE application_name = 'serverless' ORDER BY backend_start"
  for (const guarantee of ['latest', 'commit-wait'] as const) {
    await db.close()
    await expectOwnConnectionsToEnd(
      async clock => (db = await tidemark({ nodes: cluster.urls.slice(0, 2), waitForCatalog: true, guarantee, clock, pool })),
      COUNT,
      async () => (await cluster.query('primary', OWN)).map(({ pid }) => pid),
    )
  }
})

test('a client that keeps its connection learns of a new primary, even if it has been idle for long', async () => {
  const client = await db.session().pool.connect()
  await client.query('BEGIN')
  await client.query(SAVE, ['open'])
  await until(async () => (await connections()) === 4, 'only the monitor and the client have connections')
  await cluster.freeze('primary')
  await cluster.promote('replica-1')
  // Without the monitor it would wait for the frozen server.
  expect(await failure(settled(client.query('COMMIT'), 'a commit'))).toMatchObject({ code: 'TIDEMARK_OUTCOME_UNKNOWN' })
  client.release()
})

describe('while the process was idle', () => {
  beforeEach(async () => {
    await save('before')
    await cluster.caughtUp()
    await isIdle()
  })

  test('the primary was replaced, and still accepts writes: it gets none', async () => {
    await promoteBesidePrimary(cluster, 'replica-1')
    await cluster.caughtUp('replica-2')
    await save('after')
    expect([await bodies('primary'), await bodies('replica-1')]).toEqual([['before'], ['after', 'before']])
  })

  test('the same, and the only evidence comes from another process, which has missed the old primary', async () => {
    await cluster.stop('replica-2')
    const other = await openWaiting(cluster, { ...DEFAULT_POLL_TIMEOUT, pollIntervalMs: 50 })
    await cluster.freeze('primary')
    await cluster.query('replica-1', 'SELECT pg_promote()')
    await until(() => other.status()[1]!.role === 'primary' && other.status()[1]!.usable, 'it is known there')
    const decisions = 'SELECT FROM pg_db_role_setting'
    await until(async () => (await cluster.query('replica-1', decisions)).length === 1, 'others can know of it')
    await other.close()
    await cluster.thaw('primary')
    await save('after')
    expect([await bodies('primary'), await bodies('replica-1')]).toEqual([['before'], ['after', 'before']])
  })

  test('a standby was promoted by mistake: it gets no writes, and one log line reports it', async () => {
    await cluster.query('replica-1', 'SELECT pg_promote()')
    await save('after')
    expect([await bodies('primary'), await bodies('replica-1')]).toEqual([['after', 'before'], ['before']])
    await until(() => warnings.some(each => /^replica-1 is a stray/.test(each)), 'the operator is told')
  })

  test('a standby was promoted, and nothing shows whether by mistake: nobody gets writes, and both are named', async () => {
    await db.close()
    db = await open(['primary', 'replica-1'])
    await isIdle()
    await cluster.query('replica-1', 'SELECT pg_promote()')
    const both = /primary \(timeline 1\) and replica-1 \(timeline 2\) accept writes, and no standby follows either/
    expect(await failure(save('lost'))).toMatchObject({ code: 'TIDEMARK_NO_PRIMARY', message: expect.stringMatching(both) })
    db.usePrimary('replica-1')
    await until(() => db.status()[1]!.usable, 'the operator has decided')
    await save('after')
    expect([await bodies('primary'), await bodies('replica-1')]).toEqual([['before'], ['after', 'before']])
  })

  test('the primary died, and a standby was promoted: the first write goes there', async () => {
    await cluster.kill('primary')
    await cluster.promote('replica-1', { repoint: false })
    await save('after')
    expect(await bodies('replica-1')).toEqual(['after', 'before'])
  })
})

test('a function was changed and now writes, while the process was idle: its next call goes to the primary', async () => {
  const define = (volatility: string, body: string) =>
    cluster.query('primary', `CREATE OR REPLACE FUNCTION note() RETURNS int ${volatility} LANGUAGE sql AS $$ ${body} $$`)
  await define('STABLE', 'SELECT 0')
  await cluster.caughtUp()
  // The catalog is read once a minute, which is over in no time here.
  const minute = 60_000
  const clock = {
    ...systemClock,
    setTimer: ((callback, ms, options) => systemClock.setTimer(callback, ms === minute ? 500 : ms, options)) as Clock['setTimer'],
  }
  const other = await openWaiting(cluster, { ...DEFAULT_POLL_TIMEOUT, pollIntervalMs: 50, idleAfterMs: 100, clock })
  try {
    const session = other.session()
    await session.query('SELECT note()')
    expect(session.lastOutcome!.node).toMatch(/^replica/)
    await until(() => other.status()[0]!.ageMs > 1_000, 'a minute has passed without a request')
    await define('VOLATILE', "INSERT INTO notes VALUES ('by a function') RETURNING 1")
    await cluster.caughtUp()
    await session.query('SELECT note()')
    expect(session.lastOutcome).toMatchObject({ node: 'primary', reroutes: 0 })
    expect(await bodies('primary')).toEqual(['by a function'])
  } finally {
    await other.close()
  }
})
