import { once } from 'node:events'
import type * as mysql from 'mysql2'
import pg from 'pg'
import Cursor from 'pg-cursor'
import { expect, onTestFinished, test, vi } from 'vitest'
import { type Clock, systemClock } from '../../src/core/time/clock.ts'
import { SECRET } from '../support/database.ts'
import { freezableClock } from '../support/freezable-clock.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { APPLICATIONS } from './table/applications.ts'
import { type Client, DRIVERS, type Row } from './table/drivers.ts'
import { describeRule, type Engine, newId, type Servers } from './table/index.ts'

const except = { PgBouncer: 'the client decides before anything is sent' }
const schema = (engine: Engine) => [
  `CREATE TABLE nights (room int, night ${engine === 'mysql' ? 'datetime, code blob' : 'timestamptz, code bytea'})`,
]
const INSERT = { postgres: 'INSERT INTO nights VALUES ($1, $2, $3)', mysql: 'INSERT INTO nights VALUES (?, ?, ?)' }
const ECHO = { postgres: 'SELECT $1::bytea AS code', mysql: 'SELECT ? AS code' }
const CLOSE_MS = { postgres: 5_000, mysql: 30_000 }
const ENDED = { postgres: 'Cannot use a pool after calling end on the pool', mysql: 'Pool is closed.' }

type Send = (sql: string, values: unknown[]) => Promise<unknown>

/** No copy can reach its state. */
class Counter {
  calls = 0
  #count = 0

  set(count: number): this {
    this.#count = count
    return this
  }

  toJSON(): number {
    this.calls++
    return this.#count
  }

  toString(): string {
    return String(this.toJSON())
  }
}

async function open(servers: Servers, config: object = {}) {
  const options = { guarantee: 'read-your-writes', pollTimeoutMs: PATIENCE_MS, secret: SECRET, logger: { warn() {} }, ...config }
  const { db } = await APPLICATIONS.library({ servers, options, login: undefined, ormOptions: {} })
  onTestFinished(() => db.close())
  return db
}

/** The ways in which a driver's client takes values. With options, the caller reuses that object, too. */
function sendersOf(engine: Engine, { raw }: Client): Record<string, Send> {
  const options = {} as never
  const byOptions =
    (query: (options: never) => Promise<unknown>, key: string): Send =>
    (sql, values) => {
      const result = query(Object.assign(options, { [key]: sql, values }))
      Object.assign(options, { [key]: 'not a statement' })
      return result
    }

  if (engine === 'postgres') {
    const client = raw as pg.PoolClient
    return { query: (sql, values) => client.query(sql, values), options: byOptions(given => client.query(given), 'text') }
  }
  const connection = (raw as mysql.PoolConnection).promise()
  return {
    query: (sql, values) => connection.query(sql, values),
    execute: (sql, values) => connection.execute(sql, values as never),
    options: byOptions(given => connection.query(given), 'sql'),
  }
}

type Night = { room: number; code: Counter }
type Wrapper = (sql: string, values: [Night]) => [sql: string, values?: unknown[]][]

/** The statements that a wrapper of mysql2's `query` sends for an INSERT of the code 1, and the codes that they save. */
const WRAPPERS: [habit: string, wrapper: Wrapper, codes: string[]][] = [
  ['sends a setting first', (sql, values) => [["SET @actor = 'ann'"], [sql, values]], ['1']],
  ['changes the SQL', (_, values) => [['INSERT INTO nights SET ?, night = NOW()', values]], ['1 with a night']],
  ['replaces a value', (sql, [row]) => [[sql, [{ ...row, code: new Counter().set(2) }]]], ['2']],
  ['changes a row in place', (sql, [row]) => [[sql, [Object.assign(row, { code: 3 })]]], ['3']],
]

