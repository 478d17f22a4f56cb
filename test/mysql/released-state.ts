/** What a release does to a tenant's database, and the warnings about state that a statement expects in vain. */
import type { ResultSetHeader, RowDataPacket } from 'mysql2'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { TidemarkConfig } from '../../src/engines/mysql/index.ts'
import { ConfigurationError } from '../../src/index.ts'
import type { Cluster } from '../../src/testing/index.ts'
import { until } from '../support/database.ts'
import { inCheckout } from './connection-state.ts'
import { open, runAll, scalar } from './open-database.ts'

const ID = 'SELECT CONNECTION_ID()'

export const RELEASE_SCHEMA = [
  'CREATE DATABASE `größe``.?`',
  'CREATE PROCEDURE other.idle() DO 1',
  'CREATE PROCEDURE price_of(OUT price int) BEGIN SET @hidden = 42; SET price = @hidden; END',
  'CREATE PROCEDURE first_page() BEGIN SELECT 7 AS id; SET @total = 42; END',
]

/** Needs {@link RELEASE_SCHEMA}, the table `orders`, and the database `other`. */
export function describeReleasedState(clusterOf: () => Cluster): void {
  const alone = async (config?: TidemarkConfig) => {
    const log: string[] = []
    const logger = { warn: (line: string) => /\bUSE\b|session state/.test(line) && log.push(line) }
    const pool = { connectionLimit: 1, multipleStatements: true }
    const { db } = await open(clusterOf(), { replicas: [], pool, logger, ...config })
    return { db, log }
  }
  const urlWith = (database: string) => clusterOf().url('primary').replace(/app$/, encodeURIComponent(database))

  describe('after USE', () => {
    test.each([
      ['app', ['USE other']],
      ['app', ['DO 1; USE other']],
      ['app', ['SET session_track_schema = OFF', 'USE other']],
      ['größe`.?', ['USE other', 'SET NAMES latin1']],
    ])('the next user gets the same connection in %s: %j', async (database, texts) => {
      const { db, log } = await alone({ primary: urlWith(database) })
      const id = await inCheckout(db, ID)

      for (let round = 0; round < 2; round++) {
        expect(await inCheckout(db, ...texts, 'SELECT DATABASE()')).toBe('other')
        expect([await inCheckout(db, ID), await scalar(db.session(), 'SELECT DATABASE()')]).toEqual([id, database])
      }
      expect(log).toEqual([])
    })

    test('the connection event does not run in the tenant’s database', async () => {
      const { db } = await alone()
      const databases: unknown[] = []
      db.pool.on('connection', connection => connection.query('SELECT DATABASE() AS db', (_, rows) => databases.push(rows)))

      await inCheckout(db, 'USE other', ID)
      await inCheckout(db, ID)
      expect(databases.flat()).toContainEqual({ db: 'app' })
      expect(databases.flat()).not.toContainEqual({ db: 'other' })
    })

    test('that Tidemark has not noticed, the next user gets a new connection', async () => {
      const { db } = await alone()
      const id = await inCheckout(db, 'SET session_track_schema = OFF', '/*! USE other */', ID)
      expect(await inCheckout(db, `SELECT CONCAT(DATABASE(), CONNECTION_ID() = ${id})`)).toBe('app0')
    })

    test('without a default database, the next user has none, and the log names the cost', async () => {
      const { db, log } = await alone({ primary: urlWith('') })
      await inCheckout(db, 'USE other', ID)
      expect(await inCheckout(db, 'SELECT DATABASE()')).toBe(null)
      expect(log).toEqual([expect.stringMatching(/USE costs a new login.*Name a default database/)])
    })

    test('with init_connect, the log names the cost', async () => {
      await runAll(clusterOf(), 'primary', "SET GLOBAL init_connect = 'DO 1'")
      onTestFinished(() => runAll(clusterOf(), 'primary', "SET GLOBAL init_connect = ''"))
      const { db, log } = await alone()
      await inCheckout(db, 'USE other', ID)
      expect(log).toEqual([expect.stringMatching(/USE costs a new login.*init_connect/)])
    })
  })

  test('a procedure of another database costs no USE', async () => {
    const { db } = await alone()
    const uses = () => clusterOf().query('primary', "SHOW GLOBAL STATUS LIKE 'Com_change_db'")
    const before = await uses()

    await inCheckout(db, 'CALL other.idle()', ID)
    await inCheckout(db, ID)
    expect(await uses()).toEqual(before)
  })

  describe.each([
    ['@price', 'CALL price_of(@price)'],
    ['@hidden', 'CALL price_of(@price)'],
    ['LAST_INSERT_ID()', 'INSERT INTO orders (code) VALUES (UUID())'],
    ['FOUND_ROWS()', 'SELECT id FROM orders'],
  ])('a statement that expects %s', (name, first) => {
    const texts = [first, `SELECT ${name}`]

    test.each(['the pool', 'a checkout per statement'])('is logged once through %s', async path => {
      const { db, log } = await alone()
      const pool = db.session().pool.promise()
      for (const sql of [...texts, ...texts]) {
        const connection = path === 'the pool' ? undefined : await pool.getConnection()
        await (connection ?? pool).query(sql).catch(error => expect(error).toBeInstanceOf(ConfigurationError))
        connection?.release()
      }
      expect(log).toEqual([expect.stringContaining(`"${name}" needs the session state`)])
    })

    test('gets it without a warning on one connection', async () => {
      const { db, log } = await alone()
      expect(await inCheckout(db, ...texts)).toBeGreaterThan(0)
      expect(log).toEqual([])
    })
  })

  describe.each(['the pool', 'a checkout per statement'])('a statement whose state is gone is refused through %s', path => {
    test.each([
      ['@price', 'CALL price_of(@price)'],
      ['LAST_INSERT_ID()', 'INSERT INTO orders (code) VALUES (CONCAT(LEFT(UUID(), 8), @resets := 1))'],
    ])('%s', async (name, first) => {
      const { db } = await alone({ guarantee: 'latest' })
      const pool = db.pool.promise()
      const send = async (sql: string) => {
        const connection = path === 'the pool' ? undefined : await pool.getConnection()
        await (connection ?? pool).query(sql).finally(() => connection?.release())
      }

      await send(first)
      await expect(send(`INSERT INTO orders (code) VALUES (CONCAT('of ', IFNULL(${name}, 0)))`)).rejects.toThrow(/getConnection/)
      expect(await clusterOf().query('primary', "SELECT code FROM orders WHERE code = 'of 0'")).toEqual([])
    })
  })

  describe('after a procedure that returns rows and leaves a variable', () => {
    test('work outside requests and sessions goes on without the variable', async () => {
      const { db } = await alone({ guarantee: 'latest' })
      const pool = db.pool.promise()

      for (let round = 0; round < 2; round++) {
        expect((await pool.query('CALL first_page()'))[0][0]).toEqual([{ id: 7 }])
        expect((await pool.query('SELECT 1 AS one'))[0]).toEqual([{ one: 1 }])
      }
      expect(await scalar(db.session(), 'SELECT @total')).toBe(null)
    })

    test('such work is refused if it names the variable', async () => {
      const pool = (await alone({ guarantee: 'latest' })).db.pool.promise()
      await pool.query('CALL first_page()')
      await expect(pool.query('SELECT @Total')).rejects.toThrow(ConfigurationError)
    })

    test('a session can read the variable', async () => {
      const session = (await alone()).db.session()
      await session.query('CALL first_page()')
      expect(await scalar(session, 'SELECT @total')).toBe(42)
    })
  })

  test("a variable that one caller has lost gets no other caller's statement refused", async () => {
    const { db } = await alone()
    await db.session().query('CALL price_of(@price)')
    expect(await scalar(db.session(), 'SELECT @price')).toBe(null)
  })

  test.each(['SHOW WARNINGS', 'SELECT @@warning_count'])('%s is refused after the reset that has cleared them', async text => {
    const { db } = await alone({ guarantee: 'latest' })
    const pool = db.pool.promise()

    await pool.query('SELECT 1 / 0, @resets := 1')
    await expect(pool.query(text)).rejects.toThrow(/getConnection/)
  })

  test('the next statement gets the id of a plain INSERT, as on a plain pool', async () => {
    const { db } = await alone({ guarantee: 'latest' })
    const pool = db.pool.promise()
    const hasId = async () => {
      const [{ insertId }] = await pool.query<ResultSetHeader>('INSERT INTO orders (code) VALUES (UUID())')
      const [[row]] = await pool.query<RowDataPacket[]>('SELECT LAST_INSERT_ID() AS id').catch(() => [[undefined]])
      expect([insertId, undefined]).toContain(row?.id)
      return row !== undefined
    }
    await until(hasId, 'the tables with triggers are known, so that the INSERT is followed by no reset')
  })

  test("a replica's read in between keeps that id, but not the row count", async () => {
    const { db } = await open(clusterOf(), { guarantee: 'latest', pool: { connectionLimit: 1 } })
    const pool = db.pool.promise()
    const afterRead = async (text: string) => {
      const [{ insertId }] = await pool.query<ResultSetHeader>('INSERT INTO orders (code) VALUES (UUID())')
      const read = db.session(undefined, { guarantee: 'read-your-writes' })
      await read.query('SELECT COUNT(*) FROM orders', [], { on: 'replica' })
      const value = await scalar(pool as never, text).catch(() => 'refused')
      return { value, insertId, isOnReplica: read.lastOutcome?.node !== 'primary' }
    }

    await until(async () => {
      const { value, insertId, isOnReplica } = await afterRead('SELECT LAST_INSERT_ID()')
      expect([insertId, 'refused']).toContain(value)
      return isOnReplica && value === insertId
    }, 'the tables with triggers are known, and a replica serves the read')
    expect(await afterRead('SELECT ROW_COUNT()')).toMatchObject({ value: 'refused' })
  })

  test('ROW_COUNT() is refused after the position query of a write that has changed nothing', async () => {
    const { db } = await alone()
    const session = db.session()
    const countAfter = (write: string) =>
      session.query(write).then(() => scalar(session, 'SELECT ROW_COUNT()').catch(() => 'refused'))

    await expect.poll(() => countAfter('INSERT INTO orders (code) VALUES (UUID())')).toBe(1)
    expect(await countAfter('DELETE FROM orders WHERE FALSE')).toBe('refused')
  })

  test.each([
    ['PROCEDURE', 'PROCEDURE pays()'],
    ['EVENT', 'DEFINER = CURRENT_USER() EVENT pays ON SCHEDULE EVERY 1 YEAR DISABLE DO'],
  ])('a transaction in the body of a new %s is not refused, but one behind it is', async (kind, head) => {
    const { db } = await alone()
    const create = `CREATE ${head} BEGIN DO 1; START TRANSACTION; IF RAND() THEN ROLLBACK; ELSE COMMIT; END IF; END`

    await expect(db.pool.promise().query(`${create}; START TRANSACTION`)).rejects.toThrow(/begins a transaction/)
    await db.pool.promise().query(create)
    await db.pool.promise().query(`DROP ${kind} pays`)
  })

  describe('a lone SET', () => {
    const REFUSED = 'released and reset right after it'

    async function inZone(zone: string) {
      await runAll(clusterOf(), 'primary', `SET GLOBAL time_zone = '${zone}'`)
      onTestFinished(() => runAll(clusterOf(), 'primary', 'SET GLOBAL time_zone = DEFAULT'))
      const { db } = await alone()
      return { db, send: (sql: string) => db.pool.promise().query(sql) }
    }

    test('is accepted if it repeats a setting, also as the first statement', async () => {
      const { db, send } = await inZone('+02:00')
      await send("SET time_zone = '+02:00'")
      await send('SET @@session.autocommit = ON, sql_safe_updates = FALSE')
      await send('SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ')
      await send(`SET SESSION sql_mode = '${await scalar(db.session(), 'SELECT @@sql_mode')}'`)
      await send(`SET NAMES utf8mb4 COLLATE ${await scalar(db.session(), 'SELECT @@collation_connection')}`)

      const others = ["SET time_zone = '+00:00'", "SET time_zone = '+02:00', @a = 1", 'SET NAMES utf8mb4 COLLATE utf8mb4_bin']
      const unlisted = ['SET sql_safe_updates = 1', 'SET SESSION TRANSACTION READ ONLY', 'SET timestamp = 1']
      for (const sql of [...others, ...unlisted]) await expect(send(sql), sql).rejects.toThrow(REFUSED)
    })

    test('stays with its caller if it names only the character set, because that changes the collation', async () => {
      const { db } = await alone()
      const [collation, session] = ['SELECT @@collation_connection', db.session()]
      await session.query('SET NAMES utf8mb4')

      const changed = await scalar(session, collation)
      expect(changed).toBe(await inCheckout(db, 'SET NAMES utf8mb4', collation))
      expect(changed).not.toBe(await inCheckout(db, collation))
    })

    test.each(['pool', 'read pool'])('is refused if a hook of the %s may have changed the setting', async which => {
      const { db, send } = await inZone('+00:00')
      await send("SET time_zone = '+00:00'")

      const pool = which === 'pool' ? db.pool : db.replica.pool
      pool.on('connection', connection => connection.query("SET time_zone = '+09:00'"))
      await expect(pool.promise().query("SET time_zone = '+00:00'")).rejects.toThrow(REFUSED)
    })
  })

  test('a statement that expects a variable of the connection event is not logged', async () => {
    const { db, log } = await alone()
    db.pool.on('connection', connection => connection.query("SET @tenant = 'shop'"))
    expect([await scalar(db.session(), 'SELECT @tenant'), log]).toEqual(['shop', []])
  })
}
