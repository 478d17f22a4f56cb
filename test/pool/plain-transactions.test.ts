/** A transaction without READ ONLY uses a replica after a leading SET TRANSACTION READ ONLY, or with `deferBegin`. */
import type pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { tidemark as openMysql } from '../../src/engines/mysql/index.js'
import type { PostgresSession, Tidemark } from '../../src/engines/postgres/index.js'
import { tokenExchange } from '../../src/http/index.js'
import { COMMITTED, replica } from '../../src/index.js'
import type { Cluster } from '../../src/testing/index.js'
import { openWaiting } from '../support/database.js'
import { withClient } from './setup.js'
import { openFor, startTenants } from './tenants.js'

const READ = "select case when pg_is_in_recovery() then 'replica' else 'primary' end as answer from plain"
const WRITE = 'insert into log values (1)'
const READ_ONLY = 'set transaction read only'
const REPEATABLE = 'set transaction isolation level repeatable read'

type Input = string | pg.QueryConfig

let cluster: Cluster
let usual: Tidemark
let deferring: Tidemark
beforeAll(async () => {
  cluster = await startTenants()
  await cluster.query('primary', 'create table log (n int); grant all on log to member')
  await cluster.caughtUp()
  const patient = { pollTimeoutMs: 20_000, connectTimeoutMs: 20_000 }
  usual = await openWaiting(cluster, { ...patient, pool: { max: 1 } })
  deferring = await openWaiting(cluster, { ...patient, deferBegin: true })
}, 120_000)
afterAll(async () => {
  await Promise.all([usual?.close(), deferring?.close()])
  await cluster?.close()
})

/** The values of the column `answer`, and the codes of errors. */
async function answersOf(client: pg.PoolClient, texts: readonly Input[]): Promise<string> {
  const answers: unknown[] = []
  for (const text of texts)
    answers.push(
      await client.query(text).then(
        ({ rows }) => rows?.[0]?.answer,
        error => error.code ?? 'error',
      ),
    )
  return answers.filter(each => each !== undefined).join(' ')
}

const play = (session: PostgresSession, ...texts: Input[]) =>
  withClient(session.pool, client => answersOf(client, [...texts, 'commit']))

const request = (db: Tidemark, method: string, url = '/') =>
  tokenExchange(db, { guarantee: 'read-your-writes' })(new Headers(), { method, url }).session

async function pauseReplica(): Promise<void> {
  await cluster.pause('replica-1')
  onTestFinished(() => cluster.resume('replica-1').then(() => cluster.caughtUp()))
}

describe('SET TRANSACTION READ ONLY', () => {
  test.each([
    ['replica 25006', ['begin', READ_ONLY, READ, WRITE]],
    ['replica replica', ['start transaction', REPEATABLE, READ_ONLY, READ, 'commit', READ]],
    [
      'replica repeatable read',
      ['begin', REPEATABLE, READ_ONLY, READ, "select current_setting('transaction_isolation') as answer"],
    ],
    ['replica primary 25006', ['begin', READ_ONLY, READ, 'select volatile()', READ, WRITE]],
    ['primary', ['begin isolation level serializable', READ_ONLY, READ]],
    ['primary', ['begin', READ_ONLY, 'set transaction read write', READ, WRITE]],
    ['primary', ['begin', WRITE, READ_ONLY, READ]],
    ['primary', ['/* tidemark: primary */ begin', READ_ONLY, READ]],
    ['primary', ['set role member', 'begin', READ_ONLY, READ]],
  ])('%s: %j', async (answers, texts) => {
    for (const db of [usual, deferring]) expect(await play(db.session(), ...texts)).toBe(answers)
  })

  test("sees the session's write, with one connection to the primary", async () => {
    await pauseReplica()
    const session = usual.session()
    await session.query(WRITE)
    expect(await play(session, 'begin', READ_ONLY, READ, WRITE)).toBe('primary 25006')
  })

  test('keeps a connection whose process id the application knows', () =>
    withClient(usual.session().pool, async client => {
      await client.query('begin')
      const { processID } = client as unknown as { processID: number }
      expect(await answersOf(client, [READ_ONLY, READ, 'select pg_backend_pid() as answer', 'commit'])).toBe(
        `primary ${processID}`,
      )
    }))
})

