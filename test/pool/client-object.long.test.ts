import { AsyncLocalStorage } from 'node:async_hooks'
import { context, trace } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { isTracingSuppressed } from '@opentelemetry/core'
import pg from 'pg'
import Cursor from 'pg-cursor'
import QueryStream from 'pg-query-stream'
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import type { TidemarkConfig } from '../../src/engines/postgres/config.ts'
import { type Tidemark, tidemark } from '../../src/engines/postgres/index.ts'
import { until } from '../support/database.ts'
import { pgBouncerMissing, startPgBouncer } from '../support/pgbouncer.ts'
import { createNotes, type Setup, setUp, withClient } from './setup.ts'

// What libraries do with a client object: they mark it, read its fields, cancel by it, and listen to it.

type Marked = pg.PoolClient & Record<string | symbol, unknown>

let setup: Setup
let db: Tidemark

beforeAll(async () => {
  setup = await setUp({ waitForCatalog: true, logger: { warn() {} } })
  db = setup.db
  await createNotes(setup)
})

afterAll(() => setup?.close())
afterEach(() => setup.nothingLeased())

async function open(config: Partial<TidemarkConfig>): Promise<Tidemark> {
  const own = await tidemark({
    guarantee: 'read-your-writes',
    primary: setup.cluster.url('primary'),
    replicas: [setup.cluster.url('replica-1')],
    secret: 'only for tests, sixteen bytes and more',
    waitForCatalog: true,
    ...config,
  })
  onTestFinished(() => own.close())
  return own
}

async function pauseReplicas(): Promise<void> {
  const { cluster } = setup
  await Promise.all(cluster.replicas.map(name => cluster.pause(name)))
  onTestFinished(async () => {
    await Promise.all(cluster.replicas.map(name => cluster.resume(name)))
    await cluster.caughtUp()
  })
}

const show = async (client: Pick<pg.Pool, 'query'>, name: string) =>
  (await client.query('select current_setting($1) as value', [name])).rows[0].value

