/** `db.pool` and sessions, as a user of mysql2 meets them. */
import { EventEmitter, once } from 'node:events'
import mysql, { type PoolConnection, type ResultSetHeader, type RowDataPacket } from 'mysql2'
import type { Connection, PoolConnection as PromiseConnection } from 'mysql2/promise'
import { describe, expect, test } from 'vitest'
import { NeedsPrimaryError, RolledBackError, type Tidemark } from '../../src/engines/mysql/index.ts'
import { primary, replica, wait } from '../../src/index.ts'
import { describeEachFlavor } from '../support/mysql-flavors.ts'
import { sql as template } from '../support/sql-template.ts'
import { REPLICA, useLabelledCluster, WHERE } from './labelled-cluster.ts'

const SCHEMA = [
  'CREATE TABLE photos (id int PRIMARY KEY AUTO_INCREMENT, title varchar(80))',
  'CREATE TABLE digits (n int PRIMARY KEY)',
  'INSERT INTO digits VALUES (0), (1), (2), (3), (4), (5), (6), (7), (8), (9)',
  'CREATE FUNCTION add_photo(t varchar(80)) RETURNS int DETERMINISTIC BEGIN INSERT INTO photos (title) VALUES (t); RETURN 1; END',
  'CREATE PROCEDURE commit_and_go_on() BEGIN COMMIT; START TRANSACTION; END',
]
const ADD = 'INSERT INTO photos (title) VALUES (?)'
const COUNT = 'SELECT count(*) FROM photos WHERE title = ?'
const MANY = "SELECT repeat('x', 200) AS padding, node FROM here, digits a, digits b, digits c, digits d"

let titles = 0
const newTitle = () => `title ${titles++}`

type Queryable = { query(sql: string, values?: unknown): Promise<unknown> }
/** The first column of the first row. */
async function one(on: unknown, sql: string, values?: unknown): Promise<unknown> {
  const [rows] = (await (on as Queryable).query(sql, values)) as [object[]]
  return Object.values(rows[0]!)[0]
}

const checkOut = (db: Tidemark, session = db.session()) => session.pool.promise().getConnection()

/** Runs `work` on a checked-out connection of a new session. */
async function withConnection<T>(db: Tidemark, work: (connection: Connection) => Promise<T>): Promise<T> {
  const connection = await checkOut(db)
  return work(connection).finally(() => connection.release())
}