describe('deferBegin', () => {
  test('is off by default, and in a POST with sessions', async () => {
    expect(await play(request(usual, 'GET'), 'begin', READ)).toBe('primary')
    expect(await play(request(deferring, 'POST'), READ, 'begin', READ)).toBe('replica primary')
    expect(await play(request(deferring, 'GET'), 'begin', READ)).toBe('replica')
  })

  test('applies to a POST with commit wait, which moves when it writes', async () => {
    const db = await openFor(cluster, { guarantee: 'commit-wait', deferBegin: true })
    const post = () => tokenExchange(db)(new Headers(), { method: 'POST', url: '/' }).session

    // The replica serves once it is in sync.
    await expect.poll(() => play(post(), 'begin', READ, WRITE, READ), { timeout: 30_000 }).toBe('replica primary')
    expect(await play(request(db, 'POST'), 'begin', READ)).toBe('primary')
  })

  test('is refused for MySQL, with the reason', async () => {
    await expect(openMysql({ deferBegin: true } as never)).rejects.toThrow('REPEATABLE READ')
  })

  test.each([
    ['replica primary', [READ, WRITE, READ]],
    ['replica primary', [READ, `${READ} for update`]],
    ['replica primary', [READ, `declare c cursor for ${READ}`, WRITE, 'fetch c']],
    ['replica', [READ, '/* tidemark: replica */ select volatile()', WRITE]],
    ['replica off', [READ, "select current_setting('transaction_read_only') as answer"]],
    ['replica of b', ["set local role member; set local app.tenant = 'b'", READ, WRITE, 'select title as answer from notes']],
    ['primary', [REPEATABLE, READ, WRITE]],
    ['primary', ["set local transaction_isolation = 'repeatable read'", READ, WRITE]],
    ['primary', ['set transaction read write', READ]],
    ['replica 22012 25P02 primary', [READ, 'savepoint s', 'select 1 / 0', WRITE, 'rollback to s', WRITE, READ]],
    ['22012 primary', ['select 1 / 0', 'rollback and chain', WRITE, READ]],
  ])('fails nothing that works on the primary: %s: %j', async (answers, texts) => {
    expect(await play(deferring.session(), 'begin', ...texts)).toBe(answers)
  })

  test.each<[string, Input]>([
    ['a value that cannot be encoded', { text: 'select $1::json', values: [{ id: 1n }] }],
    ['a type parser that throws', { text: READ, types: { getTypeParser: () => JSON.parse } as never }],
  ])('can write after an error of the driver: %s', async (_, failing) => {
    expect(await play(deferring.session(), 'begin', READ, failing, WRITE, READ)).toBe('replica error primary')
  })

  test("leaves the primary's queue if its client is destroyed during a move", async () => {
    const db = await openFor(cluster, { deferBegin: true, pool: { max: 2 } })
    const holders = await Promise.all([db.pool.connect(), db.pool.connect()])
    try {
      const client = await db.session().pool.connect()
      expect(await answersOf(client, ['begin', READ])).toBe('replica')
      const write = client.query(WRITE).catch(error => error.message)
      await expect.poll(() => db.pool.waitingCount).toBe(1)
      client.release(true)
      expect([await write, db.pool.waitingCount]).toEqual(['Connection terminated', 0])
    } finally {
      for (const holder of holders) holder.release()
    }
  })

  test('does not hold if the primary has another default isolation level', async () => {
    const primary = {
      config: { connectionString: cluster.url('primary'), options: '-c default_transaction_isolation=serializable' },
    }
    const db = await openFor(cluster, { deferBegin: true, nodes: [primary, cluster.url('replica-1')] })
    expect(await play(db.session(), 'begin', READ)).toBe('primary')
    expect(await play(db.session(), 'begin isolation level read committed', READ)).toBe('replica')
  })

  test('its session and an early token see its write, even if the ladder omits the primary', async () => {
    await pauseReplica()
    const session = deferring.session(undefined, { ladder: [replica()] })
    const token = await withClient(session.pool, async client => {
      expect(await answersOf(client, ['begin', READ])).toBe('replica')
      const early = session.token()
      await answersOf(client, ['insert into log values (7)', 'commit'])
      return early
    })
    for (const each of [session, deferring.session(token)])
      expect(await play(each, 'begin', 'select n as answer from log where n = 7', WRITE)).toBe('7')
  })

  test('is aborted by a write that could not move', async () => {
    const stop = new AbortController()
    const work = deferring.session().transaction(
      async transaction => {
        stop.abort(new Error('gone'))
        await expect(transaction.query(WRITE)).rejects.toThrow('gone')
      },
      { signal: stop.signal },
    )
    await expect(work).rejects.toMatchObject({ code: 'TIDEMARK_ROLLED_BACK' })
  })

  test.each([true, false])('logs once the route that writes after a read, with useReplicas: %s', async useReplicas => {
    const lines: string[] = []
    const db = await openFor(cluster, { deferBegin: true, useReplicas, logger: { warn: line => lines.push(line) } })
    await play(request(db, 'GET', '/reads'), 'begin', READ)
    await play(request(db, 'GET', '/writes-first'), 'begin', WRITE, READ, WRITE)
    await play(request(db, 'POST', '/posts'), 'begin', READ, WRITE)
    for (const id of [1, 2]) await play(request(db, 'GET', `/notes/${id}?page=2`), 'begin', READ, 'show work_mem', WRITE)
    expect(lines.filter(line => line.includes('deferBegin'))).toEqual([
      expect.stringMatching(/^GET \/notes\/:id writes .*insert into log/),
    ])
  })
})