describe('what a library knows of a client stays true', () => {
  test('a mark that cannot be deleted, and a listener, end with the settings', async () => {
    const { pool } = await open({ pool: { max: 1 } })
    const heard: unknown[] = []
    for (let round = 0; round < 3; round++) {
      await withClient(pool, async client => {
        if (!('$uses' in client)) {
          Object.defineProperty(client, '$uses', { value: round, configurable: false })
          client.on('notice', function (this: Marked) {
            heard.push(this.$uses)
          })
          await client.query("set application_name = 'set up'")
        }
        expect(await show(client, 'application_name')).toBe('set up')
        await client.query("do $$ begin raise notice 'once'; end $$")
      })
    }
    expect(heard).toEqual([0, 1, 2])
  })

  test("after a listener's own work, a client has the listener's handlers but no mark of that work", async () => {
    const { pool } = await open({ pool: { max: 1 } })
    const heard = vi.fn()
    const setTenant = (client: pg.PoolClient) =>
      Object.assign(client, { tenant: 'bob' }).query("set app.tenant = 'bob'; select 1")
    const works: Promise<unknown>[] = []
    await pool.query('select 1')
    pool.on('connect', client => {
      client.on('notice', heard)
      works.push(withClient(pool, setTenant))
    })

    await withClient(pool, setTenant)
    // Each read queues behind the reset, and behind the work that the listener has started there.
    for (let seen = -1; seen < works.length; await pool.query('/* tidemark: primary */ select 1')) {
      seen = works.length
      await Promise.all(works)
    }

    await withClient(pool, async client => {
      expect('tenant' in client).toBe(false)
      await client.query("do $$ begin raise notice 'once'; end $$")
      pool.removeAllListeners('connect')
    })
    expect(heard).toHaveBeenCalledOnce()
  })

  test('a replaced query() lasts as long as the mark that records it', async () => {
    const { pool } = await open({ pool: { max: 1 } })
    const seen: string[] = []
    for (const text of ['select 1', 'select 2']) {
      await withClient(pool, async plain => {
        const client = plain as Marked
        if (client.original === undefined) {
          const original = client.query as (text: string) => unknown
          Object.assign(client, { original, query: (each: string) => seen.push(each) && original.call(client, each) })
        }
        await client.query(text)
        expect(Object.keys(client)).toEqual(expect.arrayContaining(['original', 'host', 'processID']))
      })
    }
    expect(seen).toEqual(['select 1', 'select 2'])
  })

  test('a client that tunes the planner reads from replicas, with its settings, and leaves them to nobody', async () => {
    const usual = await show(db.pool, 'jit_optimize_above_cost')
    const BOTH =
      "select current_setting('jit_optimize_above_cost') as cost, pg_size_bytes(current_setting('work_mem'))::int as memory"
    for (let round = 0; round < 4; round++) {
      await withClient(db.session().pool, async client => {
        const set = client.query('set jit_optimize_above_cost = -1;')
        expect(await setup.nodeOf(client)).toMatch(/^replica/)
        expect(await set).toMatchObject({ command: 'SET', rows: [] })
        // The plan lists the settings of the connection that has made it.
        const { rows } = await client.query('explain (settings, format json) select inet_server_port()')
        expect(rows[0]['QUERY PLAN'][0].Settings).toMatchObject({ jit_optimize_above_cost: '-1' })
        await client.query("SET work_mem TO '1MB'")
        await expect(client.query("set work_mem = 'much'")).rejects.toMatchObject({ code: '22023' })
        for (const begin of ['select 1', 'begin read only', 'begin']) {
          await client.query(begin)
          expect((await client.query(BOTH)).rows).toEqual([{ cost: '-1', memory: 2 ** 20 }])
          if (begin !== 'select 1') await client.query('commit')
        }
      })
      await withClient(db.session().pool, async client => {
        await client.query('begin read only')
        expect(await show(client, 'jit_optimize_above_cost')).toBe(usual)
        await client.query('commit')
      })
      expect(await show(db.pool, 'jit_optimize_above_cost')).toBe(usual)
    }
  })

  test.each(['set work_mem = 4096; set search_path = x', 'set app.enable_admin = on'])('%s ties the client', text =>
    withClient(db.session().pool, async client => {
      await client.query(text)
      expect(await setup.nodeOf(client)).toBe('primary')
    }),
  )

  describe('a search_path at each checkout', () => {
    const PATH = '"My Shop", public'
    const OPTIONS = String.raw`-c search_path="My\ Shop",public`

    beforeAll(async () => {
      const shelves = `create table "My Shop".shelf as select 'shop' as name; create table public.shelf as select 'public' as name`
      await setup.cluster.query('primary', `create schema "My Shop"; ${shelves}`)
      await setup.cluster.caughtUp()
    })

    /** Resolves to the schema whose table a client reads after `set`, and to the kind of server. */
    async function readAfter(own: Tidemark, set: string, values?: string[]) {
      const session = own.session()
      const { rows } = await withClient(session.pool, async client => {
        await client.query(set, values)
        return client.query('select name from shelf')
      })
      return { name: rows[0].name, rung: session.lastOutcome?.rung, hasWritten: session.changed }
    }

    test('neither pins nor writes if connections start with it, in any spelling', async () => {
      const own = await open({ pool: { options: OPTIONS }, logger: { warn() {} } })
      const unchanged = { name: 'shop', rung: 'replica', hasWritten: false }
      for (const set of [
        'SET search_path TO "My Shop",public',
        'SET search_path TO "My Shop",public',
        "set session SEARCH_PATH = 'My Shop', PUBLIC; set statement_timeout = 300000",
      ])
        expect(await readAfter(own, set)).toEqual(unchanged)
      expect(await readAfter(own, "select set_config('search_path', $1, false)", [PATH])).toEqual(unchanged)

      await withClient(own.session().pool, async client => {
        await client.query(`set search_path = ${PATH}`)
        for (const begin of ['begin read only', 'begin']) {
          await client.query(begin)
          expect(await show(client, 'search_path')).toBe(PATH)
          await client.query('commit')
        }
      })

      for (const other of ['public, "My Shop"', `'My Shop, public', public`, '"my shop", public'])
        expect(await readAfter(own, `set search_path = ${other}`)).toMatchObject({ name: 'public', rung: 'primary' })
    })

    test.skipIf(pgBouncerMissing)("does not pin behind PgBouncer, with the role's path", async () => {
      const { cluster } = setup
      await cluster.query(
        'primary',
        `create role shopper login superuser password 'x'; alter role shopper set search_path = ${PATH}`,
      )
      await cluster.caughtUp()
      const pooledUrl = async (node: string) => {
        const pooler = await startPgBouncer(
          Object.assign(new URL(cluster.url(node)), { username: 'shopper', password: 'x' }).href,
        )
        onTestFinished(() => pooler.close())
        return pooler.url
      }
      const own = await open({ primary: await pooledUrl('primary'), replicas: [await pooledUrl('replica-1')] })

      for (let round = 0; round < 2; round++)
        expect(await readAfter(own, `set search_path = ${PATH}`)).toEqual({ name: 'shop', rung: 'replica', hasWritten: false })
    })

    test('pins otherwise, and the log names the option that would match', async () => {
      const lines: string[] = []
      const own = await open({ logger: { warn: line => lines.push(line) } })
      for (let round = 0; round < 2; round++)
        expect(await readAfter(own, `set search_path = ${PATH}`)).toMatchObject({ name: 'shop', rung: 'primary' })

      const advice = `pool: { options: ${JSON.stringify(OPTIONS)} }`
      expect(lines.filter(line => line.includes('search_path'))).toEqual([expect.stringContaining(advice)])
    })
  })

  test.each([
    ['db.pool', (own: Tidemark) => own.pool],
    ["a session's pool", (own: Tidemark) => own.session().pool],
  ])('a lock or a setting that ends with the release of a client of %s is logged once', async (_, poolOf) => {
    const lines: string[] = []
    const pool = poolOf(await open({ pool: { max: 1 }, logger: { warn: line => lines.push(line) } }))
    const count = (words: string) => lines.filter(line => line.includes(words)).length
    // The pool has one connection, so this follows the check of the last release.
    const set = () => pool.query("set statement_timeout = '5min'; select 1")

    await withClient(pool, async client => {
      await client.query('select pg_advisory_lock(1)')
      await client.query('select pg_advisory_unlock(1)')
    })
    await set()
    expect(count('advisory lock')).toBe(0)

    const lockAndWork = (client: pg.PoolClient) =>
      client.query('select pg_try_advisory_lock($1)', [2]).then(() => client.query('select 1'))
    for (const _ of [1, 2]) await withClient(pool, lockAndWork)
    await set()
    await withClient(setup.plain.primary!, client => client.query('select pg_advisory_xact_lock(2)'))
    expect([count('advisory lock'), count('sent through query()')]).toEqual([1, 1])
  })
})

