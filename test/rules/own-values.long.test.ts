/** Caches and `db.eventual` hide no write from its author, and give no user's value to another. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { appliedOn, fencedCache, memoryCacheStore, NotAppliedError, primary, sessionCache } from '../../src/index.ts'
import { gate } from '../http/fixtures.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { until } from '../support/until.ts'
import { type Client, DRIVERS } from './table/drivers.ts'
import { describeRule, newId, REPLICA } from './table/index.ts'
import { type OpenOrm, openOrm } from './table/orm-transactions.ts'

const except = { PgBouncer: 'these rules stay within the process' }

const HOUR_MS = 3_600_000
const insert = (id = newId()) => `INSERT INTO notes VALUES (${id})`

const SAVE = {
  postgres: 'CREATE FUNCTION save(n int) RETURNS int LANGUAGE sql AS $$ INSERT INTO notes VALUES (n) RETURNING id $$',
  mysql:
    'CREATE FUNCTION save(n int) RETURNS int DETERMINISTIC MODIFIES SQL DATA BEGIN INSERT INTO notes VALUES (n); RETURN n; END',
}

describeRule('a user gets their own values', { except, schema: engine => [SAVE[engine]] }, servers => {
  const driver = DRIVERS[servers.engine]
  const select = (id: number) => `SELECT id FROM notes WHERE id = ${id}`
  let orm: OpenOrm

  beforeAll(async () => {
    orm = await openOrm('Kysely', servers)
    const visitor = orm.db.session()
    await until(() => visitor.query(select(0)).then(() => visitor.lastOutcome?.node === REPLICA), 'a read on the replica')
    await servers.cluster.pause(REPLICA)
  })
  afterAll(() => orm?.close())

  test('callers that share a load of fencedCache() each get their own copy', async () => {
    const store = memoryCacheStore()
    const allHaveMissed = gate()
    let [lookups, loads] = [0, 0]
    const get = (key: string) => store.get(key).finally(() => ++lookups === 3 && setImmediate(allHaveMissed.open))
    const cache = fencedCache({ get, compareAndSet: store.compareAndSet.bind(store) }, { storeTimeoutMs: PATIENCE_MS })

    const load = async reader => {
      loads++
      await Promise.all([reader.query(select(0)), allHaveMissed.opened])
      return { coupons: [] as string[] }
    }
    const visit = async (user: string) => {
      const product = await cache.get(orm.db.session(), 'product', load)
      product.coupons.push(user)
      return product.coupons
    }

    expect(await Promise.all(['ann', 'bob', 'cy'].map(visit))).toEqual([['ann'], ['bob'], ['cy']])
    expect(loads).toBe(1)
  })

  describe('db.eventual', () => {
    async function onClient(send: (client: Client) => Promise<unknown>): Promise<void> {
      const client = await driver.checkOut(orm.db.eventual.pool)
      await send(client).finally(client.release)
    }
    const inTransaction = (begin: string, sql: string) =>
      onClient(async client => {
        for (const each of [begin, sql, 'COMMIT']) await client.query(each)
      })
    const paths: Record<string, (sql: string) => Promise<unknown>> = {
      'query()': sql => orm.db.eventual.query(sql),
      'its pool': sql => driver.query(orm.db.eventual.pool, sql),
      'a client': sql => onClient(client => client.query(sql)),
      'a cursor': sql => onClient(client => client.stream(sql)),
      'a transaction': sql => inTransaction('BEGIN', sql),
    }

    describe.each(Object.entries(paths))('through %s', (_, send) => {
      test.each([
        ['an INSERT', insert],
        ['a function', (id: number) => `SELECT save(${id})`],
      ])("gives the write of %s to the session's token", async (_, write) => {
        const [author, id] = [orm.db.session(), newId()]
        await author.run(() => send(write(id)))

        expect(await driver.query(orm.db.session(author.token()).pool, select(id))).toHaveLength(1)
      })
    })

    test("still reads from the replica, which lacks the session's write", async () => {
      const [author, id] = [orm.db.session(), newId()]
      await author.run(async () => {
        await orm.db.eventual.query(insert(id))
        await expect.poll(() => driver.query(orm.db.eventual.pool, select(id))).toEqual([])
      })
    })
  })

  describe('the session cache', () => {
    const ladder = [sessionCache({ ttlMs: HOUR_MS }), primary()]

    /** A user with a token. `read` gives what her next page gets, through `cached()` and through a read with the key. */
    async function newUser() {
      const user = `user ${newId()}`
      const first = orm.db.session(undefined, { user })
      await first.query(select(0))
      await first.query(insert())
      const request = (token = first.token()) => orm.db.session(token, { user, ladder })

      async function read(token: string, scope?: string) {
        const [one, other] = [request(token), request(token)]
        const cached = () => one.cached('note', () => ({ text: 'loaded' }))
        const { text } = await one.run(() => orm.db.withOptions({ scope }, cached))
        await other.query(select(0), [], { cache: 'note', scope })
        expect(other.lastOutcome?.rung).toBe(text === 'put' ? 'sessionCache' : 'primary')
        return text
      }
      return { request, read }
    }
    const put = session => session.put('note', { text: 'put' })

    const lastWrites = {
      'a statement': session => session.query(insert()).then(() => put(session)),
      async 'a fork'(session) {
        const fork = session.fork()
        await fork.query(insert())
        put(fork)
        session.merge(fork)
      },
      'transaction()': session => session.transaction(tx => tx.query(insert()).then(() => put(tx))),
      "an ORM's transaction": session => session.run(() => orm.transaction(tx => tx.query(insert()).then(() => put(session)))),
    }
    describe.each(Object.entries(lastWrites))('a value that is put with %s', (_, writeAndPut) => {
      test('is served if that was the only write', async () => {
        const { request, read } = await newUser()
        const session = request()
        await writeAndPut(session)

        expect(await read(session.token())).toBe('put')
      })

      test('is not served if it may stem from an earlier write', async () => {
        const { request, read } = await newUser()
        const session = request()
        await session.query(insert())
        await writeAndPut(session)

        expect(await read(session.token())).toBe('loaded')
      })

      test("is not served if the user's other request has written meanwhile", async () => {
        const { request, read } = await newUser()
        const session = request()
        await request().query(insert())
        await writeAndPut(session)

        expect(await read(session.token())).toBe('loaded')
      })
    })

    test("does not serve a value that is put after the write's session has merged a later one", async () => {
      const { request, read } = await newUser()
      const [session, job] = [request(), orm.db.session()]
      await session.query(insert())
      await job.query(insert())
      put(session.merge(job.token()))

      expect(await read(session.token())).toBe('loaded')
    })

    test.each([
      ['error', 'loaded'],
      ['return', 'put'],
    ] as const)('after a write policy has timed out with onTimeout %s, the value is %s', async (onTimeout, expected) => {
      const { request, read } = await newUser()
      const session = request()
      const writePolicy = appliedOn('all', { timeoutMs: 1, onTimeout })
      const error = await session.query(insert(), [], { writePolicy }).catch(error => error)
      put(session)

      expect(error instanceof NotAppliedError).toBe(onTimeout === 'error')
      expect(await read(session.token())).toBe(expected)
    })

    test.each([
      [undefined, 'album', 'loaded'],
      ['album', 'album', 'loaded'],
      ['album', undefined, 'loaded'],
      ['profile', 'album', 'put'],
    ])('after a write to the scope %s whose token is lost, a read of %s is %s', async (written, scope, expected) => {
      const { request, read } = await newUser()
      const session = request()
      await session.query(insert(), [], { scope: 'album' })
      put(session)
      await request(session.token()).query(insert(), [], { scope: written })

      expect(await read(session.token(), scope)).toBe(expected)
    })
  })
})
