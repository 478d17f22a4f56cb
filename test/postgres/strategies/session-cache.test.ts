/** The session cache keeps only committed values, each with the position of its commit. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import type { PostgresSession, Tidemark } from '../../../src/engines/postgres/index.ts'
import { tokenExchange } from '../../../src/http/exchange.ts'
import { fastest, replica, sessionCache, stale } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openDatabase, warm } from '../../support/database.ts'

let cluster: Cluster
let db: Tidemark
const UPDATE = 'UPDATE profiles SET name = $2 WHERE id = $1 RETURNING name'
const NAME = 'SELECT name FROM profiles WHERE id = $1'

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { max_prepared_transactions: '1' } })
  await cluster.query(
    'primary',
    'CREATE TABLE profiles (id int PRIMARY KEY, name text, other int REFERENCES profiles DEFERRABLE INITIALLY DEFERRED)',
  )
  await cluster.query('primary', "INSERT INTO profiles SELECT n, 'old' FROM generate_series(1, 20) n")
  await cluster.caughtUp()
  await cluster.pause('replica-1')
  db = await openDatabase(cluster, { preset: 'write-through-cache' })
  await warm(db, NAME, [1])
})
afterAll(async () => {
  await db?.close()
  await cluster?.close()
})

/** Returns a session whose committed write the replica lacks. So the cache serves the read if it has the value. */
async function author(): Promise<PostgresSession> {
  const session = db.session()
  await session.query("UPDATE profiles SET name = 'mine' WHERE id = 20")
  return session
}

const undone: Record<string, (session: PostgresSession, id: number, cache: string) => Promise<unknown>> = {
  'a failed statement was swallowed and COMMIT answered by ROLLBACK': (session, id, cache) =>
    session.transaction(async transaction => {
      await transaction.query(UPDATE, [id, 'never'], { cache })
      await transaction.query('SELECT 1/0').catch(() => {})
    }),
  'a deferred constraint failed at COMMIT': (session, id, cache) =>
    session.transaction(async transaction => {
      await transaction.query('UPDATE profiles SET other = 4711 WHERE id = $1', [id])
      await transaction.query(UPDATE, [id, 'never'], { cache })
    }),
  'a savepoint took it back': (session, id, cache) =>
    session.transaction(async transaction => {
      await transaction.query('SAVEPOINT before')
      await transaction.query(UPDATE, [id, 'never'], { cache })
      await transaction.query('ROLLBACK TO SAVEPOINT before')
    }),
  'the work threw': (session, id, cache) =>
    session.transaction(async transaction => {
      await transaction.query(UPDATE, [id, 'never'], { cache })
      session.put(cache, { name: 'never' })
      throw new Error('changed my mind')
    }),
}
for (const [index, [name, work]] of Object.entries(undone).entries()) {
  test(`nothing is kept when ${name}`, async () => {
    const id = index + 1
    const session = await author()
    await work(session, id, `profile:${id}`).catch(() => {})
    const { rows } = await session.query(NAME, [id], { cache: `profile:${id}` })
    expect(rows).toEqual([{ name: 'old' }])
    expect(session.lastOutcome).toMatchObject({ rung: 'primary' })
  })
}

test('control: what was committed is kept, and served', async () => {
  const session = db.session()
  await session.transaction(transaction => transaction.query(UPDATE, [10, 'kept'], { cache: 'profile:10' }))
  expect((await session.query(NAME, [10], { cache: 'profile:10' })).rows).toEqual([{ name: 'kept' }])
  expect(session.lastOutcome).toMatchObject({ rung: 'sessionCache', guarantee: 'read-your-writes' })
})

test('each read is counted, with its cache result, also a read that waits for another’s load', async () => {
  const session = await author()
  await session.query(UPDATE, [12, 'kept'], { cache: 'counted' })
  const before = db.stats()
  await session.query(NAME, [12], { cache: 'counted' })
  await session.query('UPDATE profiles SET name = name WHERE id = 13')
  // What was kept is older than the last write now, so the primary is asked: once, for all of them.
  const read = () => session.query(NAME, [12], { cache: 'counted' })
  const rows = (await Promise.all([read(), read(), read()])).map(result => result.rows)
  expect(rows).toEqual(Array(3).fill([{ name: 'kept' }]))
  const { reads, cache } = db.stats()
  const grown = (now: number | undefined, then: number | undefined) => (now ?? 0) - (then ?? 0)
  expect(grown(reads.total, before.reads.total)).toBe(4)
  const results = ['hit', 'miss', 'refused', 'bypassed']
  expect(results.map(each => grown(cache.session[each], before.cache.session[each]))).toEqual([1, 0, 1, 0])
})

