import { once } from 'node:events'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { ConfigurationError } from '../../src/core/support/errors.ts'
import { type PostgresSession, Tidemark, tidemark } from '../../src/engines/postgres/index.ts'
import { quorum } from '../../src/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { freePort } from '../../src/testing/network/free-port.ts'
import { until, warm } from '../support/database.ts'
import { lock } from '../support/locks.ts'
import { withClient } from './setup.ts'

// What libraries and applications expect of a pool besides its queries.

const secret = 'only for tests, sixteen bytes and more'

let cluster: Cluster
let db: Tidemark
let plain: pg.Pool

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'create table photos (id serial primary key, title text not null)')
  await cluster.caughtUp()
  db = await tidemark({ guarantee: 'read-your-writes', nodes: [...cluster.urls], secret })
  plain = new pg.Pool({ connectionString: cluster.urls[0]! })
})

afterAll(async () => {
  await plain?.end()
  await db?.close()
  await cluster?.close()
})

describe('the stack of an error names the caller', () => {
  type RunQuery = (text: string) => Promise<unknown>
  async function loadPhotos(query: RunQuery, text: string) {
    await query(text)
  }
  const inSession = (work: (session: PostgresSession) => RunQuery): RunQuery => work(db.session())
  test.each<[string, () => RunQuery]>([
    ['a plain pool', () => text => plain.query(text)],
    ['db.pool', () => text => db.pool.query(text)],
    ["a session's pool", () => inSession(session => text => session.pool.query(text))],
    ['session.query', () => inSession(session => text => session.query(text))],
    ['a client', () => async text => await withClient(db.pool, client => client.query(text))],
    [
      'a client in a session',
      () => inSession(session => async text => await withClient(session.pool, client => client.query(text))),
    ],
    ['a transaction', () => inSession(session => async text => await session.transaction(each => each.query(text)))],
  ])('%s', async (_, makeRunner) => {
    for (const text of ['select nothing from photos', 'insert into photos (nothing) values (1)']) {
      const error = await loadPhotos(makeRunner(), text).catch((problem: Error) => problem)
      expect(error).toMatchObject({ code: '42703', stack: expect.stringContaining('loadPhotos') })
    }
  })
})

test.each([5, null, undefined, {}, { text: 5 }, { text: null }])(
  'what is no statement gets the driver’s error: %j',
  async input => {
    const problemOf = async (query: (input: never) => unknown) => {
      try {
        await query(input as never)
        return undefined
      } catch (problem) {
        return String(problem)
      }
    }
    const expected = await problemOf(each => plain.query(each))
    expect(expected).toMatch(/query/)
    expect(await problemOf(each => db.pool.query(each))).toBe(expected)
    expect(await problemOf(each => db.session().query(each))).toBe(expected)
  },
)

test('its options lead to the primary, also after a failover', async () => {
  const own = await startCluster({ replicas: 1 })
  const moving = await tidemark({
    guarantee: 'read-your-writes',
    nodes: own.nodes.map(name => ({ url: own.url(name), name })),
    secret,
  })
  try {
    const whereOptionsLead = async () => {
      const client = new pg.Client(moving.pool.options)
      await client.connect()
      const { rows } = await client.query('select inet_server_port()::text as port, pg_is_in_recovery() as standby')
      await client.end()
      return rows[0]
    }
    expect(await whereOptionsLead()).toEqual({ port: new URL(own.url('primary')).port, standby: false })
    await own.kill('primary')
    await own.promote('replica-1')
    await until(
      () => moving.status().some(({ node, role, usable }) => node === 'replica-1' && role === 'primary' && usable),
      'the promotion was noticed',
    )
    expect(await whereOptionsLead()).toEqual({ port: new URL(own.url('replica-1')).port, standby: false })
  } finally {
    await moving.close()
    await own.close()
  }
})