describe("a session's client", () => {
  test('has the fields of a pg.Client, with and without a connection', async () => {
    const fields = (client: pg.PoolClient) => {
      const { user, database, host, port, password, ssl, connectionParameters, connection, processID } = client as Marked
      const parameters = (connectionParameters as pg.ClientConfig).port
      return { user, database, host, port, password, ssl, parameters, types: [typeof connection, typeof processID] }
    }
    const expected = await withClient(setup.plain.primary!, async client => fields(client))
    await withClient(db.session().pool, async client => {
      expect(fields(client)).toEqual(expected)
      await client.query("set application_name = 'tied'; select 1")
      expect(fields(client)).toEqual(expected)
    })
  })

  const SLOW = 'select count(*) from generate_series(1, 1000) a, generate_series(1, 1000) b, generate_series(1, 100000) c'
  const runningOn = async () => {
    const { cluster, plain } = setup
    const active = "select from pg_stat_activity where query = $1 and state = 'active'"
    const counts = await Promise.all(cluster.nodes.map(async name => (await plain[name]!.query(active, [SLOW])).rowCount))
    return cluster.nodes.filter((_, at) => counts[at]! > 0)
  }

  test.each<[string, RegExp, (client: pg.PoolClient) => Promise<unknown>]>([
    ['a read', /^replica/, client => client.query(SLOW)],
    ['a cursor', /^replica/, client => client.query(new Cursor(SLOW)).read(1)],
    ['a read-only transaction', /^replica/, client => client.query('begin read only').then(() => client.query(SLOW))],
    ['a transaction', /^primary/, client => client.query('begin').then(() => client.query(SLOW))],
  ])('is cancelled by its processID in %s', async (_, where, run) => {
    const { pool } = db.session()
    await withClient(pool, async client => {
      const { processID } = client as Marked
      const failed = run(client).catch(error => error.code)
      await until(async () => (await runningOn()).length > 0, 'the statement runs')
      expect((await runningOn()).join()).toMatch(where)
      expect((await pool.query('select pg_cancel_backend($1) as done', [processID])).rows).toEqual([{ done: true }])
      expect(await failed).toBe('57014')
      await until(async () => (await runningOn()).length === 0, 'the server has ended the statement')
      await client.query('rollback')
      expect((await client.query('select 1 as one')).rows).toEqual([{ one: 1 }])
    })
  })

  test('cannot be cancelled after its release', async () => {
    const processID = await withClient(db.session().pool, async client => (client as Marked).processID)
    await setup.nothingLeased()
    expect((await db.pool.query(`select pg_cancel_backend(${processID})`)).rows).toEqual([{ pg_cancel_backend: false }])
  })
})