test('after two concurrent writes of one author, the cache returns the present value', async () => {
  for (let round = 0; round < 20; round++) {
    const session = db.session()
    const key = `race ${round}`
    await Promise.all([session.query(UPDATE, [11, `a${round}`], { cache: key }), session.query(UPDATE, [11, `b${round}`])])
    const [truth] = await cluster.query<{ name: string }>('primary', NAME, [11])
    expect((await session.query(NAME, [11], { cache: key })).rows).toEqual([truth])
  }
})

test('an aborted signal ends a transaction at once, also when no connection is free', async () => {
  const reason = new Error('too late')
  const small = await openDatabase(cluster, { pool: { max: 1 }, connectTimeoutMs: 60_000 })
  try {
    await small.session().transaction(async transaction => {
      await transaction.query('SELECT 1')
      const begun = small.session().transaction(async () => 'done', { signal: AbortSignal.abort(reason) })
      await expect(begun).rejects.toBe(reason)
    })
  } finally {
    await small.close()
  }
})

test('through HTTP nobody is shown what another user has written, not even when users are identified wrongly', async () => {
  const visit = async (user: unknown, text: string, values: unknown[]) => {
    const open = tokenExchange<PostgresSession>(db)
    const { session } = open(new Headers(), { user } as never)
    return (await session.query(text, values, { cache: 'me' })).rows
  }
  const [ann, eve] = ['ann', 'eve'].map(id => ({ id }))
  expect(await visit(ann!.id, UPDATE, [12, "Ann's"])).toEqual([{ name: "Ann's" }])
  expect(await visit(eve!.id, NAME, [14])).toEqual([{ name: 'old' }])
  // `user: async req => ({ id })`: as texts, these two are one.
  await expect(visit(ann, UPDATE, [12, "Ann's"])).rejects.toThrow(/id of the authenticated user/)
  await expect(visit(eve, NAME, [14])).rejects.toThrow(/id of the authenticated user/)
})

const HOUR_MS = 3_600_000
const TOUCH = 'UPDATE profiles SET name = name WHERE id = 19'
const LASTING = [sessionCache({ ttlMs: HOUR_MS }), fastest({ maxLagMs: HOUR_MS })]
const cachedOf = (session: PostgresSession) => session.cached<unknown>('key', () => 'loaded')

async function authorWho(puts: object, options = {}, on = db): Promise<PostgresSession> {
  const session = on.session(undefined, { ladder: LASTING, ...options })
  await session.query(NAME, [19])
  await session.query(TOUCH, [], { scope: 'own' })
  session.put('key', puts)
  return session
}

