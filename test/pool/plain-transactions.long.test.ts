/** A transaction without READ ONLY uses a replica after a leading SET TRANSACTION READ ONLY, or with `deferBegin`. */
import type pg from 'pg'
import Cursor from 'pg-cursor'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { tidemark as openMysql } from '../../src/engines/mysql/index.ts'
import type { PostgresSession, Tidemark } from '../../src/engines/postgres/index.ts'
import { RoutedClient } from '../../src/engines/postgres/pool/routed-client.ts'
import { tokenExchange } from '../../src/http/index.ts'
import { COMMITTED, replica } from '../../src/index.ts'
import type { Cluster } from '../../src/testing/index.ts'
import { openWaiting } from '../support/database.ts'
import { slowClock } from '../support/slow-clock.ts'
import { withClient } from './setup.ts'
import { openFor, startTenants } from './tenants.ts'

const READ = "select case when pg_is_in_recovery() then 'replica' else 'primary' end as answer from plain"
const WRITE = 'insert into log values (1)'
const READ_ONLY = 'set transaction read only'
const REPEATABLE = 'set transaction isolation level repeatable read'

const DIVISION_BY_ZERO = '22012'
const READ_ONLY_TRANSACTION = '25006'
const IN_FAILED_TRANSACTION = '25P02'
const QUERY_CANCELED = '57014'
const DRIVER_ERROR = 'an error without a code'

type Input = string | pg.QueryConfig
/** A statement, and its column `answer` or its error code. Without either, the statement must succeed and return no answer. */
type Step = readonly [input: Input, answer?: string | number]

let cluster: Cluster
let usual: Tidemark
let deferring: Tidemark
beforeAll(async () => {
  cluster = await startTenants()
  await cluster.query('primary', 'create table log (n int); grant all on log to member')
  await cluster.query(
    'primary',
    `create function page(c refcursor) returns refcursor stable language plpgsql as $$ begin open c for ${READ}; return c; end $$`,
  )
  await cluster.caughtUp()
  const patient = { connectTimeoutMs: 20_000 }
  usual = await openWaiting(cluster, { ...patient, pool: { max: 1 } })
  deferring = await openWaiting(cluster, { ...patient, deferBegin: true })
}, 120_000)
afterAll(async () => {
  await Promise.all([usual?.close(), deferring?.close()])
  await cluster?.close()
})

function answerOf(client: pg.PoolClient, input: Input): Promise<unknown> {
  return client.query(input).then(
    ({ rows }) => rows?.[0]?.answer,
    error => error.code ?? DRIVER_ERROR,
  )
}

async function expectSteps(client: pg.PoolClient, steps: readonly Step[]): Promise<void> {
  for (const [index, [input, answer]] of steps.entries()) {
    const text = typeof input === 'string' ? input : input.text
    expect(await answerOf(client, input), `step ${index + 1}: ${text}`).toBe(answer)
  }
}

/** Checks the steps on one client, and then commits. */
const check = (session: PostgresSession, steps: readonly Step[]) =>
  withClient(session.pool, client => expectSteps(client, [...steps, ['commit']]))

/** Runs the statements on one client, and then commits. Resolves to their answers. */
const play = (session: PostgresSession, ...inputs: Input[]) =>
  withClient(session.pool, async client => {
    const answers: unknown[] = []
    for (const input of [...inputs, 'commit']) answers.push(await answerOf(client, input))
    return answers
  })

const request = (db: Tidemark, method: string, url = '/') =>
  tokenExchange(db, { guarantee: 'read-your-writes' })(new Headers(), { method, url }).session

async function pauseReplica(): Promise<void> {
  await cluster.pause('replica-1')
  onTestFinished(() => cluster.resume('replica-1').then(() => cluster.caughtUp()))
}