test('a dry run counts as replicas-off the reads that a replica serves', async () => {
  const dry = await openFor(cluster, { name: 'dry', deferBegin: true, useReplicas: false })
  await pauseReplica()
  await cluster.query('primary', WRITE)
  const texts = [
    ...['set time zone 3', READ],
    ...['begin', REPEATABLE, READ_ONLY, READ, 'commit', READ],
    ...['begin', "set local app.tenant = 'a'", READ, 'commit'],
    ...['begin', READ, WRITE, READ, 'commit', READ],
  ]
  expect(await play(deferring.session(), ...texts)).toBe(`${'replica '.repeat(5)}primary primary`)
  expect(await play(dry.session(), ...texts)).toBe('primary '.repeat(7).trim())
  expect(dry.stats().reads.onPrimary).toMatchObject({ 'replicas-off': 5, transaction: 1, 'connection-state': 1 })
})

describe("a dry run's log", () => {
  const SNAPSHOT = 'begin isolation level repeatable read read only'
  const VOLATILE = 'select volatile()'
  const REFUSED = 'TIDEMARK_NEEDS_PRIMARY'

  async function openLogging(about: string, config: Parameters<typeof openFor>[1] = {}) {
    const lines: string[] = []
    const logger = { warn: (line: string) => void (line.includes(about) && lines.push(line)) }
    return { lines, db: await openFor(cluster, { useReplicas: false, logger, ...config }) }
  }

  test.each([
    { refused: 1, texts: [SNAPSHOT, READ, VOLATILE] },
    { refused: 2, texts: ['begin', REPEATABLE, READ_ONLY, READ, VOLATILE, "set work_mem = '5MB'"] },
    { refused: 1, texts: ['begin read only', `declare c cursor for ${READ}`, VOLATILE] },
    { refused: 0, texts: [SNAPSHOT, READ, 'show work_mem', 'savepoint s', READ] },
    { refused: 0, texts: [SNAPSHOT, VOLATILE, READ, VOLATILE] },
    { refused: 0, texts: [SNAPSHOT, READ, 'commit', VOLATILE] },
    { refused: 0, texts: [`/* tidemark: primary */ ${SNAPSHOT}`, READ, VOLATILE] },
    { refused: 0, texts: ['begin read only', READ, VOLATILE] },
    { refused: 0, texts: ['begin', REPEATABLE, READ, VOLATILE] },
  ])('names once each statement that a replica refuses: %j', async ({ refused, texts }) => {
    const { db, lines } = await openLogging(REFUSED, { deferBegin: true })
    const live = await play(deferring.session(), ...texts)
    expect(live.split(' ').filter(answer => answer === REFUSED)).toHaveLength(refused)

    for (let run = 0; run < 2; run++) expect(await play(db.session(), ...texts)).not.toContain(REFUSED)
    expect(lines).toHaveLength(refused)
  })

  test('gives the route and the reason of a refusal, and no value', async () => {
    const { db, lines } = await openLogging(REFUSED)
    await play(tokenExchange(db)(new Headers(), { method: 'POST', url: '/' }).session, SNAPSHOT, READ, VOLATILE)
    await play(request(db, 'GET', '/reports/7'), SNAPSHOT, READ, `${VOLATILE}, 'secret'`)

    expect(lines).toEqual([expect.stringMatching(/GET \/reports\/:id .*"select volatile\(\), ''".* is volatile/)])
  })

  test.each([
    { useReplicas: false, expected: ['POST /carts/:id commits at least 5', 'POST /carts/:id commits at least 10'] },
    { useReplicas: true, expected: [] },
  ])('names routes with many commits only in a dry run (useReplicas: $useReplicas)', async ({ useReplicas, expected }) => {
    const { db, lines } = await openLogging('commits at least', { guarantee: 'commit-wait', useReplicas })
    const post = (url: string) => tokenExchange(db)(new Headers(), { method: 'POST', url }).session
    const carts = [post('/carts/1'), post('/carts/2')]
    const harmless = post('/harmless')

    await play(post('/batch'), 'begin', ...Array(6).fill(WRITE))
    for (let step = 0; step < 5; step++) {
      await post('/single').query(WRITE)
      await harmless.query(READ)
      await harmless.query(WRITE, [], { writePolicy: COMMITTED })
      for (const cart of carts) {
        await cart.query(WRITE)
        await play(cart, 'begin', WRITE)
      }
    }

    expect(lines.map(line => line.split(' times')[0])).toEqual(expected)
  })
})