test('every connection that a query gets has been announced by `connect`', async () => {
  const own = await tidemark({ guarantee: 'read-your-writes', nodes: [...cluster.urls], secret })
  try {
    own.pool.on('connect', client => void client.query("set application_name = 'mine'"))
    const names = await Promise.all(
      Array.from({ length: 6 }, () => [own.pool, own.eventual.pool].map(pool => pool.query('show application_name'))).flat(),
    )
    expect(new Set(names.map(({ rows }) => rows[0].application_name))).toEqual(new Set(['mine']))
  } finally {
    await own.close()
  }
})

test('parsers of the whole pool are for the application, not for Tidemark', async () => {
  const types = { getTypeParser: () => (value: string) => `<${value}>` } as unknown as pg.CustomTypesConfig
  const own = await tidemark({ guarantee: 'read-your-writes', nodes: [...cluster.urls], secret, pool: { types } })
  try {
    const session = own.session()
    await session.query("insert into photos (title) values ('dusk')")
    expect((await session.query('select 1 as one, true as yes')).rows).toEqual([{ one: '<1>', yes: '<t>' }])
    expect(session.lastOutcome?.guarantee).toBe('read-your-writes')
    expect(session.history.uncertain).toBe(false)
    await withClient(own.pool, async client => {
      client.setTypeParser(23, () => 'mine')
      expect((await client.query('select 1 as one, true as yes')).rows).toEqual([{ one: 'mine', yes: '<t>' }])
    })
    expect((await own.pool.query('select 1 as one')).rows).toEqual([{ one: '<1>' }])
  } finally {
    await own.close()
  }
})

test('a client emits "drain" when all its queries have ended', async () => {
  for (const pool of [db.pool, db.session().pool]) {
    await withClient(pool, async client => {
      const ended: number[] = []
      for (const n of [1, 2, 3]) void client.query(`select ${n}`).then(() => ended.push(n))
      await once(client, 'drain')
      await until(() => ended.length === 3, 'all had ended')
    })
  }
})

describe('Tidemark.open: a pool at once', () => {
  test('ended right after it was opened, it answers its queries first', async () => {
    for (let i = 0; i < 10; i++) {
      const own = Tidemark.open({ guarantee: 'read-your-writes', nodes: [...cluster.urls], secret })
      const answered = own.session().pool.query('select 1 as n')
      await own.pool.end()
      expect((await answered).rows).toEqual([{ n: 1 }])
    }
  })

  test('statements wait until the nodes have been polled', async () => {
    const own = Tidemark.open({ guarantee: 'read-your-writes', nodes: [...cluster.urls], secret })
    try {
      const session = own.session()
      const work = [
        own.pool.query('select 1 as one').then(({ rows }) => rows),
        session.query('select 1 as one').then(({ rows }) => rows),
        session.transaction(transaction => transaction.query('select 1 as one')).then(({ rows }) => rows),
        withClient(own.pool, client => client.query('select 1 as one')).then(({ rows }) => rows),
        withClient(session.pool, client => client.query('select 1 as one')).then(({ rows }) => rows),
      ]
      expect(await Promise.all(work)).toEqual(work.map(() => [{ one: 1 }]))
      await own.ready
      expect(own.status().map(({ role }) => role)).toEqual(['primary', 'replica'])
    } finally {
      await own.close()
    }
  })

  test('while the catalog cannot be read, statements are answered, one line says why, and close() ends the retries', async () => {
    const locking = await plain.connect()
    await locking.query('begin; lock table pg_catalog.pg_policy in access exclusive mode')
    const warnings: string[] = []
    const logger = { warn: (line: string) => void warnings.push(line) }
    const own = await tidemark({
      guarantee: 'read-your-writes',
      primary: cluster.urls[0]!,
      secret,
      logger,
      pool: { application_name: 'closed' },
    })
    const loggedLines = () => warnings.filter(line => line.includes('the catalog cannot be read'))
    try {
      const isLogged = async () =>
        (await own.session().query('select from pg_am limit 1')).rowCount === 1 && loggedLines().length > 0
      await until(isLogged, 'the operator was told')
      await own.close()
      const isGone = async () =>
        (await plain.query("select from pg_stat_activity where application_name = 'closed'")).rowCount === 0
      await until(isGone, 'its connections were closed')
      expect(loggedLines()).toHaveLength(1)
    } finally {
      await locking.query('rollback')
      locking.release()
      await own.close()
    }
  })

  test('with one node nothing waits: the connection is under way when the call returns', async () => {
    const own = Tidemark.open({ guarantee: 'read-your-writes', primary: cluster.urls[0]!, secret })
    try {
      const pending = own.pool.query('select 1 as one')
      expect(own.pool.totalCount).toBe(1)
      expect((await pending).rows).toEqual([{ one: 1 }])
    } finally {
      await own.close()
    }
  })

  test('a server that is not there yet is taken in when it answers', async () => {
    const warnings: string[] = []
    const port = await freePort()
    const own = Tidemark.open({
      guarantee: 'read-your-writes',
      nodes: [`postgres://postgres@127.0.0.1:${port}/postgres`],
      secret,
      logger: { warn: message => warnings.push(message) },
    })
    try {
      await expect(own.pool.query('select 1')).rejects.toThrow()
      await own.ready
      expect(warnings.join()).toContain('skipping ')
    } finally {
      await own.close()
    }
  })

  test('what cannot work is reported at once, or by every statement', async () => {
    expect(() => Tidemark.open({ guarantee: 'read-your-writes', secret })).toThrow(ConfigurationError)
    const [one] = cluster.urls
    const own = Tidemark.open({
      nodes: [one!, one!.replace('127.0.0.1', 'localhost')],
      secret,
      ladder: [quorum(2)],
      logger: { warn() {} },
    })
    try {
      for (let times = 0; times < 2; times++) await expect(own.pool.query('select 1')).rejects.toThrow(/quorum/)
      await expect(own.pool.connect()).rejects.toThrow(ConfigurationError)
      await expect(own.ready).rejects.toThrow(ConfigurationError)
    } finally {
      await own.close()
    }
  })
})