describe('callbacks and events run in the context of their caller', () => {
  const caller = new AsyncLocalStorage<string>()

  /** A database whose only connection to the primary was opened by a stranger's request. */
  async function openedByStranger(): Promise<Tidemark> {
    const own = await open({})
    await caller.run('stranger', () => own.session().run(() => own.pool.query('delete from parents')))
    return own
  }

  test('listeners of a client: where this user has added them, or else where the client was checked out', async () => {
    const own = await openedByStranger()
    const heard: unknown[] = []
    const hear = (name: string) => () => heard.push([name, caller.getStore(), own.currentSession])
    await caller.run('earlier user', () => withClient(own.pool, async client => client.on('notice', hear('old'))))
    await caller.run('user', () =>
      withClient(own.pool, async client => {
        caller.run('listener', () => client.once('notice', hear('new')))
        const removed = hear('removed')
        client.on('notice', removed).off('notice', removed)
        await client.query("do $$ begin raise notice '1'; raise notice '2'; end $$")
      }),
    )
    expect(heard).toEqual([
      ['old', 'user', undefined],
      ['new', 'listener', undefined],
      ['old', 'user', undefined],
    ])
  })

  test.each(['no session', 'a session'])('a listener in %s finds the row of which it is notified', async kind => {
    const own = await openedByStranger()
    await pauseReplicas()
    const session = kind === 'a session' ? own.session() : undefined
    const listen = () =>
      withClient(own.pool, async client => {
        const found = new Promise(resolve => {
          client.on('notification', ({ payload }) => {
            const { currentSession } = own
            const read = own.pool.query('select from notes where text = $1', [payload])
            resolve(read.then(({ rowCount }) => [currentSession, rowCount]))
          })
        })
        await client.query('listen notes')
        await setup.plain.primary!.query(`insert into notes (text) values ('${kind}'); notify notes, '${kind}'`)
        return found
      })
    expect(await (session === undefined ? listen() : session.run(listen))).toEqual([session, 1])
  })

  test('cursors, streams and queries that send themselves', async () => {
    const own = await openedByStranger()
    const seen = (hear: (done: () => void) => unknown) => new Promise(resolve => hear(() => resolve(caller.getStore())))
    await withClient(own.pool, async client => {
      const numbers = 'select generate_series(1, 5)'
      const cursor = caller.run('sender', () => client.query(new Cursor(numbers)))
      const row = seen(done => (cursor as unknown as NodeJS.EventEmitter).once('row', done))
      expect(await caller.run('reader', () => seen(done => cursor.read(2, done)))).toBe('reader')
      expect(await row).toBe('sender')
      expect(await caller.run('closer', () => seen(done => cursor.close(done)))).toBe('closer')
      await caller.run('user', async () => {
        expect(await seen(done => client.query(new pg.Query(numbers)).on('row', done))).toBe('user')
        expect(await seen(done => client.query(new pg.Query('select 1 / 0')).on('error', done))).toBe('user')
        expect(await seen(done => client.query(new QueryStream(numbers)).on('data', done))).toBe('user')
      })
    })
  })

  test("Tidemark's own work runs in no caller's context, and is not traced", async () => {
    context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
    const traced: string[] = []
    let untraced = 0
    // A tracer of the driver replaces this method, and takes the active span as the parent of its own.
    const { query } = pg.Client.prototype
    const spy = vi.spyOn(pg.Client.prototype, 'query').mockImplementation(function (this: pg.Client, ...args: unknown[]) {
      const text = typeof args[0] === 'string' ? args[0] : String((args[0] as pg.QueryConfig).text)
      const isOfCaller = caller.getStore() !== undefined || trace.getActiveSpan() !== undefined
      // Work of this file's other database may have begun before there was a context manager.
      const isLazy = Reflect.get(this, 'connectionParameters').application_name === 'lazy'
      if (!isOfCaller && isTracingSuppressed(context.active())) untraced++
      else if (isLazy) traced.push(text)
      return Reflect.apply(query, this, args)
    })
    onTestFinished(() => {
      spy.mockRestore()
      context.disable()
    })
    const span = trace.wrapSpanContext({ traceId: '1'.repeat(32), spanId: '1'.repeat(16), traceFlags: 1 })
    const request = (work: () => Promise<unknown>) =>
      caller.run('request', () => context.with(trace.setSpan(context.active(), span), work))
    await request(async () => {
      const lazy = await open({ idleAfterMs: 1, pollIntervalMs: 20, pool: { application_name: 'lazy' } })
      await until(() => lazy.status().every(({ ageMs }) => ageMs > 0), 'the process is idle')
      await withClient(lazy.pool, async client => {
        await client.query("set application_name = 'traced'")
        const before = untraced
        await until(() => untraced > before + 20 || traced.length > 1, 'the servers were polled')
      })
    })
    expect(traced).toEqual(["set application_name = 'traced'"])
  })
})