describe('cached()', () => {
  test.each([[{ id: 1 }], [[{ id: 1 }]], [[]]])('returns %j as it was put, with the default ladder', async value => {
    expect(await cachedOf(await authorWho(value, { ladder: [fastest()] }))).toStrictEqual(value)
  })

  test('neither the writer nor a reader can change the value', async () => {
    const value = { tags: ['sea'] }
    const session = await authorWho(value)
    value.tags.push('by the writer')
    const read = await cachedOf(session)
    read.tags.push('by a reader')

    expect(await cachedOf(session)).toEqual({ tags: ['sea'] })
  })

  test("serves only the same user's later sessions", async () => {
    const token = (await authorWho({ id: 1 }, { user: 'bea' })).token()
    const sessions = ['bea', 'eve', undefined].map(user => db.session(token, { user, ladder: LASTING }))

    expect(await Promise.all(sessions.map(cachedOf))).toEqual([{ id: 1 }, 'loaded', 'loaded'])
  })

  test('only its scope keeps a value after an unrelated write', async () => {
    const session = await authorWho({ id: 1 })
    await session.query(TOUCH, [], { scope: 'other' })

    expect(await cachedOf(session)).toBe('loaded')
    expect(await session.run(() => db.withOptions({ scope: 'own' }, () => cachedOf(session)))).toEqual({ id: 1 })
  })

  test("a scope hides no write with scopes: 'tables'", async () => {
    const byTables = await openDatabase(cluster, { scopes: 'tables', waitForCatalog: true })
    onTestFinished(() => byTables.close())
    const session = await authorWho({ id: 1 }, {}, byTables)
    await session.query(TOUCH)

    expect(await session.run(() => byTables.withOptions({ scope: 'own' }, () => cachedOf(session)))).toBe('loaded')
  })

  test.each(['latest', 'eventual'] as const)('loads with the guarantee %s', async guarantee => {
    const session = await authorWho({ id: 1 })

    expect(await session.run(() => db.withOptions({ guarantee }, () => cachedOf(session)))).toBe('loaded')
  })

  test('loads a value that cannot be copied, and logs why', async () => {
    const log: string[] = []
    const logging = await openDatabase(cluster, { logger: { warn: line => log.push(line) } })
    onTestFinished(() => logging.close())

    expect(await cachedOf(await authorWho({ owner: Promise.resolve() }, {}, logging))).toBe('loaded')
    expect(log).toContainEqual(expect.stringContaining('an instance of Promise cannot be copied'))
  })

  test.each([
    ['COMMIT', { id: 1 }],
    ['ROLLBACK', 'loaded'],
  ])('follows the %s of a transaction with deferBegin', async (end, expected) => {
    const deferring = await warm(await openDatabase(cluster, { deferBegin: true, ladder: LASTING }), NAME, [1])
    onTestFinished(() => deferring.close())
    const session = deferring.session()
    const client = await session.pool.connect()
    onTestFinished(() => client.release())

    for (const sql of ['BEGIN', 'SELECT name FROM profiles', TOUCH]) await client.query(sql)
    session.put('key', { id: 1 })
    await client.query(end)

    expect(await cachedOf(session)).toEqual(expected)
  })

  test('loads while the transaction is only prepared', async () => {
    const session = await authorWho({ id: 1 })
    const client = await session.pool.connect()
    onTestFinished(() => client.release())

    for (const sql of ['BEGIN', TOUCH]) await client.query(sql)
    session.put('key', { id: 2 })
    await client.query("PREPARE TRANSACTION 'put'")
    await cluster.query('primary', "ROLLBACK PREPARED 'put'")

    expect(await cachedOf(session)).toBe('loaded')
  })

  test.each(['the session', 'a fork'])(
    'loads after a rollback in %s and another write, like a read with the key',
    async where => {
      const session = db.session(undefined, { ladder: LASTING })
      const client = await (where === 'a fork' ? session.fork() : session).pool.connect()
      onTestFinished(() => client.release())

      for (const sql of ['BEGIN', TOUCH, 'ROLLBACK']) await client.query(sql)
      await session.query(TOUCH)
      session.put('key', { id: 2 })

      expect(await cachedOf(session)).toBe('loaded')
      expect((await session.query(NAME, [19], { cache: 'key' })).rows).toEqual([{ name: 'old' }])
    },
  )

  test('keeps a value that is put inside transaction(), also after a rollback', async () => {
    const session = db.session(undefined, { ladder: LASTING })
    const undone = session.transaction(transaction => transaction.query(TOUCH).then(() => Promise.reject(new Error('undo'))))
    await expect(undone).rejects.toThrow('undo')

    await session.transaction(transaction => transaction.query(TOUCH).then(() => session.put('key', { id: 3 })))
    expect(await cachedOf(session)).toEqual({ id: 3 })
  })

  test('shares one copy with reads with the key, which can change neither', async () => {
    const value = { tags: ['sea'] }
    const session = await authorWho(value)
    const read = async () => (await session.query(NAME, [19], { cache: 'key' })).rows[0]
    value.tags.push('by the writer')
    const first = await read()
    first.tags.push('by a reader')

    expect([await read(), await cachedOf(session)]).toEqual([{ tags: ['sea'] }, { tags: ['sea'] }])
  })

  test('warns once of a put() in a request without a user', async () => {
    const log: string[] = []
    const logging = await openDatabase(cluster, { logger: { warn: line => log.push(line) } })
    onTestFinished(() => logging.close())
    const requestOf = user => tokenExchange<PostgresSession>(logging)(new Headers(), { method: 'POST', user }).session
    const warnings = () => log.filter(line => line.includes('put()'))

    requestOf('ann').put('key', {})
    logging.session().put('key', {})
    expect(warnings()).toEqual([])

    requestOf(undefined).put('key', {})
    requestOf(undefined).put('key', {})
    expect(warnings()).toEqual([expect.stringContaining("the middleware's user option")])
  })

  test('rejects a missing loader, even if it has the value', async () => {
    await expect((await authorWho({ id: 1 })).cached('key')).rejects.toMatchObject({ code: 'TIDEMARK_CONFIGURATION' })
  })
})