describe('SET TRANSACTION READ ONLY', () => {
  const scenario = (name: string, steps: readonly Step[]) =>
    test(name, async () => {
      for (const db of [usual, deferring]) await check(db.session(), steps)
    })

  scenario('reads on a replica, and refuses a write', [['begin'], [READ_ONLY], [READ, 'replica'], [WRITE, READ_ONLY_TRANSACTION]])

  scenario('may follow an isolation level, and leaves the client unpinned', [
    ['start transaction'],
    [REPEATABLE],
    [READ_ONLY],
    [READ, 'replica'],
    ['commit'],
    [READ, 'replica'],
  ])

  scenario('keeps the isolation level', [
    ['begin'],
    [REPEATABLE],
    [READ_ONLY],
    [READ, 'replica'],
    ["select current_setting('transaction_isolation') as answer", 'repeatable read'],
  ])

  scenario('stays read-only after a move to the primary', [
    ['begin'],
    [READ_ONLY],
    [READ, 'replica'],
    ['select volatile()'],
    [READ, 'primary'],
    [WRITE, READ_ONLY_TRANSACTION],
  ])

  scenario("keeps a function's cursor with a snapshot on the replica", [
    ['begin'],
    [REPEATABLE],
    [READ_ONLY],
    [READ, 'replica'],
    ["select page('p')"],
    ['fetch p', 'replica'],
  ])

  scenario('uses the primary if the transaction is serializable', [
    ['begin isolation level serializable'],
    [READ_ONLY],
    [READ, 'primary'],
  ])

  scenario('is undone by a later SET TRANSACTION READ WRITE', [
    ['begin'],
    [READ_ONLY],
    ['set transaction read write'],
    [READ, 'primary'],
    [WRITE],
  ])

  scenario('stays on the primary after a write', [['begin'], [WRITE], [READ_ONLY], [READ, 'primary']])

  scenario('obeys a comment that asks for the primary', [['/* tidemark: primary */ begin'], [READ_ONLY], [READ, 'primary']])

  scenario('stays on the primary after SET ROLE', [['set role member'], ['begin'], [READ_ONLY], [READ, 'primary']])

  test("sees the session's write, with one connection to the primary", async () => {
    await pauseReplica()
    const session = usual.session()
    await session.query(WRITE)
    await check(session, [['begin'], [READ_ONLY], [READ, 'primary'], [WRITE, READ_ONLY_TRANSACTION]])
  })

  test('keeps a connection whose process id the application knows', () =>
    withClient(usual.session().pool, async client => {
      await client.query('begin')
      const { processID } = client as unknown as { processID: number }
      await expectSteps(client, [[READ_ONLY], [READ, 'primary'], ['select pg_backend_pid() as answer', processID], ['commit']])
    }))
})