describeRule('a checked-out client', { except, schema }, servers => {
  const { engine } = servers
  const driver = DRIVERS[engine]

  /** Books three nights with one array, one Date and one Buffer, and does not wait in between. */
  async function book(send: Send): Promise<number> {
    const [room, night, code] = [newId(), new Date(2027, 2, 1), Buffer.from([1])]
    const values = [room, night, code]

    const inserts = [1, 2, 3].map(day => {
      night.setDate(day)
      code[0] = day
      return send(INSERT[engine], values)
    })
    night.setDate(4)
    code[0] = 4
    values.fill(0)

    await Promise.all(inserts)
    return room
  }

  async function expectThreeNights(pool: unknown, room: number, way: string): Promise<void> {
    const rows = await driver.query(pool, `SELECT night, code FROM nights WHERE room = ${room} ORDER BY night`)
    const found = rows.map(({ night, code }: Row) => `${(night as Date).getDate()}:${(code as Buffer)[0]}`)
    expect(found, way).toEqual(['1:1', '2:2', '3:3'])
  }

  test.for(['without a connection', 'in a transaction', 'in session.transaction()'])(
    'saves the values of each call %s',
    async state => {
      const db = await open(servers)
      const session = db.session()

      if (state === 'in session.transaction()') {
        await expectThreeNights(db.pool, await session.transaction(({ query }) => book(query)), state)
        return
      }
      for (const way of engine === 'mysql' ? ['query', 'execute', 'options'] : ['query', 'options']) {
        const client = await driver.checkOut(session.pool)
        if (state === 'in a transaction') await client.query('BEGIN')
        const room = await book(sendersOf(engine, client)[way]!)
        if (state === 'in a transaction') await client.query('COMMIT')
        client.release()

        await expectThreeNights(db.pool, room, way)
      }
    },
  )

  test('reads with the values of the call, also through a cursor', async () => {
    const client = await driver.checkOut((await open(servers)).session().pool)
    const code = Buffer.from([1])

    const reading = sendersOf(engine, client).query!(ECHO[engine], [code]).then(driver.rowsIn)
    const streaming =
      engine === 'mysql'
        ? (client.raw as mysql.PoolConnection).query(ECHO.mysql, [code]).stream().toArray()
        : (client.raw as pg.PoolClient).query(new Cursor(ECHO.postgres, [code])).read(2)
    code[0] = 2

    expect(await Promise.all([reading, streaming])).toEqual(Array(2).fill([{ code: Buffer.from([1]) }]))
    client.release()
  })

  test("leaves a waiting statement's instances and serializers to the driver", async () => {
    const amounts = new WeakMap<object, number>()
    class Money {
      currency = 'EUR'
      toJSON(): string {
        return `${amounts.get(this)} ${this.currency}`
      }
    }
    const order = { price: new Money(), due: Object.assign(new Date(0), { toJSON: () => 'in March' }) }
    amounts.set(order.price, 12)

    const client = await driver.checkOut((await open(servers)).session().pool)
    const { query, execute = query } = sendersOf(engine, client)
    const room = newId()
    await execute!(INSERT[engine], [room, null, order])
    const [saved] = await client.query(`SELECT code FROM nights WHERE room = ${room}`)
    client.release()

    expect(JSON.parse(String(saved!.code))).toEqual({ price: '12 EUR', due: 'in March' })
  })

  test.for(['without a connection', 'in a transaction'])('saves an instance as it was at each call %s', async state => {
    const client = await driver.checkOut((await open(servers)).session().pool)
    if (state === 'in a transaction') await client.query('BEGIN')

    for (const [way, send] of Object.entries(sendersOf(engine, client))) {
      const [room, counter] = [newId(), new Counter()]
      await Promise.all([1, 2, 3].map(count => send(INSERT[engine], [room, null, [counter.set(count)]])))

      const rows = await client.query(`SELECT code FROM nights WHERE room = ${room} ORDER BY code`)
      const counts = rows.map(({ code }) => String(code).replace(/\D/g, ''))
      expect({ counts, calls: counter.calls }, way).toEqual({ counts: ['1', '2', '3'], calls: 3 })
    }
    if (state === 'in a transaction') await client.query('ROLLBACK')
    client.release()
  })

  test("fails only the waiting statement whose serializer throws, with that serializer's error", async () => {
    const client = await driver.checkOut((await open(servers)).session().pool)
    const error = new Error('not serializable')
    const fail = () => {
      throw error
    }

    for (const [way, send] of Object.entries(sendersOf(engine, client))) {
      const codes = ['a', { toJSON: fail, toString: fail }, 'b']
      const ends = await Promise.allSettled(codes.map(code => send(INSERT[engine], [0, null, code])))
      expect(
        ends.map(end => (end.status === 'rejected' ? end.reason : 'saved')),
        way,
      ).toEqual(['saved', error, 'saved'])
    }
    client.release()
  })

  if (engine === 'postgres') {
    test("serializes an instance in the driver's own Query at the call", async () => {
      const client = await driver.checkOut((await open(servers)).session().pool)
      const counter = new Counter().set(1)

      const query = (client.raw as pg.PoolClient).query(new pg.Query('SELECT $1::int AS count', [counter]))
      counter.set(2)

      const [{ rows }] = await once(query, 'end')
      expect(rows).toEqual([{ count: 1 }])
      client.release()
    })
  }

  if (engine === 'mysql') {
    test("formats an instance for SET and for names, with the connection's settings", async () => {
      const client = await driver.checkOut((await open(servers)).session().pool)
      const raw = client.raw as mysql.PoolConnection
      const connection = raw.promise()
      Object.assign(raw.config, { namedPlaceholders: true, timezone: '+05:00' })
      const row = new (class {
        room = newId()
        night = new Date('2027-03-01T00:00:00Z')
        code = 1
      })()

      const named = 'INSERT INTO nights VALUES (:room, :night, :code)'
      const inserts = [
        () => connection.query('INSERT INTO ?? SET ?', ['nights', row]),
        () => connection.query(named, row as never),
        () => connection.execute(named, row as never),
      ].map((insert, at) => {
        row.code = at + 1
        return insert()
      })
      row.code = 4
      await Promise.all(inserts)

      const rows = await client.query(`SELECT CONCAT(HOUR(night), '/', code + 0) AS saved FROM nights WHERE room = ${row.room}`)
      expect(rows.map(({ saved }) => String(saved))).toEqual(['5/1', '5/2', '5/3'])
      client.release()
    })

    test.for(WRAPPERS)('saves a waiting instance through a wrapper of query() that %s', async ([, wrapper, codes]) => {
      const db = await open(servers)
      ;(db.pool as mysql.Pool).on('connection', connection => {
        const query = connection.query.bind(connection) as (...args: unknown[]) => unknown
        const wrapped = (input: unknown, ...others: unknown[]) => {
          if (input !== 'INSERT INTO nights SET ?') return query(input, ...others)

          const statements = wrapper(input, others[0] as [Night])
          const [sql, values] = statements.pop()!
          for (const earlier of statements) query(...earlier, () => {})
          return query(sql, values, others[1])
        }
        Object.assign(connection, { query: wrapped })
      })
      const client = await driver.checkOut(db.session().pool)
      const room = newId()

      const insert = () => sendersOf(engine, client).query!('INSERT INTO nights SET ?', [{ room, code: new Counter().set(1) }])
      await Promise.all([client.query('DO 1'), insert()])

      const rows = await client.query(`SELECT code, night FROM nights WHERE room = ${room}`)
      client.release()
      expect(rows.map(({ code, night }) => (night ? `${code} with a night` : String(code)))).toEqual(codes)
    })

    test('escapes a waiting instance for the SQL mode in which it is sent', async () => {
      const client = await driver.checkOut((await open(servers)).session().pool)
      const text = "it\\'s"

      const setting = client.query("SET sql_mode = 'NO_BACKSLASH_ESCAPES'")
      const reading = sendersOf(engine, client).query!(ECHO.mysql, [{ toString: () => text }]).then(driver.rowsIn)

      expect((await Promise.all([setting, reading]))[1]).toEqual([{ code: text }])
      client.release()
    })
  }

  test('copies values only if their statement waits', async () => {
    const client = await driver.checkOut((await open(servers)).session().pool)
    let copies = 0
    // Only a copy reads this getter, because the drivers ignore symbols.
    const counted = Object.defineProperty({}, Symbol('counter'), { enumerable: true, get: () => copies++ })
    const insert = () => sendersOf(engine, client).query!(INSERT[engine], [0, null, counted])
    await client.query('BEGIN')
    await insert()

    copies = 0
    const first = insert()
    expect(copies).toBe(0)
    const second = insert()
    expect(copies).toBe(1)

    await Promise.all([first, second])
    await client.query('ROLLBACK')
    client.release()
  })

  test.for([undefined, 'commit-wait'])(
    'that has only read can write while the database closes (guarantee: %s)',
    async guarantee => {
      const db = await open(servers, guarantee && { guarantee })
      const client = await driver.checkOut(guarantee ? db.pool : db.session().pool)
      const id = newId()
      await client.query('SELECT 1')

      const closed = db.close()
      await client.query('SELECT 1')
      await client.query(`INSERT INTO notes VALUES (${id})`)
      client.release()
      await closed

      expect(await servers.cluster.query('primary', `SELECT id FROM notes WHERE id = ${id}`)).toHaveLength(1)
    },
  )

  test('finishes a write that still waits for its connection at pool.end()', async () => {
    const db = await open(servers)
    const id = newId()

    await db.session().run(async () => {
      const client = await driver.checkOut(db.pool)
      const writes = [client.query('SELECT 1'), client.query(`INSERT INTO notes VALUES (${id})`)]
      const ended = new Promise(resolve => db.pool.end(() => resolve(undefined)))
      // mysql2's pool takes its connections back by itself.
      if (engine === 'postgres') client.release()
      await Promise.all([...writes, ended])
    })

    expect(await servers.cluster.query('primary', `SELECT id FROM notes WHERE id = ${id}`)).toHaveLength(1)
  })

  test('finishes its transaction while the closing database refuses new work on every path', async () => {
    const db = await open(servers)
    const session = db.session()
    const client = await driver.checkOut(session.pool)
    const [id, refused] = [newId(), `INSERT INTO notes VALUES (${newId()})`]
    await client.query('BEGIN')

    const closed = db.close()
    const pools = [db.pool, session.pool, db.background.pool, db.eventual.pool, db.primary.pool, db.replica.pool]
    const results = await Promise.allSettled([
      ...pools.flatMap(pool => [driver.query(pool, 'SELECT 1'), driver.checkOut(pool).then(late => late.release())]),
      db.eventual.query('SELECT 1'),
      session.query(refused),
      session.transaction(({ query }) => query(refused)),
    ])
    await client.query(`INSERT INTO notes VALUES (${id})`)
    await client.query('COMMIT')
    client.release()
    await closed

    expect(results.map(result => result.status === 'rejected' && result.reason.message)).toEqual(Array(15).fill(ENDED[engine]))
    expect(await servers.cluster.query('primary', `SELECT id FROM notes WHERE id = ${id}`)).toHaveLength(1)
  })

  test("that leaves state calls no listener of the closing pool, which would refuse the listener's queries", async () => {
    const db = await open(servers)
    const [client, other] = [await driver.checkOut(db.background.pool), await driver.checkOut(db.background.pool)]
    await client.query(engine === 'mysql' ? 'SET @left = 1' : "SET application_name = 'left'")
    const listener = vi.fn()
    ;(db.pool as pg.Pool).on((engine === 'mysql' ? 'connection' : 'connect') as 'connect', listener)

    const closed = db.close()
    client.release()
    for (let trip = 0; trip < 10; trip++) await other.query('SELECT 1')
    other.release()
    await closed

    expect(listener).not.toHaveBeenCalled()
  })

  test('that gets its connection late during close() has time to commit', async () => {
    // From the call of close() on, time stands still, and only the test ends a time limit.
    const limits: (() => void)[] = []
    let stoppedAt: number | undefined
    const setTimer: Clock['setTimer'] = (callback, delayMs, options) => {
      if (stoppedAt === undefined || delayMs < 5_000) return systemClock.setTimer(callback, delayMs, options)
      limits.push(callback)
      return { cancel() {} }
    }
    const db = await open(servers, { clock: { ...systemClock, setTimer, now: () => stoppedAt ?? systemClock.now() } })
    const client = await driver.checkOut(db.session().pool)
    const id = newId()

    stoppedAt = systemClock.now()
    const closed = db.close()
    stoppedAt += 5_000
    await client.query('BEGIN')
    limits[0]!()
    await client.query(`INSERT INTO notes VALUES (${id})`)
    await client.query('COMMIT')
    client.release()
    await closed

    expect(await servers.cluster.query('primary', `SELECT id FROM notes WHERE id = ${id}`)).toHaveLength(1)
  })

  test('that is never released delays close() by its time limit, and only once', async () => {
    const real = freezableClock()
    let hasExpired = false
    // A second time limit would never end.
    const setTimer: typeof real.setTimer = (callback, delayMs, options) =>
      real.setTimer(hasExpired && delayMs >= CLOSE_MS[engine] ? () => {} : callback, delayMs, options)
    const db = await open(servers, { clock: { ...real, setTimer } })
    const client = await driver.checkOut(db.session().pool)
    await client.query('BEGIN')

    const closed = db.close()
    real.freeze(CLOSE_MS[engine])
    hasExpired = true
    await closed

    await expect(client.query('SELECT 1')).rejects.toThrow()
  })
})