test('latest with its own ladder fills a shared cache on a route that allows stale reads', async () => {
  const session = db.session(undefined, { ladder: [replica(), stale({ maxLagMs: HOUR_MS })] })
  await cluster.query('primary', "INSERT INTO profiles VALUES (100, 'new')")

  const fill = () => db.withOptions({ guarantee: 'latest', ladder: [fastest()] }, () => db.pool.query(NAME, [100]))

  expect((await session.run(fill)).rows).toEqual([{ name: 'new' }])
})

describe('freshness', () => {
  const readStale = (session: PostgresSession) => session.query(NAME, [19], { ladder: [replica(), stale({ maxLagMs: HOUR_MS })] })
  const openExchange = () => tokenExchange<PostgresSession>(db)(new Headers(), { method: 'GET' })
  const writeAndReadStale = (session: PostgresSession) => session.query(TOUCH).then(() => readStale(session))

  test('is the worst so far', async () => {
    const session = await authorWho({ id: 1 })
    const readFresh = () => session.query(NAME, [19])

    const seen = []
    for (const read of [readFresh, cachedOf, readFresh, readStale, cachedOf, readFresh]) {
      await read(session)
      seen.push(session.freshness)
    }
    expect(seen).toEqual(['fresh', 'cached', 'cached', 'stale', 'stale', 'stale'])
  })

  test('stale() does not count for a visitor without writes', async () => {
    const visitor = db.session()
    await visitor.query(NAME, [19], { ladder: [stale({ maxLagMs: HOUR_MS })] })

    expect([visitor.lastOutcome?.rung, visitor.freshness]).toEqual(['stale', 'fresh'])
  })

  test('a read-only transaction that opts out does not count', async () => {
    const session = await authorWho({})
    const read = () => session.transaction(tx => tx.query(NAME, [19]), { readOnly: true })
    await session.run(() => db.withOptions({ guarantee: 'eventual' }, read))

    expect([session.lastOutcome?.guarantee, session.freshness]).toEqual(['eventual', 'fresh'])
  })

  test("includes a merged fork's reads", async () => {
    const session = await author()
    const fork = session.fork()
    await readStale(fork)

    expect(session.merge(fork).freshness).toBe('stale')
  })

  test("an outer response reports its inner request's reads", async () => {
    const outer = openExchange()
    const response = await outer.handle(async () => {
      await outer.session.query(TOUCH)
      const inner = openExchange()
      await inner.handle(() => readStale(inner.session).then(() => new Response()))
      return new Response()
    })

    expect(response.headers.get('Tidemark-Freshness')).toBe('stale')
  })

  test('no cache may store a response with the header', async () => {
    const { session, respond } = openExchange()
    await writeAndReadStale(session)
    const { headers } = respond(new Response(null, { headers: { 'Cache-Control': 'public, s-maxage=60' } }))

    expect(headers.get('Cache-Control')).toBe('private, no-store')
  })

  test("another database's worse value stays", async () => {
    const { session, respond } = openExchange()
    await writeAndReadStale(session)
    const { headers } = respond(new Response(null, { headers: { 'Tidemark-Freshness': 'possibly-lost' } }))

    expect(headers.get('Tidemark-Freshness')).toBe('possibly-lost')
  })
})