describe('deferBegin', () => {
  test('is off by default, and in a POST with sessions', async () => {
    await check(request(usual, 'GET'), [['begin'], [READ, 'primary']])
    await check(request(deferring, 'POST'), [[READ, 'replica'], ['begin'], [READ, 'primary']])
    await check(request(deferring, 'GET'), [['begin'], [READ, 'replica']])
  })

  test('with commit wait, applies to a GET, which moves when it writes, and to a POST that has opted in', async () => {
    const db = await openFor(cluster, { guarantee: 'commit-wait', deferBegin: true })
    const send = (method: string) => tokenExchange(db)(new Headers(), { method, url: '/' }).session

    // The replica serves once it is in sync.
    const steps: Step[] = [['begin'], [READ, 'replica'], [WRITE], [READ, 'primary']]
    await vi.waitFor(() => check(send('GET'), steps), { timeout: 30_000 })
    await check(send('POST'), [['begin'], [READ, 'primary']])

    const optedIn = () => tokenExchange(db, { guarantee: 'commit-wait' })(new Headers(), { method: 'POST', url: '/' }).session
    await vi.waitFor(() => check(optedIn(), steps), { timeout: 30_000 })
  })

  test('is refused for MySQL, with the reason', async () => {
    await expect(openMysql({ deferBegin: true } as never)).rejects.toThrow('REPEATABLE READ')
  })

  describe('fails nothing that works on the primary', () => {
    const scenario = (name: string, steps: readonly Step[]) => test(name, () => check(deferring.session(), steps))

    scenario('moves for a write', [['begin'], [READ, 'replica'], [WRITE], [READ, 'primary']])

    scenario('moves for a row lock', [['begin'], [READ, 'replica'], [`${READ} for update`, 'primary']])

    scenario('opens a cursor on the primary', [
      ['begin'],
      [READ, 'replica'],
      [`declare c cursor for ${READ}`],
      [WRITE],
      ['fetch c', 'primary'],
    ])

    scenario("opens a function's cursor on the primary", [
      ['begin'],
      [READ, 'replica'],
      ["select page('p')"],
      [WRITE],
      ['fetch p', 'primary'],
    ])

    scenario('writes after a read that was forced to the replica', [
      ['begin'],
      [READ, 'replica'],
      ['/* tidemark: replica */ select volatile()'],
      [WRITE],
    ])

    scenario('does not appear to be read-only', [
      ['begin'],
      [READ, 'replica'],
      ["select current_setting('transaction_read_only') as answer", 'off'],
    ])

    scenario('keeps its local settings through a move', [
      ['begin'],
      ["set local role member; set local app.tenant = 'b'"],
      [READ, 'replica'],
      [WRITE],
      ['select title as answer from notes', 'of b'],
    ])

    scenario('uses the primary for REPEATABLE READ', [['begin'], [REPEATABLE], [READ, 'primary'], [WRITE]])

    scenario('notices an isolation level in SET LOCAL', [
      ['begin'],
      ["set local transaction_isolation = 'repeatable read'"],
      [READ, 'primary'],
      [WRITE],
    ])

    scenario('uses the primary for READ WRITE', [['begin'], ['set transaction read write'], [READ, 'primary']])

    scenario('moves after a rollback to a savepoint', [
      ['begin'],
      [READ, 'replica'],
      ['savepoint s'],
      ['select 1 / 0', DIVISION_BY_ZERO],
      [WRITE, IN_FAILED_TRANSACTION],
      ['rollback to s'],
      [WRITE],
      [READ, 'primary'],
    ])

    scenario('moves after ROLLBACK AND CHAIN', [
      ['begin'],
      ['select 1 / 0', DIVISION_BY_ZERO],
      ['rollback and chain'],
      [WRITE],
      [READ, 'primary'],
    ])
  })

  test.each<[string, Input]>([
    ['a value that cannot be encoded', { text: 'select $1::json', values: [{ id: 1n }] }],
    ['a type parser that throws', { text: READ, types: { getTypeParser: () => JSON.parse } as never }],
  ])('can write after an error of the driver: %s', async (_, failing) => {
    await check(deferring.session(), [['begin'], [READ, 'replica'], [failing, DRIVER_ERROR], [WRITE], [READ, 'primary']])
  })

  test("leaves the primary's queue if its client is destroyed during a move", async () => {
    const db = await openFor(cluster, { deferBegin: true, pool: { max: 2 } })
    const holders = await Promise.all([db.pool.connect(), db.pool.connect()])
    try {
      const client = await db.session().pool.connect()
      await expectSteps(client, [['begin'], [READ, 'replica']])
      const write = client.query(WRITE).catch(error => error.message)
      await expect.poll(() => db.pool.waitingCount).toBe(1)
      client.release(true)
      expect(await write).toBe('Connection terminated')
      expect(db.pool.waitingCount).toBe(0)
    } finally {
      for (const holder of holders) holder.release()
    }
  })

  test('does not hold if the primary has another default isolation level', async () => {
    const primary = {
      config: { connectionString: cluster.url('primary'), options: '-c default_transaction_isolation=serializable' },
    }
    const db = await openFor(cluster, { deferBegin: true, nodes: [primary, cluster.url('replica-1')] })
    await check(db.session(), [['begin'], [READ, 'primary']])
    await check(db.session(), [['begin isolation level read committed'], [READ, 'replica']])
  })

  test('its session and an early token see its write, even if the ladder omits the primary', async () => {
    await pauseReplica()
    const session = deferring.session(undefined, { ladder: [replica()] })
    const token = await withClient(session.pool, async client => {
      await expectSteps(client, [['begin'], [READ, 'replica']])
      const early = session.token()
      await expectSteps(client, [['insert into log values (7)'], ['commit']])
      return early
    })
    for (const each of [session, deferring.session(token)])
      await check(each, [['begin'], ['select n as answer from log where n = 7', 7], [WRITE]])
  })

  test('is aborted by a write that could not move', async () => {
    // The catalog must stay fresh. A write that waits for it would be aborted before its move.
    const db = await openFor(cluster, { deferBegin: true, clock: slowClock })
    await db.pool.query(WRITE)
    await cluster.caughtUp()
    const stop = new AbortController()
    const work = db.session(undefined, { ladder: [replica()] }).transaction(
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

describe('a statement that is cancelled before it is sent', () => {
  let names = 0
  /** Its table is new to Tidemark, so it waits for the catalog. */
  const waitingWrite = () => `insert into unknown_${names++} values (1)`

  /** Resolves to the statement's error code. */
  async function cancelled(client: pg.PoolClient, send: (text: string) => Promise<unknown> = text => client.query(text)) {
    const answer = send(waitingWrite()).catch(error => error.code)
    // A query with `pg_cancel_backend()` would wait for the catalog too, and might come after the statement's wait.
    await RoutedClient.checkoutOf(client)!.cancel(false)
    return answer
  }

  const inTransaction = (work: (client: pg.PoolClient) => Promise<void>) =>
    withClient(deferring.session().pool, async client => {
      await expectSteps(client, [['begin'], [READ, 'replica'], ['savepoint s']])
      await work(client).finally(() => client.query('rollback'))
    })

  test('aborts a deferred transaction, also after its move', () =>
    inTransaction(async client => {
      expect(await cancelled(client)).toBe(QUERY_CANCELED)
      await expectSteps(client, [[WRITE, IN_FAILED_TRANSACTION]])
    }))

  test('aborts it if it is a cursor', () =>
    inTransaction(async client => {
      expect(await cancelled(client, text => client.query(new Cursor(text)).read(1))).toBe(QUERY_CANCELED)
      await expectSteps(client, [[WRITE, IN_FAILED_TRANSACTION]])
    }))

  test("aborts it although the replica's connection is gone", () =>
    inTransaction(async client => {
      const open = "from pg_stat_activity where state = 'idle in transaction' and query = 'savepoint s'"
      expect(await cluster.query('replica-1', `select pg_terminate_backend(pid) ${open}`)).toHaveLength(1)
      await expect.poll(() => cluster.query('replica-1', `select ${open}`)).toEqual([])

      expect(await cancelled(client)).toBe(QUERY_CANCELED)
      await expectSteps(client, [[WRITE, IN_FAILED_TRANSACTION]])
    }))

  test('is undone by a rollback to a savepoint', () =>
    inTransaction(async client => {
      expect(await cancelled(client)).toBe(QUERY_CANCELED)
      await expectSteps(client, [['rollback to s'], [READ, 'replica'], [WRITE]])
    }))

  test.each([
    ['during the wait for the catalog', READ, waitingWrite()],
    ['on the primary', WRITE, WRITE],
  ])('by a signal %s lets nothing commit', async (_, first, second) => {
    const stop = new AbortController()
    const work = deferring.session().transaction(
      async transaction => {
        await transaction.query(first)
        stop.abort(new Error('gone'))
        await expect(transaction.query(second)).rejects.toThrow('gone')
      },
      { signal: stop.signal },
    )
    await expect(work).rejects.toMatchObject({ code: 'TIDEMARK_ROLLED_BACK' })
  })
})

test('a dry run counts as replicas-off the reads that a replica serves', async () => {
  const dry = await openFor(cluster, { name: 'dry', deferBegin: true, useReplicas: false })
  await pauseReplica()
  await cluster.query('primary', WRITE)
  const stepsWith = (reader: string): Step[] => [
    ['set time zone 3'],
    [READ, reader],

    ['begin'],
    [REPEATABLE],
    [READ_ONLY],
    [READ, reader],
    ['commit'],
    [READ, reader],

    ['begin'],
    ["set local app.tenant = 'a'"],
    [READ, reader],
    ['commit'],

    ['begin'],
    [READ, reader],
    [WRITE],
    [READ, 'primary'],
    ['commit'],
    [READ, 'primary'],
  ]

  await check(deferring.session(), stepsWith('replica'))
  await check(dry.session(), stepsWith('primary'))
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
    expect(live.filter(answer => answer === REFUSED)).toHaveLength(refused)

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

  test.each([
    { config: {}, cost: /reads on the primary .*db\.background/ },
    { config: { guarantee: 'commit-wait' }, cost: /adds the replication lag .* 100 ms.*db\.background/ },
    { config: { guarantee: 'latest' }, cost: undefined },
    { config: { useReplicas: true }, cost: undefined },
  ] as const)('names GET routes that commit on most requests only where that will cost: $config', async ({ config, cost }) => {
    const { db, lines } = await openLogging('on most requests', config)
    const serve = async (method: string, url: string, work: () => Promise<unknown>) => {
      const { session, finish } = tokenExchange(db)(new Headers(), { method, url })
      await session.run(work)
      finish()
      finish()
    }
    const write = () => db.pool.query(WRITE)
    const read = () => db.pool.query(READ)
    const isCommitWait = 'guarantee' in config && config.guarantee === 'commit-wait'
    const writeHarmlessly = () =>
      db.currentSession!.query(WRITE, [], isCommitWait ? { writePolicy: COMMITTED } : { scope: 'seen' })

    for (let step = 0; step < 24; step++) {
      await serve('GET', `/products/${step}`, step % 4 === 0 ? read : write)
      await serve('GET', '/sometimes', step % 3 === 0 ? write : read)
      await serve('GET', '/transaction', () => play(db.currentSession!, 'begin', READ))
      await serve('GET', '/background', () => db.background.run(write))
      await serve('GET', '/remedied', writeHarmlessly)
      await serve('POST', '/orders', write)
    }

    expect(lines.map(line => line.split('. ')[0])).toEqual(
      cost ? [expect.stringContaining('GET /products/:id commits on most requests (15 of 20)')] : [],
    )
    if (cost) expect(lines[0]).toMatch(cost)
  })
})
