/** What a connection is after its set-up and between two users, and what happens when Tidemark's own statements fail. */
import knex from 'knex'
import mysql, { type RowDataPacket } from 'mysql2'
import { createConnection } from 'mysql2/promise'
import { DataSource } from 'typeorm'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { systemClock } from '../../src/core/time/clock.ts'
import { isServerError } from '../../src/engines/mysql/driver/driver-errors.ts'
import { Wire } from '../../src/engines/mysql/driver/wire.ts'
import { asDriver, mysqlTokenStore, type Tidemark, type TidemarkConfig } from '../../src/engines/mysql/index.ts'
import { CHECK } from '../../src/engines/mysql/server/internal-queries.ts'
import { adopt, querySettings } from '../../src/engines/mysql/server/session-settings.ts'
import { HARMLESS, ONLY_ON } from '../../src/engines/mysql/statement/builtins.ts'
import { primary, replica, wait } from '../../src/index.ts'
import { attach as attachKnex } from '../../src/orm/knex/index.ts'
import { attach as attachTypeorm } from '../../src/orm/typeorm/index.ts'
import type { Cluster } from '../../src/testing/index.ts'
import type { MysqlFlavor } from '../../src/testing/mysql/flavors.ts'
import { portOf, SECRET, until, withPort } from '../support/database.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'
import { open, PATIENCE_MS, runAll, scalar, untilServedBy } from './open-database.ts'

const REPLICA = 'replica-1'
const ALONE = { replicas: [], pool: { connectionLimit: 1 } }
const RESET = '\x01\0\0\0\x1f'

export const CONNECTION_SCHEMA = [
  'CREATE TABLE orders (id serial, code varchar(40) UNIQUE, at timestamp NULL)',
  "INSERT INTO orders (code) VALUES ('taken')",
  'CREATE USER watchful',
  'GRANT SELECT, DELETE ON app.* TO watchful',
  'GRANT REPLICATION CLIENT ON *.* TO watchful',
  'CREATE FUNCTION last_id() RETURNS int DETERMINISTIC RETURN LAST_INSERT_ID()',
]

/** Runs the statements on one checked-out connection of a new session, and returns the first value of the last one. */
export async function inCheckout(db: Tidemark, ...texts: string[]): Promise<unknown> {
  const connection = await db.session().pool.promise().getConnection()
  try {
    for (const sql of texts.slice(0, -1)) await connection.query(sql)
    return await scalar(connection as never, texts.at(-1)!)
  } finally {
    connection.release()
  }
}

/** Sends one statement as a library does that checks out a connection for each. */
export async function releaseAfter(db: Tidemark, sql: string): Promise<void> {
  const connection = await db.session().pool.promise().getConnection()
  await connection.query(sql).finally(() => connection.release())
}