describe('a transaction', () => {
  const finds = async (session: Pick<pg.Pool, 'query'>, text: string) =>
    (await session.query('select from notes where text = $1', [text])).rowCount === 1

  test('is covered by a token that was taken inside it, also before its write', async () => {
    await pauseReplicas()
    const author = db.session()
    const earlier = author.token()
    const tokens = await author.transaction(async transaction => {
      const first = author.token()
      await transaction.query("insert into notes (text) values ('job')")
      // A read must not settle what the transaction will commit later.
      await author.query('select 1', [], { on: 'primary' })
      return [first, author.token()]
    })
    for (const token of tokens) expect(await finds(db.session(token).pool, 'job')).toBe(true)
    expect(await finds(db.session(earlier).pool, 'job')).toBe(false)
    expect(db.session(author.token()).history.uncertain).toBe(false)
  })

  test('leaves tokens certain if it only reads, and when its client is released', async () => {
    const session = db.session()
    const isUncertain = () => db.session(session.token()).history.uncertain
    await session.transaction(async () => expect(isUncertain()).toBe(false), { readOnly: true })
    await withClient(session.pool, async client => {
      await client.query('begin')
      expect(isUncertain()).toBe(true)
      await client.query('select 1')
    })
    expect(isUncertain()).toBe(false)
  })

  test.each([
    ['a duplicate key, before the ROLLBACK', '', false],
    ['a duplicate key, after the ROLLBACK', '', true],
    ['a conflict without an error, after the ROLLBACK', 'on conflict do nothing', true],
  ])("has seen another user's row after %s", async (text, conflict, rollsBack) => {
    await pauseReplicas()
    await setup.plain.primary!.query('insert into notes (text) values ($1)', [text])
    const { pool } = db.session()
    await withClient(pool, async client => {
      expect(await finds(pool, text)).toBe(false)
      await client.query('begin')
      const inserted = await client.query(`insert into notes (text) values ($1) ${conflict}`, [text]).catch(error => error)
      expect(inserted).toMatchObject(conflict ? { rowCount: 0 } : { code: '23505' })
      if (rollsBack) await client.query('rollback')
      expect(await finds(pool, text)).toBe(true)
    })
  })
})