test('a server that is added later belongs to the pool: it serves reads, is set up by listeners, and is counted', async () => {
  const own = await tidemark({ guarantee: 'read-your-writes', primary: cluster.urls[0]!, secret, logger: { warn: () => {} } })
  onTestFinished(() => own.close())
  own.pool.on('connect', client => void client.query("set time zone 'Asia/Tokyo'"))
  await own.addNode(cluster.urls[1]!)
  const where = "select inet_server_port()::text as port, current_setting('timezone') as zone"
  const session = own.session()
  await session.run(() => own.pool.query('select 1'))
  expect(session.lastOutcome?.node).toContain(new URL(cluster.urls[1]!).port)
  expect(own.pool.totalCount).toBe(1)
  const { rows } = await session.query(where, [], { on: 'replica' })
  expect(rows).toEqual([{ port: new URL(cluster.urls[1]!).port, zone: 'Asia/Tokyo' }])
})

test.each(['a plain pool', 'a session'])('after end() on a client of %s, its connection is closed', async kind => {
  const client = await (kind === 'a session' ? db.session().pool : plain).connect()
  const events: string[] = []
  client.on('end', () => events.push('end')).on('error', () => events.push('error'))
  const { rows } = await client.query('select pg_advisory_lock(7), pg_backend_pid() as pid')
  await (client as unknown as pg.Client).end()
  client.release()
  expect((await plain.query('select from pg_stat_activity where pid = $1', [rows[0].pid])).rowCount).toBe(0)
  expect(events).toEqual(['end'])
})

describe('connect() in a session', () => {
  const withWrongPassword = (url: string) => Object.assign(new URL(url), { password: 'wrong' }).href
  function poolOf(primary: string, replica: string): pg.Pool {
    const own = Tidemark.open({ guarantee: 'read-your-writes', primary, replicas: [replica], secret, logger: { warn: () => {} } })
    onTestFinished(() => own.close())
    return own.session().pool
  }

  test('fails like that of a plain pool if no server can be used', async () => {
    const [primary, replica] = cluster.urls.map(withWrongPassword)
    const control = new pg.Pool({ connectionString: primary })
    onTestFinished(() => control.end())
    for (const pool of [control, poolOf(primary!, replica!)])
      await expect(withClient(pool, async () => 'connected')).rejects.toMatchObject({ code: '28P01' })
  })

  test('needs no primary while a replica can be used', async () => {
    const pool = poolOf(withWrongPassword(cluster.urls[0]!), cluster.urls[1]!)
    await expect(withClient(pool, async () => 'connected')).resolves.toBe('connected')
  })
})