/** Needs {@link CONNECTION_SCHEMA}, the user `modest`, and the view `writing`, which inserts into `later`. */
export function describeConnectionState(flavor: MysqlFlavor, clusterOf: () => Cluster): void {
  const setGlobal = async (node: string, name: string, value: string) => {
    await clusterOf().query(node, `SET GLOBAL ${name} = ?`, [/^\d+$/.test(value) ? Number(value) : value])
    onTestFinished(() => runAll(clusterOf(), node, `SET GLOBAL ${name} = DEFAULT`))
  }
  const stored = async (code: string) =>
    (await clusterOf().query('primary', 'SELECT 1 FROM orders WHERE code LIKE ?', [code])).length

  /** Tidemark on the primary alone. `breaks` makes the server refuse the statements with this text. */
  const tapped = async (config: TidemarkConfig = {}) => {
    const url = clusterOf().url('primary')
    const proxy = await tcpProxy(portOf(url))
    onTestFinished(() => proxy.close())
    const tap = {
      sent: [] as string[],
      breaks: undefined as string | undefined,
      count: (text: string) => tap.sent.filter(each => each.includes(text)).length,
    }
    proxy.onRequest = chunk => {
      tap.sent.push(chunk.toString('latin1'))
      if (tap.breaks !== undefined && chunk.includes(tap.breaks)) chunk.write('(]', chunk.indexOf(tap.breaks))
    }
    const { db } = await open(clusterOf(), { primary: withPort(url, proxy.port), ...ALONE, ...config })
    /** Repeats `work` until it causes no reset, which would hide what it leaves. */
    const withoutReset = async <T>(work: () => Promise<T>): Promise<T> => {
      let result!: T
      const hasNone = async () => {
        const before = tap.count(RESET)
        result = await work()
        return tap.count(RESET) === before
      }
      await until(hasNone, 'there is no reset')
      return result
    }
    return { db, tap, withoutReset }
  }

  describe('init_connect is left to the server', () => {
    test('control: without one, a reset keeps the connection and what the driver has requested', async () => {
      const { db } = await open(clusterOf(), { ...ALONE, pool: { connectionLimit: 1, charset: 'latin1_bin' } }, 'modest')
      const state = "SELECT CONCAT_WS(' ', CONNECTION_ID(), @@collation_connection, @@sql_mode)"
      const before = await inCheckout(db, state)
      await inCheckout(db, "SET NAMES ascii, sql_mode = ''", 'SELECT 1')
      expect([await inCheckout(db, state), before]).toEqual([before, expect.stringMatching(/latin1_bin .*IGNORE_SPACE/)])
    })

    test('a user that the server exempts keeps its autocommit', async () => {
      await setGlobal('primary', 'init_connect', 'SET autocommit = 0')
      const { db } = await open(clusterOf(), ALONE)
      for (let i = 0; i < 3; i++) await db.session().query('INSERT INTO orders (code) VALUES (@code := ?)', [`admin ${i}`])
      expect(await stored('admin %')).toBe(3)
    })

    test('any statement in it counts for the next user, also if it was set after the login', async () => {
      const { db } = await open(clusterOf(), ALONE, 'modest')
      await db.session().query('SELECT 1')
      await setGlobal('primary', 'init_connect', "SELECT 'a;b' INTO @tenant")
      for (let i = 0; i < 2; i++)
        expect(await inCheckout(db, "SET @tenant = 'other'", 'SELECT 1').then(() => inCheckout(db, 'SELECT @tenant'))).toBe('a;b')
    })

    test('the driver learns its character set, on every server and before the first statement', async () => {
      for (const node of ['primary', REPLICA]) await setGlobal(node, 'init_connect', 'SET NAMES latin1')
      const { db } = await open(clusterOf(), {}, 'modest')
      const author = db.session()
      await author.query('INSERT INTO orders (code) VALUES (?)', ['José'])
      const READ = "SELECT COUNT(*) FROM orders WHERE code = 'José'"
      expect([await stored('José'), await untilServedBy(author, REPLICA, READ)]).toEqual([1, [1]])
    })

    test('writes that its autocommit = 0 would leave uncommitted are refused, or logged at the release', async () => {
      await setGlobal('primary', 'init_connect', 'SET autocommit = 0')
      const { db, log } = await open(clusterOf(), ALONE, 'modest')
      const countLines = () => log.filter(line => line.includes('rolled them back')).length
      await inCheckout(db, "INSERT INTO orders (code) VALUES ('open 1')", 'COMMIT', 'SELECT 1 FROM orders')
      expect(countLines()).toBe(0)
      await expect(db.session().query("INSERT INTO orders (code) VALUES ('open 2')")).rejects.toThrow('autocommit is off')
      await releaseAfter(db, "INSERT INTO orders (code) VALUES ('open 3')")
      expect([countLines(), await scalar(db.session(), "SELECT COUNT(*) FROM orders WHERE code LIKE 'open %'")]).toEqual([1, 1])
    })
  })

  describe('with a global autocommit = 0', () => {
    const COUNT = 'SELECT COUNT(*) FROM orders'
    const addOrder = async () => {
      const other = await createConnection(clusterOf().url('primary'))
      await other.query('INSERT INTO orders (code) VALUES (UUID())')
      await other.commit()
      await other.end()
      await clusterOf().caughtUp()
    }

    test.each([[['primary', REPLICA]], [['primary']]])('on %j, a connection’s reads share one snapshot', async nodes => {
      for (const node of nodes) await setGlobal(node, 'autocommit', '0')
      const { db } = await open(clusterOf(), { pool: { connectionLimit: 1, resetOnRelease: true } })
      const fromPool = () => db.session().pool.promise().getConnection()
      const fromDriver = async () => asDriver(db.session().pool).createConnection().promise()

      for (const connect of [fromPool, fromPool, fromDriver]) {
        await untilServedBy(db.session(), REPLICA, COUNT)
        const connection = await connect()
        const before = await scalar(connection as never, COUNT)
        await addOrder()
        const after = await scalar(connection as never, COUNT)
        await connection.end()
        expect([after, await stored('%')]).toEqual([before, Number(before) + 1])
      }
    })

    test.each([
      ['only the replica has it', [REPLICA], 'DO 1'],
      ['the application turns autocommit on', ['primary', REPLICA], 'SET autocommit = 1'],
    ])('a connection still reads from the replica if %s', async (_, nodes, setup) => {
      for (const node of nodes) await setGlobal(node, 'autocommit', '0')
      const { db } = await open(clusterOf())
      db.pool.on('connection', connection => connection.query(setup))
      await untilServedBy(db.session(), REPLICA, COUNT)
      await inCheckout(db, COUNT)

      const session = db.session()
      await untilServedBy(session, REPLICA, COUNT)
      const connection = await session.pool.promise().getConnection()
      const onPrimary = db.stats().reads.onPrimary
      const total = db.stats().reads.total
      await connection.query(COUNT).finally(() => connection.release())
      expect([db.stats().reads.total, db.stats().reads.onPrimary]).toEqual([total + 1, onPrimary])
    })

    test('the application’s setup leaves no snapshot for the next user', async () => {
      await setGlobal('primary', 'autocommit', '0')
      const { db } = await open(clusterOf(), ALONE)
      db.pool.on('connection', connection => connection.query(COUNT))

      const connection = await db.session().pool.promise().getConnection()
      await addOrder()
      expect(await scalar(connection as never, COUNT).finally(() => connection.release())).toBe(await stored('%'))
    })

    test('the token store commits its positions', async () => {
      await setGlobal('primary', 'autocommit', '0')
      const { db } = await open(clusterOf(), { store: mysqlTokenStore({ table: 'manual_positions' }) })
      const positions = () => clusterOf().query('primary', 'SELECT DISTINCT user_key FROM manual_positions')

      for (const user of ['ann', 'bob']) {
        await db.session(undefined, { user }).transaction(tx => tx.query('INSERT INTO orders (code) VALUES (UUID())'))
      }
      expect((await positions()).length).toBeGreaterThanOrEqual(2)
    })

    test('the canary commits its writes, and reports no violation', async () => {
      for (const node of ['primary', REPLICA]) await setGlobal(node, 'autocommit', '0')
      const { db, log } = await open(clusterOf())
      const paths = () => ['ladder', 'primary', `replica ${REPLICA}`].map(path => db.stats().canary[path])

      const canary = db.canary({ table: 'manual_canary', everyMs: 100, timeoutMs: PATIENCE_MS })
      await until(() => paths().every(path => path !== undefined && path.reads > path.failures + 1), 'the canary has run')
      await canary.stop()

      expect(paths().map(path => path?.violations)).toEqual([0, 0, 0])
      expect(log.filter(line => /canary|uncommitted/.test(line))).toEqual([])
    })
  })

  test('without a setup of the application, one statement restores all variables after a reset', async () => {
    const { db, tap } = await tapped({ pool: { connectionLimit: 1, charset: 'latin1_bin' } })
    const variables = async () => {
      const connection = await db.session().pool.promise().getConnection()
      const [rows] = await connection.query<RowDataPacket[]>('SHOW SESSION VARIABLES').finally(() => connection.release())
      return rows.filter(row => !/^(timestamp|rand_seed\d|statement_id)$/.test(row.Variable_name))
    }
    const ofLogin = await variables()

    await inCheckout(db, "SET NAMES ascii, sql_mode = '', time_zone = '+03:00', session_track_system_variables = ''", 'SELECT 1')
    expect(await inCheckout(db, "SELECT HEX('é') AS next_user")).toBe('E9')

    const indexOf = (text: string) => tap.sent.findIndex(each => each.includes(text))
    const between = tap.sent.slice(indexOf('SET NAMES ascii') + 1, indexOf('next_user'))
    const countOf = (text: string) => between.filter(each => each.includes(text)).length
    expect([countOf('SET SESSION'), countOf('time_zone = ')]).toEqual([countOf(RESET), 0])
    expect(await variables()).toEqual(ofLogin)
  })

  describe('an adapter restores a reset connection with one statement, until the application adds a setup', () => {
    const OPTIONS = { guarantee: 'read-your-writes', ...ALONE, secret: SECRET, pollTimeoutMs: PATIENCE_MS, logger: { warn() {} } }
    const setUp = (connection: mysql.Connection) => connection.query("SET @set_up = 'yes'")

    async function withTypeorm(url: string) {
      const orm = await new DataSource({ type: 'mysql', url, connectTimeout: PATIENCE_MS }).initialize()
      onTestFinished(() => orm.destroy())
      await attachTypeorm(orm, OPTIONS)
      return { query: (sql: string) => orm.query(sql), addSetup: () => Reflect.get(orm.driver, 'pool').on('connection', setUp) }
    }

    async function withKnex(url: string) {
      const orm = knex({ client: 'mysql2', connection: url })
      onTestFinished(() => orm.destroy())
      await attachKnex(orm, OPTIONS)
      return {
        query: (sql: string) => orm.raw(sql).then(([rows]) => rows),
        addSetup: () => orm.client.pool.on('createSuccess', (_: number, connection: mysql.Connection) => void setUp(connection)),
      }
    }

    test.each(Object.entries({ TypeORM: withTypeorm, Knex: withKnex }))('%s', async (_, attached) => {
      const url = clusterOf().url('primary')
      const proxy = await tcpProxy(portOf(url))
      onTestFinished(() => proxy.close())
      const sent = new Map<unknown, string>()
      proxy.onRequest = (chunk, socket) => void sent.set(socket, (sent.get(socket) ?? '') + chunk.toString('latin1'))
      const { query, addSetup } = await attached(withPort(url, proxy.port))

      await query('SELECT @last_user := 1 FROM orders UNION SELECT 1')
      expect(await query('SELECT @last_user AS next_user, @last_user := 0 AS n')).toMatchObject([{ next_user: null }])
      const [untilNextUser] = [...sent.values()].find(text => text.includes('next_user'))!.split('next_user')
      expect(
        untilNextUser!
          .split(RESET)
          .at(-1)!
          .match(/SET SESSION/g),
      ).toHaveLength(1)

      addSetup()
      await query('SELECT @set_up := NULL FROM orders UNION SELECT 1')
      expect(await query('SELECT @set_up AS set_up')).toEqual([{ set_up: 'yes' }])
    })
  })

  describe('the last user’s traces', () => {
    const ADDS_NOTHING = "INSERT IGNORE INTO orders (code) VALUES ('taken')"
    const ADDS = "INSERT IGNORE INTO orders (code) VALUES (UUID()), ('taken')"
    test.each([
      [ADDS, ['BEGIN', ADDS_NOTHING, 'SELECT LAST_INSERT_ID()'], 0],
      [ADDS, ['SELECT 1 FROM orders FOR UPDATE', 'SELECT @@identity'], 0],
      [ADDS, ['BEGIN', 'SHOW COUNT(*) WARNINGS'], 0],
      ['SELECT 1 / 0 FROM orders', ['SELECT 1 FOR UPDATE', 'SELECT @@warning_count'], 0],
      ['SELECT 1 UNION SELECT 2 FROM orders', ["DELETE FROM orders WHERE code = ''", 'SELECT FOUND_ROWS()'], 0],
      // Control: a user keeps their own.
      [ADDS, ['BEGIN', ADDS, 'SELECT CONCAT(LAST_INSERT_ID() > 0, ROW_COUNT(), @@warning_count > -1)'], '111'],
    ])('of %s are not seen by %j', async (before, texts, value) => {
      const { db, withoutReset } = await tapped()
      expect(
        await withoutReset(() =>
          db
            .session()
            .query(before)
            .then(() => inCheckout(db, ...texts)),
        ),
      ).toBe(value)
    })

    test('are not seen by a stored function', async () => {
      const { db, withoutReset } = await tapped()
      await withoutReset(() =>
        db
          .session()
          .query(ADDS)
          .then(() => db.session().query('SELECT 1')),
      )
      expect(await scalar(db.session(), 'SELECT last_id()')).toBe(0)
    })

    // MySQL has no sequences.
    if (flavor !== 'mariadb') return
    test('include the value that a column’s sequence has given', async () => {
      await runAll(clusterOf(), 'primary', 'CREATE SEQUENCE numbers', 'CREATE TABLE numbered (n int DEFAULT NEXTVAL(numbers))')
      const { db, withoutReset } = await tapped()
      await withoutReset(() =>
        db
          .session()
          .query(ADDS)
          .then(() => db.session().query('SELECT 1')),
      )
      await db.session().query('INSERT INTO numbered VALUES ()')
      expect(await inCheckout(db, 'BEGIN', 'SELECT 1 FROM orders', 'SELECT PREVIOUS VALUE FOR numbers')).toBe(null)
    })
  })

  test('a function counts as built in only where the server has it', async () => {
    const lacking = []
    const direct = await createConnection(clusterOf().url('primary'))
    onTestFinished(() => direct.destroy())
    for (const name of HARMLESS) {
      const calls = ['', '1', '1, 2'].map(values => direct.query(`SELECT ${name}(${values}) LIMIT 0`).catch(error => error))
      if ((await Promise.all(calls)).every(({ errno }) => errno === 1305 || errno === 1630)) lacking.push(name)
    }
    const other = ONLY_ON[flavor === 'mysql' ? 'mariadb' : 'mysql']
    const keywords = ['against', 'columns', 'cube', 'escape', 'lateral', 'of', 'rollup', 'json_table']
    expect(lacking.filter(name => !other.has(name) && !keywords.includes(name))).toEqual([])

    const [own, foreign] = flavor === 'mysql' ? ['is_uuid', 'json_compact'] : ['json_compact', 'is_uuid']
    await clusterOf().query('primary', `CREATE FUNCTION ${foreign}(v text) RETURNS int DETERMINISTIC RETURN @left := 1`)
    await clusterOf().caughtUp()
    const { db } = await open(clusterOf())
    await untilServedBy(db.session(), REPLICA, `SELECT ${own}('1')`)
    expect(await inCheckout(db, `SELECT ${foreign}('1')`, 'SELECT @left')).toBe(1)
  })

  test('a quiet application’s reads cost no reset, and a view that is new meanwhile gets one', async () => {
    let now = 0
    const { db, tap } = await tapped({ clock: { ...systemClock, now: () => now } })
    const afterPause = async (sql: string) => {
      now += 5_000
      await db.session().query(sql)
      return scalar(db.session(), "SELECT IS_USED_LOCK('quiet')")
    }
    // The guard is taken back only if the list of views was old, and the next one has come in time.
    const isOnlyUnguarded = async () => {
      tap.sent.length = 0
      await afterPause('SELECT id FROM orders')
      return tap.count('TRANSACTION READ WRITE') > 0 && tap.count(RESET) === 0
    }
    await until(isOnlyUnguarded, 'a read is followed by no reset')
    await db.session().query("INSERT INTO orders (code) VALUES ('quiet')")
    await clusterOf().query('primary', "CREATE FUNCTION lock_it() RETURNS int DETERMINISTIC RETURN GET_LOCK('quiet', 0)")
    await clusterOf().query('primary', 'CREATE VIEW locking_it AS SELECT lock_it()')
    expect(await afterPause('SELECT * FROM locking_it')).toBe(null)
  })

  describe('a statement of Tidemark’s own fails', () => {
    test.each([undefined, 'primary'] as const)('the guard of a view: the read runs once, as a write (on: %s)', async on => {
      const { db, tap } = await tapped()
      await clusterOf().query('primary', 'DELETE FROM later')
      tap.breaks = 'TRANSACTION READ ONLY'
      const author = db.session()
      expect(await scalar(author, 'SELECT n FROM writing', [], on && { on })).toBe(1)
      expect([tap.count(tap.breaks), tap.count('FROM writing'), author.history.writes.isZero]).toEqual([1, 1, false])
    })

    test('the clearing of traces: a reset takes its place', async () => {
      const { db, tap } = await tapped()
      tap.breaks = 'AS traces'
      const hasFailed = async () => {
        await db.session().query('INSERT INTO orders (code) VALUES (UUID())')
        expect(await scalar(db.session(), 'SELECT last_id()')).toBe(0)
        return tap.count('AS traces') > 0
      }
      await until(hasFailed, 'the clearing is sent')
    })

    test.each(['character_set_results = ', 'session_track_state_change'])(
      '%s after a reset: the next user gets a new connection',
      async text => {
        const { db, tap } = await tapped()
        const id = await inCheckout(db, 'SELECT CONNECTION_ID()')
        tap.breaks = text
        await inCheckout(db, 'SET @a = 1', 'SELECT 1')
        expect([await inCheckout(db, `SELECT CONNECTION_ID() = ${id}`), await inCheckout(db, 'SELECT @a')]).toEqual([0, null])
      },
    )

    test('SET TRANSACTION, which was held back: no transaction begins', async () => {
      const { db, tap } = await tapped()
      tap.breaks = 'ISOLATION LEVEL'
      const begun = inCheckout(db, 'SET TRANSACTION ISOLATION LEVEL SERIALIZABLE', 'START TRANSACTION', 'SELECT 1')
      await expect(begun).rejects.toMatchObject({ code: 'ER_PARSE_ERROR' })
      expect(tap.count('START TRANSACTION')).toBe(0)
      // One that the server cannot accept is not held back.
      await expect(inCheckout(db, 'SET TRANSACTION READ ONLY, READ WRITE')).rejects.toMatchObject({ code: 'ER_PARSE_ERROR' })
    })

    test('the check of a balanced address: a stream gives out no old rows', async () => {
      const { db } = await open(clusterOf(), { replicas: [{ name: REPLICA, url: clusterOf().url(REPLICA), balanced: true }] })
      await clusterOf().caughtUp()
      await clusterOf().pause(REPLICA)
      onTestFinished(() =>
        clusterOf()
          .resume(REPLICA)
          .then(() => clusterOf().caughtUp()),
      )
      const author = db.session()
      await author.query("INSERT INTO orders (code) VALUES ('streamed')")
      const rows = author.pool.query("SELECT COUNT(*) AS n FROM orders WHERE code = 'streamed'").stream()
      expect(await rows.toArray()).toEqual([{ n: 1 }])
    })

    test('the repetition of a replica’s read: FOUND_ROWS() gives no wrong number', async () => {
      const { db, tap } = await tapped({ replicas: [{ name: REPLICA, url: clusterOf().url(REPLICA) }] })
      await untilServedBy(db.session(), REPLICA, 'SELECT 1')
      tap.breaks = 'AS repeated'
      await expect(inCheckout(db, 'SELECT 1 AS repeated', 'SELECT FOUND_ROWS()')).rejects.toMatchObject({
        code: 'ER_PARSE_ERROR',
      })
      // Control: the read's own error is what the application asks for.
      const connection = await db.session().pool.promise().getConnection()
      await connection.query('SELECT nothing').catch(() => {})
      expect((await connection.query('SHOW ERRORS'))[0]).toMatchObject([{ Code: 1054 }])
      connection.release()
    })
  })

  describe('a replica answers with the primary’s settings', () => {
    const READ = `SELECT CONCAT_WS(' ', FROM_UNIXTIME(86400), 1 / 3, "a" || "b", DAYNAME('2026-01-01'))`

    test('also after a reset, and after the primary’s have changed', async () => {
      await setGlobal('primary', 'time_zone', '+01:00')
      const settings = { time_zone: '+09:00', sql_mode: 'ANSI', div_precision_increment: '1', lc_time_names: 'de_DE' }
      for (const [name, value] of Object.entries(settings)) await setGlobal(REPLICA, name, value)
      const { db } = await open(clusterOf(), { pool: { connectionLimit: 1, resetOnRelease: true } })
      const expected = await scalar(db.session(), READ, [], { on: 'primary' })
      expect(expected).toMatch(/^1970-01-02 01:00:00 0.3333 0 Thursday/)
      for (let i = 0; i < 2; i++) expect(await untilServedBy(db.session(), REPLICA, READ)).toEqual([expected])

      await setGlobal('primary', 'time_zone', '+02:00')
      await expect.poll(() => scalar(db.session(), READ, [], { on: 'primary' })).toMatch(/ 02:00:00 /)
      expect(await untilServedBy(db.session(), REPLICA, READ)).toEqual([expect.stringMatching(/ 02:00:00 /)])
    })

    test('and the application’s own come on top', async () => {
      await setGlobal(REPLICA, 'time_zone', '+09:00')
      const { db } = await open(clusterOf())
      db.pool.on('connection', connection => connection.query("SET time_zone = '+05:00'"))
      expect(await untilServedBy(db.session(), REPLICA, READ)).toEqual([expect.stringMatching(/ 05:00:00 /)])
    })

    test('also if SYSTEM means another zone there', async () => {
      const wire = new Wire(mysql, { uri: clusterOf().url(REPLICA) })
      onTestFinished(() => wire.cut())
      const query = (sql: string) => wire.query(sql)
      const own = await querySettings(query, (await query(CHECK))[0]!)
      const adopted = (offsets: string) => adopt(query, own, { ...own, offsets }, isServerError)
      expect(await adopted('-570,-570,-570,-570,-570')).toMatchObject({ time_zone: '-09:30' })
      expect(await adopted('1,2,1,1,2')).toContain('default_time_zone')
    })

    test('or not at all, if it lacks the primary’s time zone', async () => {
      const zone = ['INSERT INTO mysql.time_zone VALUES (1, "N")', 'INSERT INTO mysql.time_zone_name VALUES ("Shop/Time", 1)']
      const types = 'INSERT INTO mysql.time_zone_transition_type VALUES (1, 0, 3600, 0, "W"), (1, 1, 7200, 1, "S")'
      const summer = `INSERT INTO mysql.time_zone_transition VALUES (1, 0, 0), (1, ${Date.parse('2025-04-01') / 1_000}, 1)`
      await inCheckout((await open(clusterOf(), ALONE)).db, 'SET sql_log_bin = 0', ...zone, types, summer, 'SELECT 1')
      await setGlobal('primary', 'time_zone', 'Shop/Time')
      const { db } = await open(clusterOf())
      const isRefused = async () => {
        expect(await scalar(db.eventual, READ)).toMatch(/ 01:00:00 /)
        return db.status()[1]!.problem?.includes('Shop/Time') === true
      }
      await until(isRefused, 'the replica is refused')
    })
  })

  test('a primary that is read-only for maintenance serves reads, and refuses writes itself', async () => {
    const { db } = await open(clusterOf(), { guarantee: 'latest' }, 'modest')
    const single = await open(clusterOf(), { replicas: [] }, 'modest')
    const author = db.session()
    await author.query("INSERT INTO orders (code) VALUES ('maintained')")
    await setGlobal('primary', 'read_only', 'ON')
    const late = await open(clusterOf(), {}, 'watchful')
    const READ = "SELECT COUNT(*) FROM orders WHERE code = 'maintained'"
    for (const each of [db, single.db, late.db]) {
      // This also ends the connection, and the check of the next one sees the change.
      await expect(each.session().query('DELETE FROM orders')).rejects.toMatchObject({ errno: 1290 })
      expect([await scalar(each.pool.promise() as never, READ), await inCheckout(each, 'BEGIN', READ)]).toEqual([1, 1])
    }
    await clusterOf().query('primary', 'SET GLOBAL read_only = OFF')
    await author.query("UPDATE orders SET at = NOW() WHERE code = 'maintained'")
    expect([await scalar(author, READ), author.lastOutcome?.possiblyLost]).toEqual([1, false])
    expect(await untilServedBy(late.db.session(author.token()), REPLICA, READ)).toEqual([1])
  })

  test('a read-only primary serves no read after a promotion, however rare the polls are', async () => {
    const { db } = await open(clusterOf(), { pollIntervalMs: 600_000, ladder: [primary()] })
    await setGlobal('primary', 'read_only', 'ON')
    const reader = db.session()
    const servedBy = () => reader.query('SELECT 1', [], { guarantee: 'latest' }).then(() => reader.lastOutcome?.node)
    expect(await servedBy()).toBe('primary')
    await runAll(clusterOf(), REPLICA, 'STOP REPLICA', 'SET GLOBAL read_only = OFF')
    onTestFinished(() => runAll(clusterOf(), REPLICA, 'SET GLOBAL read_only = ON', 'START REPLICA'))
    expect(await servedBy().catch(error => error.code)).toBeOneOf([REPLICA, 'TIDEMARK_NOT_SERVED'])
  })

  test('a URL’s ssl-mode gives TLS, or no connection', async () => {
    const [{ Value: hasTls } = { Value: 'YES' }] = await clusterOf().query<{ Value: string }>(
      'primary',
      "SHOW VARIABLES LIKE 'have_ssl'",
    )
    const opening = open(clusterOf(), { primary: `${clusterOf().url('primary')}?ssl-mode=REQUIRED`, replicas: [] })
    const cipher = opening.then(({ db }) => db.session().query("SHOW STATUS LIKE 'Ssl_cipher'")).then(([rows]) => rows)
    if (hasTls === 'YES') expect(await cipher).toMatchObject([{ Value: expect.stringMatching(/\w/) }])
    else await expect(cipher).rejects.toThrow(/secure connection/)
  })

  test('a read waits for its replica while the application’s test fakes the timers', async () => {
    const { db } = await open(clusterOf(), { ladder: [replica(), wait({ budgetMs: PATIENCE_MS }), primary()] })
    await untilServedBy(db.session(), REPLICA, 'SELECT 1')
    vi.useFakeTimers()
    onTestFinished(() => void vi.useRealTimers())
    const author = db.session()
    for (let i = 1; i <= 20; i++) {
      await author.query('INSERT INTO orders (code) VALUES (?)', [`faked ${i}`])
      expect(await scalar(author, "SELECT COUNT(*) FROM orders WHERE code LIKE 'faked %'")).toBe(i)
    }
  })
}