describeEachFlavor('the pool', flavor => {
  const kit = useLabelledCluster(flavor, SCHEMA)

  test('reads leave a full replica for free slots, unless a hint has sent them there, and come back', async () => {
    const db = await kit.open({ pool: { connectionLimit: 2 } })
    const read = (session = db.session(), hint = '') => one(session.pool.promise(), hint + WHERE)
    await expect.poll(() => read()).toBe('replica')
    const holders = [await checkOut(db), await checkOut(db)]
    for (const holder of holders) {
      await holder.query('START TRANSACTION READ ONLY')
      expect(await one(holder, WHERE)).toBe('replica')
    }
    const report = read(db.session(), '/* tidemark: replica */ ')
    const pages = [db.session(), db.session(), db.session()]
    expect(await Promise.all(pages.map(page => read(page)))).toEqual(['primary', 'primary', 'primary'])
    for (const { lastOutcome } of pages) expect(lastOutcome).toMatchObject({ reason: 'replica-overloaded', waitedMs: 0 })
    for (const holder of holders) await holder.commit().then(() => holder.release())
    expect([await report, await read()]).toEqual(['replica', 'replica'])
  })

  test.each(['query', 'execute'] as const)('%s takes a tagged template on every path', async method => {
    const db = await kit.open()
    const rowsOn = async (on: unknown) => (await (on as Connection)[method](template`SELECT ${'a'} AS v`))[0]

    const found = await withConnection(db, async connection => [
      await rowsOn(db.pool.promise()),
      await rowsOn(db.session()),
      await db.session().transaction(rowsOn),
      await rowsOn(connection),
      await connection.beginTransaction().then(() => rowsOn(connection)),
    ])
    expect(found).toEqual(Array(5).fill([{ v: 'a' }]))
  })

  test('a read that is too long to parse is counted as a read, and runs in a snapshot', async () => {
    const db = await kit.open()
    const long = WHERE + ' '.repeat(300_000)
    expect(await one(db.session(), long)).toBe('primary')
    expect(db.stats()).toMatchObject({ reads: { onPrimary: { 'not-understood': 1 } }, writes: { certain: 0 } })
    await withConnection(db, async connection => {
      await connection.query('START TRANSACTION READ ONLY')
      expect([await one(connection, WHERE), await one(connection, long)]).toEqual(['replica', 'replica'])
      await connection.query('COMMIT')
    })
  })

  describe('a session reads its write while the replica lacks it', () => {
    type Write = (connection: Connection, title: string) => Promise<unknown>
    const inOrder =
      (...texts: string[]): Write =>
      async (connection, title) => {
        for (const text of texts) await connection.query(text, text.includes('?') ? [title] : undefined)
      }

    test.each<[string, Write]>([
      ['query', inOrder(ADD)],
      ['execute', (connection, title) => connection.execute(ADD, [title])],
      ['a prepared statement', async (connection, title) => (await connection.prepare(ADD)).execute([title])],
      ['a stored function', inOrder('SELECT add_photo(?)')],
      ['a raw value', (connection, title) => connection.query('SELECT ?', [mysql.raw(`add_photo('${title}')`)])],
      ['a transaction', inOrder('BEGIN', ADD, 'COMMIT')],
      ['COMMIT AND CHAIN', inOrder('BEGIN', ADD, 'COMMIT AND CHAIN')],
      ['a second BEGIN', inOrder('BEGIN', ADD, 'BEGIN')],
      ['DDL in a transaction', inOrder('BEGIN', ADD, 'DROP TABLE IF EXISTS nothing')],
      ['a procedure that commits', inOrder('BEGIN', ADD, 'CALL commit_and_go_on()')],
      ['a function without autocommit', inOrder('SET autocommit = 0', 'SELECT add_photo(?)', 'COMMIT')],
    ])('%s', async (_, write) => {
      const db = await kit.open()
      const [session, title] = [db.session(), newTitle()]
      await kit.cluster.pause(REPLICA)
      const connection = await checkOut(db, session)
      await write(connection, title)
      connection.release()
      expect(await one(db.session(session.token()), COUNT, [title])).toBe(1)
      expect(await one(db.session(), COUNT, [title])).toBe(0)
    })

    test('in the callback or the event of that write, in its own context', async () => {
      const db = await kit.open()
      await kit.cluster.pause(REPLICA)
      const pool = db.pool.promise()
      const writers = [
        (title: string, then: () => void) => db.pool.query(ADD, [title], then),
        (title: string, then: () => void) => db.pool.execute(ADD, [title], then),
        (title: string, then: () => void) => db.pool.query(ADD, [title]).on('result', then),
        (title: string, then: () => void) => db.pool.query('SELECT add_photo(?)', [title]).on('end', then),
        (title: string, then: () => void) =>
          db.pool.getConnection((_, connection) =>
            connection.query(ADD, [title], () => {
              connection.release()
              then()
            }),
          ),
      ]
      const results = writers.map(write => {
        const [session, title] = [db.session(), newTitle()]
        return new Promise(resolve =>
          session.run(() => write(title, () => resolve(Promise.all([db.currentSession === session, one(pool, COUNT, [title])])))),
        )
      })
      expect(await Promise.all(results)).toEqual(writers.map(() => [true, 1]))
    })
  })

  test('reads of a session go to the replica, in every form; without a session, to the primary', async () => {
    const db = await kit.open({ pool: { namedPlaceholders: true } })
    const session = db.session()
    const named = `${WHERE} WHERE :one = 1`
    const rows = [{ node: 'replica' }]
    expect(db.pool).toBeInstanceOf(mysql.createPool({}).constructor)
    for (const on of [session, session.pool.promise()] as Pick<Connection, 'query' | 'execute'>[]) {
      expect((await on.query(named, { one: 1 }))[0]).toEqual(rows)
      expect((await on.execute({ sql: named, rowsAsArray: true }, { one: 1 }))[0]).toEqual([['replica']])
    }
    expect(await session.pool.query(WHERE).stream().toArray()).toEqual(rows)
    expect(await withConnection(db, connection => one(connection, WHERE))).toBe('replica')
    expect(await one(db.pool.promise(), WHERE)).toBe('primary')
    await expect(async () => await db.pool.query(WHERE)).rejects.toThrow('db.pool.promise()')
  })

  test('a stream waits for its reader, and frees its connection when it is destroyed', async () => {
    const db = await kit.open({ pool: { connectionLimit: 1 } })
    const { pool } = db.session()
    let emitted = 0
    const stream = pool.query(MANY).stream({ highWaterMark: 5 })
    stream.on('result', () => emitted++)
    await once(stream, 'readable')
    await expect.poll(() => emitted).toBeGreaterThanOrEqual(5)
    await kit.cluster.query('primary', 'SELECT 1')
    expect(emitted).toBe(5)
    stream.destroy()
    expect(await pool.query(MANY).stream().toArray()).toHaveLength(10_000)
    await expect(pool.query('SELECT * FROM nothing').stream().toArray()).rejects.toMatchObject({ code: 'ER_NO_SUCH_TABLE' })
  })

  describe('a checked-out connection', () => {
    test.each([
      ['SET @tenant = 7', 'SELECT @tenant', 7, null],
      ["SET time_zone = '+03:00'", 'SELECT @@time_zone', '+03:00', 'SYSTEM'],
      ["SELECT get_lock('a', 10)", "SELECT is_free_lock('a')", 0, 1],
      ['CREATE TEMPORARY TABLE digits (n int)', 'SELECT count(*) FROM digits', 0, 10],
      ["INSERT INTO photos (title) VALUES ('a')", 'SELECT last_insert_id() > 0', 1, 0],
    ])('keeps the effect of %s, and the next user gets none of it', async (leave, look, own, others) => {
      const db = await kit.open({ pool: { connectionLimit: 1 } })
      await withConnection(db, async connection => {
        await connection.query(leave)
        expect(await one(connection, look)).toBe(own)
        expect(await one(connection, WHERE)).toBe('primary')
      })
      await withConnection(db, async connection => {
        await connection.beginTransaction()
        expect(await one(connection, look)).toBe(others)
      })
    })

    test('describes its previous statement, wherever that ran', async () => {
      const db = await kit.open()
      await withConnection(db, async connection => {
        await connection.query('SELECT * FROM digits WHERE n < 4')
        expect(await one(connection, 'SELECT found_rows()')).toBe(4)
        await connection.beginTransaction()
        await connection.query('INSERT IGNORE INTO digits VALUES (1)')
        expect((await connection.query('SHOW WARNINGS'))[0]).toMatchObject([{ Code: 1062 }])
      })
    })

    test('takes its config along, and leaves it to nobody', async () => {
      const db = await kit.open({ pool: { connectionLimit: 1 } })
      await withConnection(db, async connection => {
        connection.config.namedPlaceholders = true
        expect(connection.format('SELECT :a', { a: "'" })).toBe("SELECT '\\''")
        expect(await one(connection, `${WHERE} WHERE :one`, { one: 1 })).toBe('replica')
      })
      await expect(db.session().query(`${WHERE} WHERE :one`, { one: 1 })).rejects.toMatchObject({ code: 'ER_PARSE_ERROR' })
    })

    test('escapes for the sql_mode that the hook `connection` sets, before it has a server', async () => {
      const db = await kit.open()
      db.pool.on('connection', connection => connection.query("SET sql_mode = 'NO_BACKSLASH_ESCAPES'"))
      const text = "it's a \\"
      expect(await withConnection(db, connection => one(connection, `SELECT ${connection.escape(text)}`))).toBe(text)
    })

    test('is set up again after each reset, and the listeners of the hook do not pile up', async () => {
      const db = await kit.open({ pool: { connectionLimit: 1 } })
      const counts: number[] = []
      db.pool.on('connection', connection => {
        counts.push(connection.on('warn', () => {}).listenerCount('warn'))
        connection.query('SET @a = 1')
      })
      const pool = db.pool.promise()
      await pool.query('SELECT @a := 2 FROM dual')
      expect(await one(pool, 'SELECT @a')).toBe(1)
      expect(counts.slice(0, 2)).toEqual([1, 1])
    })

    test('keeps the locks of its first read if the hook has turned autocommit off', async () => {
      const db = await kit.open()
      db.pool.on('connection', connection => connection.query('SET autocommit = 0'))
      await withConnection(db, async connection => {
        expect(await one(connection, WHERE)).toBe('primary')
        await connection.query('SELECT * FROM digits FOR UPDATE')
        await expect(kit.cluster.query('primary', 'SELECT * FROM digits FOR UPDATE NOWAIT')).rejects.toThrow(/lock/i)
      })
    })

    test('keeps the state that a raw value leaves', async () => {
      await withConnection(await kit.open(), async connection => {
        await connection.query('SELECT ?', [mysql.raw('@a := 5')])
        expect(await one(connection, 'SELECT @a')).toBe(5)
      })
    })

    test('sends the values as they were at the call', async () => {
      const db = await kit.open()
      await withConnection(db, async connection => {
        const values = [1]
        const first = one(connection, 'SELECT ?', values)
        values[0] = 2
        expect(await first).toBe(1)
      })
    })

    test('is cancelled by its threadId while it reads from the replica', async () => {
      const db = await kit.open()
      const sql = 'SELECT n FROM digits WHERE sleep(100) = 0'
      await withConnection(db, async connection => {
        const failed = connection.query(sql).catch(error => error)
        const running = () => kit.cluster.query(REPLICA, 'SELECT 1 FROM information_schema.processlist WHERE info = ?', [sql])
        await expect.poll(running).toHaveLength(1)
        await db.pool.promise().query('KILL QUERY ?', [connection.threadId])
        expect(await failed).toMatchObject({ code: 'ER_QUERY_INTERRUPTED' })
        await connection.ping()
      })
    })

    test('frees its place when the server ends it, and stays closed', async () => {
      const db = await kit.open({ pool: { connectionLimit: 1 } })
      const connection = await new Promise<PoolConnection>(resolve => db.pool.getConnection((_, given) => resolve(given)))
      const lost = once(connection, 'error')
      await kit.cluster.query('primary', 'KILL ?', [connection.threadId])
      await lost
      await expect(connection.promise().query('SELECT 1')).rejects.toMatchObject({ fatal: true })
      expect(await one(db.pool.promise(), WHERE)).toBe('primary')
    })

    test('is reset on request; after changeUser, the next user gets another', async () => {
      const db = await kit.open({ pool: { connectionLimit: 1 } })
      await withConnection(db, async connection => {
        await connection.query('SET @a = 1')
        await connection.reset()
        expect(await one(connection, 'SELECT @a')).toBe(null)
        await connection.changeUser({ database: 'mysql' })
        expect(await one(connection, 'SELECT database()')).toBe('mysql')
      })
      expect(await one(db.pool.promise(), 'SELECT database()')).toBe('app')
    })
  })

  describe('transactions', () => {
    test.each([
      ['replica', 'START TRANSACTION READ ONLY'],
      ['replica', 'SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ ONLY; BEGIN'],
      ['primary', 'SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; START TRANSACTION READ ONLY'],
      ['primary', 'SET TRANSACTION READ ONLY; /* tidemark: primary */ BEGIN'],
      ['primary', 'SET TRANSACTION READ ONLY; BEGIN; SELECT @@version'],
      ['primary', 'START TRANSACTION READ ONLY; SELECT 1; /* tidemark: primary */ START TRANSACTION READ ONLY'],
    ])('the %s runs %s, and refuses a write there', async (node, texts) => {
      await withConnection(await kit.open(), async connection => {
        for (const text of texts.split('; ')) await connection.query(text)
        expect(await one(connection, WHERE)).toBe(node)
        await expect(connection.query(ADD, ['refused'])).rejects.toMatchObject({ errno: expect.toBeOneOf([1290, 1792]) })
        await connection.rollback()
        expect((await connection.query<ResultSetHeader>(ADD, ['accepted']))[0].affectedRows).toBe(1)
      })
    })

    test("the primary runs a session's serializable transaction, even if it is read-only", async () => {
      const session = (await kit.open()).session()
      const nodeWith = (options: object) => session.transaction(each => one(each, WHERE), { readOnly: true, ...options })

      await expect.poll(() => nodeWith({})).toBe('replica')
      expect(await nodeWith({ isolationLevel: 'serializable' })).toBe('primary')
    })

    test('one that has read from the replica leaves no state there', async () => {
      await withConnection(await kit.open(), async connection => {
        await connection.query('START TRANSACTION READ ONLY')
        await connection.query(WHERE)
        await expect(connection.query('SET @a = 1')).rejects.toThrow(NeedsPrimaryError)
        await expect(connection.query('SELECT connection_id()')).rejects.toThrow(NeedsPrimaryError)
      })
    })

    test.each([
      { level: 'REPEATABLE READ', read: WHERE, isRefused: true },
      { level: 'READ COMMITTED', read: WHERE, isRefused: false },
      { level: 'READ COMMITTED', read: 'SELECT @a', isRefused: true },
    ])('a dry run logs what a replica would refuse: %j', async ({ level, read, isRefused }) => {
      const lines: string[] = []
      const dry = await kit.open({ useReplicas: false, logger: { warn: line => lines.push(line) } })
      const texts = [`SET TRANSACTION ISOLATION LEVEL ${level}, READ ONLY`, 'BEGIN', WHERE, read, 'SET @a = 7', 'COMMIT']
      const play = async (connection: Connection) => {
        for (const text of texts) await connection.query(text)
      }

      const liveError = await withConnection(await kit.open(), play).catch(error => error)
      expect(liveError instanceof NeedsPrimaryError).toBe(isRefused)

      await withConnection(dry, play)
      const logged = lines.filter(line => line.includes('TIDEMARK_NEEDS_PRIMARY'))
      expect(logged).toEqual(isRefused ? [expect.stringContaining('"SET @a = ?"')] : [])
    })

    test('under READ COMMITTED, one that has read moves to the primary with its savepoints', async () => {
      const db = await kit.open()
      await withConnection(db, async connection => {
        for (const text of ['SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ ONLY', 'BEGIN', 'SAVEPOINT s'])
          await connection.query(text)
        expect(await one(connection, WHERE)).toBe('replica')
        await connection.query("SELECT connection_id(), 'secret'")
        expect(await one(connection, WHERE)).toBe('primary')
        await connection.query('ROLLBACK TO s')
        await expect(connection.query('SET TRANSACTION READ WRITE')).rejects.toMatchObject({ errno: 1568 })
        await expect(connection.query(ADD, ['refused'])).rejects.toMatchObject({ errno: 1792 })
      })
      expect(db.reasons()).toContainEqual(
        expect.objectContaining({ text: 'SELECT connection_id(), ?', reason: 'primary-only', count: 1 }),
      )
    })

    test('a session sets the isolation level, commits and rolls back', async () => {
      const db = await kit.open()
      const [session, title] = [db.session(), newTitle()]
      await kit.cluster.pause(REPLICA)
      const seesOthers = await session.transaction(
        async transaction => {
          await transaction.query(COUNT, [title])
          await kit.cluster.query('primary', ADD, [title])
          await transaction.execute(ADD, [title])
          return one(transaction, COUNT, [title])
        },
        { isolationLevel: 'read committed' },
      )
      expect(seesOthers).toBe(2)
      const failing = session.transaction(transaction => transaction.query(ADD, [title]).then(() => transaction.query('wrong')))
      await expect(failing).rejects.toMatchObject({ code: 'ER_PARSE_ERROR' })
      expect(await session.transaction(transaction => one(transaction, COUNT, [title]), { readOnly: true })).toBe(2)
      expect(await db.session().transaction(transaction => one(transaction, COUNT, [title]), { readOnly: true })).toBe(0)
    })

    test('after a deadlock that the code has caught, nothing more is written', async () => {
      const db = await kit.open()
      const locks = new EventEmitter()
      const locked = [once(locks, '0'), once(locks, '1')]
      const title = newTitle()
      const lock = 'SELECT * FROM digits WHERE n = ? FOR UPDATE'
      const both = [0, 1].map(own =>
        db.session().transaction(async transaction => {
          await transaction.query(lock, [own])
          locks.emit(String(own))
          await locked[1 - own]
          await transaction.query(lock, [1 - own]).catch(() => {})
          await transaction.query(ADD, [title]).catch(() => {})
        }),
      )
      const failures = (await Promise.allSettled(both)).flatMap(each => (each.status === 'rejected' ? [each.reason] : []))
      expect(failures).toEqual([expect.any(RolledBackError)])
      expect(await one(db.pool.promise(), COUNT, [title])).toBe(1)
    })

    test('under latest, a read of its old snapshot does not wait for the replica', async () => {
      const db = await kit.open({ guarantee: 'latest' })
      const session = db.session(undefined, { ladder: [replica(), wait({ budgetMs: 20_000 }), primary()] })
      let connection!: PromiseConnection
      const begin = async () => {
        connection?.release()
        connection = await session.pool.promise().getConnection()
        await connection.query('START TRANSACTION READ ONLY')
        return one(connection, WHERE)
      }
      // The first read moves to the primary unless the replica is known to be up to date.
      await expect.poll(begin).toBe('replica')
      await kit.cluster.pause(REPLICA)
      await kit.cluster.query('primary', ADD, [newTitle()])
      expect(await one(connection, WHERE)).toBe('replica')
      connection.release()
    })
  })

  test('with one connection, statements keep their order', async () => {
    const db = await kit.open({ pool: { connectionLimit: 1 } })
    const [pool, title] = [db.session().pool.promise(), newTitle()]
    const write = pool.query('INSERT INTO photos (title) SELECT ? FROM digits WHERE n = 1 AND sleep(0.1) = 0', [title])
    const [, [rows]] = await Promise.all([write, pool.query<RowDataPacket[]>('SELECT 1 FROM photos WHERE title = ?', [title])])
    expect(rows).toHaveLength(1)
  })

  test('end() lets running statements finish, takes back checked-out connections, and refuses more', async () => {
    const db = await kit.open()
    const pool = db.pool.promise()
    const kept = await pool.getConnection()
    const acquired = once(db.pool, 'acquire')
    const running = one(pool, 'SELECT sleep(0.1)')
    await acquired
    const ended = pool.end()
    await expect(kept.query('SELECT 1')).rejects.toThrow('released')
    await ended
    expect(await running).toBe(0)
    await expect(pool.query('SELECT 1')).rejects.toThrow('Pool is closed.')
    await expect(pool.getConnection()).rejects.toThrow('Pool is closed.')
  })
})