describe.each(['a plain pool', 'a session'])('with max: 1, %s serves one caller after the other', kind => {
  async function poolOfOne(connectionTimeoutMillis: number): Promise<pg.Pool> {
    const options = { max: 1, connectionTimeoutMillis }
    const own =
      kind === 'a session'
        ? await tidemark({ guarantee: 'read-your-writes', nodes: [...cluster.urls], secret, pool: options })
        : undefined
    if (own !== undefined) await warm(own, READ, [''])
    const pool = own?.session().pool ?? new pg.Pool({ connectionString: cluster.urls[0]!, ...options })
    onTestFinished(() => own?.close() ?? pool.end())
    return pool
  }
  const SLOW_WRITE = 'insert into photos (title) select $1 from pg_sleep(0.1)'
  const READ = 'select from photos where title = $1'

  test('a read does not overtake a write, also not behind a failure or an early release', async () => {
    const pool = await poolOfOne(10_000)
    const failed = expect(pool.query('select 1 / 0')).rejects.toThrow('division by zero')
    const [, read] = await Promise.all([pool.query(SLOW_WRITE, [kind]), pool.query(READ, [kind]), failed])
    expect(read.rowCount).toBe(1)
    const client = await pool.connect()
    const written = client.query(SLOW_WRITE, [kind])
    client.release()
    expect((await pool.query(READ, [kind])).rowCount).toBe(2)
    await written
  })

  test('a read waits for a checked-out client, until its deadline', async () => {
    const pool = await poolOfOne(1_000)
    const client = await pool.connect()
    const waiting = pool.query('select 1')
    expect(pool.waitingCount).toBe(1)
    await expect(waiting).rejects.toThrow('timeout exceeded when trying to connect')
    client.release()
    expect((await pool.query('select 1')).rowCount).toBe(1)
  })
})

describe.each(['a plain pool', 'a session'])('in %s', kind => {
  const poolOf = () => (kind === 'a session' ? db.session().pool : plain)

  test('a statement may be frozen, or have getters', async () => {
    class Template {
      text = 'select $1::int as n'
      get values() {
        return [1]
      }
    }
    for (const input of [new Template(), Object.freeze({ text: 'select $1::int as n', values: [1] })]) {
      expect((await poolOf().query(input)).rows).toEqual([{ n: 1 }])
      expect((await withClient(poolOf(), client => client.query(input))).rows).toEqual([{ n: 1 }])
    }
  })

  test('end() fails unfinished statements, commits nothing, and allows a release', async () => {
    const client = await poolOf().connect()
    await client.query('begin')
    const unlock = await lock({ cluster }, 'photos')
    const slow = client.query("insert into photos (title) values ('ended')")
    const ended = Promise.allSettled([slow, client.query('commit')])
    await (client as unknown as pg.Client).end().finally(unlock)
    client.release()
    expect((await ended).map(({ status }) => status)).toEqual(['rejected', 'rejected'])
    expect((await plain.query("select from photos where title = 'ended'")).rowCount).toBe(0)
  })

  test('release(true) fails a running read, and the write behind it', async () => {
    const client = await poolOf().connect()
    const texts = ['select pg_sleep(3600)', "insert into photos (title) values ('released')"]
    const ended = Promise.allSettled(texts.map(text => client.query(text)))
    client.release(true)
    expect((await ended).map(({ status }) => status)).toEqual(['rejected', 'rejected'])
  })
})

test("with max: 1 and a replica, the first caller's connection is under way when the call returns", async () => {
  const own = await tidemark({ guarantee: 'read-your-writes', nodes: [...cluster.urls], secret, pool: { max: 1 } })
  onTestFinished(() => own.close())
  const pending = own.pool.query('select 1')
  const { totalCount } = own.pool
  await pending
  expect(totalCount).toBe(1)
})
