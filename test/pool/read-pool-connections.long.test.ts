/** The read pool's own connections to the primary, and replicas that differ from one pool's. The replica is paused. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { pipeline } from 'node:stream'
import type { PoolConnection } from 'mysql2'
import { describe, expect, onTestFinished, test } from 'vitest'
import { tidemark as onMysql } from '../../src/engines/mysql/index.ts'
import { tidemark as onPostgres, type Tidemark } from '../../src/engines/postgres/index.ts'
import { grantsFor } from '../../src/engines/postgres/server/grants/grants.ts'
import { type Connection, ORMS } from '../orm/readers/instances.ts'
import { describeEachEngine, inSession, newId, REPLICA, WHERE } from '../orm/servers.ts'
import { DRIVERS } from '../rules/table/drivers.ts'
import { portOf, withPort } from '../support/database.ts'
import { pgBouncerMissing, startPgBouncer } from '../support/pgbouncer.ts'

const READ_ONLY = /read.only/i
const DENIED = /denied/
/** Without TLS, a password would need MySQL's public key. */
const PASSWORD = { postgres: 'secret', mysql: '' }
const SCHEMA = {
  postgres: [
    'CREATE TABLE salaries (id int)',
    'CREATE FUNCTION purge_notes() RETURNS int LANGUAGE sql AS $$ DELETE FROM notes; SELECT 1 $$',
    "CREATE ROLE reader LOGIN PASSWORD 'secret'; CREATE ROLE visitor; GRANT SELECT ON notes, here TO reader, visitor",
    grantsFor(['reader']),
    "CREATE ROLE leaver LOGIN PASSWORD 'secret' IN ROLE reader",
  ],
  mysql: [
    'CREATE TABLE salaries (id int)',
    'CREATE FUNCTION purge_notes() RETURNS int DETERMINISTIC BEGIN DELETE FROM notes; RETURN 1; END',
    'CREATE USER reader, leaver',
    'GRANT REPLICATION CLIENT ON *.* TO reader, leaver',
    'GRANT SELECT ON notes TO reader, leaver',
    'GRANT SELECT ON here TO reader',
  ],
}

const insert = () => `INSERT INTO notes VALUES (${newId()})`
const sending = (sql: string) => (connection: Connection) => new Promise<void>(done => connection.query(sql, () => done()))

/** Chooses the server by the user in the startup message, as some providers' gateways do. */
async function startGateway(ports: { primary: number; reader: number }): Promise<AsyncDisposable & { port: number }> {
  const gateway = createServer(client => {
    client.on('error', () => {})
    client.once('data', startup => {
      const server = connect(startup.includes('user\0reader\0') ? ports.reader : ports.primary, '127.0.0.1')
      server.write(startup)
      pipeline(client, server, client, () => {})
    })
  })
  await once(gateway.listen(0, '127.0.0.1'), 'listening')
  return { port: (gateway.address() as AddressInfo).port, [Symbol.asyncDispose]: async () => void gateway.close() }
}

describeEachEngine(
  "the read pool's connections",
  servers => {
    const { engine, sql } = servers
    const driver = DRIVERS[engine]
    const reader = { user: 'reader', password: PASSWORD[engine] }
    const asReader = (username = 'reader') =>
      Object.assign(new URL(servers.cluster.url(REPLICA)), { username, password: reader.password }).href

    async function open(options: object = {}): Promise<{ db: Tidemark; lines: string[] }> {
      const tidemark = (engine === 'mysql' ? onMysql : onPostgres) as typeof onPostgres
      const lines: string[] = []
      const logger = { warn: (line: string) => lines.push(line) }
      const db = await tidemark({ ...(servers.options() as object), primary: servers.cluster.url('primary'), logger, ...options })
      onTestFinished(() => db.close())
      return { db, lines }
    }

    const setUp = (pool: Tidemark['pool'], text: string) =>
      pool.on((engine === 'mysql' ? 'connection' : 'connect') as 'connect', sending(text) as never)
    const read = (db: Tidemark, text: string) => driver.query(db.replica.pool, text)
    const asAuthor = <T>(db: Tidemark, work: () => Promise<T>) =>
      inSession(db, () => driver.query(db.primary.pool, insert()).then(work))

    async function onClient(db: Tidemark, texts: string[], send: 'query' | 'stream' = 'query') {
      const client = await driver.checkOut(db.replica.pool)
      try {
        for (const text of texts.slice(0, -1)) await client.query(text)
        return await client[send](texts.at(-1)!)
      } finally {
        client.release()
      }
    }

    /** Each sends a statement through the read pool. */
    const waysOf = (db: Tidemark) => [
      (text: string) => read(db, text),
      (text: string) => onClient(db, [text]),
      (text: string) => onClient(db, ['BEGIN', text]),
      (text: string) => onClient(db, [text], 'stream'),
    ]

    test.for(['a replica', 'no replica'])(
      'with %s, a function cannot write, also on a connection that was reset',
      async setup => {
        const { db } = await open(setup === 'no replica' ? { replicas: undefined } : {})

        for (const send of [...waysOf(db), ...waysOf(db)]) {
          await expect(asAuthor(db, () => send('SELECT purge_notes()'))).rejects.toThrow(READ_ONLY)
        }
        expect(await driver.query(db.primary.pool, 'SELECT id FROM notes')).not.toEqual([])
      },
    )

    test("a read that moves keeps the reader's user, and no other pool reads as that user", async () => {
      const { db, lines } = await open({ replicas: asReader() })
      await expect.poll(() => read(db, WHERE)).toEqual([{ node: 'replica' }])

      for (const send of waysOf(db)) {
        expect(await asAuthor(db, () => send(WHERE))).toEqual([{ node: 'primary' }])
        await expect(asAuthor(db, () => send('SELECT * FROM salaries'))).rejects.toThrow(DENIED)
      }
      expect(await read(db, WHERE)).toEqual([{ node: 'replica' }])
      expect(lines.join()).not.toContain('serves no reads')

      expect(await driver.query(db.eventual.pool, WHERE)).toEqual([{ node: 'primary' }])
      expect(lines.join()).toMatch(/serves no reads of db.pool while its connections have the user "reader"/)
    })

    test('a replica with another user serves no read of db.pool, even if the monitor has one user for both', async () => {
      const { user, password } = servers.login()
      for (const more of [{}, { monitor: { user, password } }]) {
        const { db } = await open({ replicas: asReader(), ...more })
        for (let n = 0; n < 3; n++) expect(await inSession(db, () => driver.query(db.pool, WHERE))).toEqual([{ node: 'primary' }])
      }
    })

    test("a read that moves keeps the setup of the read pool's listener, which no other pool gets", async () => {
      const { db } = await open()
      setUp(db.replica.pool, sql.setZone)
      const [ofWriter] = await driver.query(db.primary.pool, sql.noon)

      await expect.poll(() => read(db, sql.noon)).toEqual([{ node: 'replica', noon: '20' }])
      expect(await asAuthor(db, () => read(db, sql.noon))).toEqual([{ node: 'primary', noon: '20' }])
      expect(await read(db, sql.noon)).toEqual([{ node: 'replica', noon: '20' }])
      expect(await driver.query(db.eventual.pool, sql.noon)).toEqual([ofWriter])
    })

    test("a suffix that chooses the server is no part of the reader's user on the primary", async () => {
      const { db } = await open({ replicas: asReader('reader|replica') })
      expect(await read(db, 'SELECT current_user AS who')).toEqual([{ who: expect.stringMatching(/^reader(@|$)/) }])
    })

    test('the start logs that the primary refuses the login of the reader', async () => {
      const { lines } = await open({ replicas: asReader('nobody') })
      expect(lines.join()).toMatch(/the read pool cannot connect to the primary/)
    })

    describe.each(Object.entries(ORMS))('with a reader of %s', (_, create) => {
      async function attached(ofReader: object) {
        const writer = await create({ engine, login: servers.login() })
        const second = await create({ engine, login: servers.login(REPLICA), ...ofReader })
        onTestFinished(async () => void (await Promise.all([writer.close(), second.close()])))

        const db = await writer.attach(servers.options({ replicas: undefined, readers: [second.orm] }))
        const moved = (text: string) => inSession(db, () => writer.save(newId()).then(() => second.query(text)))
        return { writer, second, moved }
      }

      test.for([REPLICA, 'primary'])('at the address of %s, it keeps its user and its hooks, and cannot write', async node => {
        const login = { ...servers.login(node), ...reader }
        const { writer, second, moved } = await attached({ login, onConnection: sending(sql.setZone) })

        expect(await moved(sql.noon)).toEqual([{ node: 'primary', noon: '20' }])
        await expect(moved('SELECT * FROM salaries')).rejects.toThrow(DENIED)
        await expect.poll(() => second.query(sql.noon)).toEqual([{ node: node === REPLICA ? 'replica' : node, noon: '20' }])
        expect(await writer.query(sql.noon)).not.toMatchObject([{ noon: '20' }])
      })

      test('attach() rejects if the primary refuses its login', async () => {
        // The paused replica still accepts it.
        await servers.cluster.query('primary', `ALTER USER leaver ${engine === 'mysql' ? "IDENTIFIED BY 'other'" : 'NOLOGIN'}`)
        const login = { ...servers.login(REPLICA), ...reader, user: 'leaver' }

        await expect(attached({ login })).rejects.toThrow('the read pool cannot connect')
      })
    })

    if (engine === 'mysql') {
      test('a temporary table may be filled from a query, but opens no way to write', async () => {
        const { db } = await open()
        const copy = 'CREATE TEMPORARY TABLE copied SELECT node FROM here'

        expect(await onClient(db, [copy, 'SELECT node FROM copied'])).toEqual([{ node: 'primary' }])
        await expect(onClient(db, [copy, 'DELETE FROM notes'])).rejects.toThrow(READ_ONLY)
        await expect(onClient(db, ['CREATE TEMPORARY TABLE purged SELECT purge_notes() AS n'])).rejects.toThrow(READ_ONLY)
      })

      const COPY = 'CREATE TEMPORARY TABLE `copied` SELECT node FROM here'

      test.for(['BEGIN', 'SET autocommit = 0'])(
        'after %s, a transaction may use temporary tables, and no others',
        async begin => {
          const { db } = await open()
          const filled = [begin, 'DROP TEMPORARY TABLE IF EXISTS copied', COPY, 'SELECT * FROM copied']
          const changed = [...filled, "UPDATE copied SET node = 'a'", "INSERT INTO copied (node) VALUES ('b')"]
          const shadow = ['CREATE TEMPORARY TABLE notes (id int)', 'DELETE FROM notes', 'DROP TEMPORARY TABLE notes']

          expect(await onClient(db, [...changed, 'SELECT node FROM copied'])).toEqual([{ node: 'a' }, { node: 'b' }])
          expect(await onClient(db, [...changed, 'ROLLBACK', 'SELECT node FROM copied'])).toEqual([])
          await onClient(db, [...changed, ...shadow, 'DROP TEMPORARY TABLE copied', 'COMMIT'])

          const writes = ['DELETE FROM notes', 'SELECT purge_notes()', 'INSERT INTO copied SELECT purge_notes()']
          for (const write of [...writes, 'UPDATE copied, notes SET id = 0', 'SELECT * FROM notes FOR UPDATE']) {
            await expect(onClient(db, [...filled, ...shadow, write])).rejects.toThrow(READ_ONLY)
            await expect(onClient(db, [...filled, 'COMMIT', 'BEGIN', write])).rejects.toThrow(READ_ONLY)
          }
        },
      )

      const OPENINGS = [[COPY], ['BEGIN', COPY], [COPY, 'BEGIN'], ['SET autocommit = 0', COPY]].map(opening => ({ opening }))

      test.for(OPENINGS)('after $opening, a temporary table may be altered, emptied and dropped', async ({ opening }) => {
        const { db } = await open()
        const refilled = ['TRUNCATE copied', "INSERT copied (node) VALUES ('a')", "REPLACE LOW_PRIORITY copied SET node = 'b'"]
        const indexed = ['ALTER TABLE copied ADD n int DEFAULT 1', 'CREATE INDEX by_n ON copied (n)', 'DROP INDEX by_n ON copied']
        const renamed = ['ALTER TABLE copied RENAME TO `Kept`', 'ALTER TABLE Kept CHANGE node name text']

        expect(await onClient(db, [...opening, ...refilled, ...indexed, ...renamed, 'SELECT * FROM Kept'])).toEqual([
          { name: 'a', n: 1 },
          { name: 'b', n: 1 },
        ])
        await expect(onClient(db, [...opening, 'DROP TABLE copied', 'SELECT * FROM copied'])).rejects.toThrow("doesn't exist")
      })

      test.for(OPENINGS)('after $opening, no statement changes a real table of a similar name', async ({ opening }) => {
        const { db } = await open()
        const shadow = 'CREATE TEMPORARY TABLE notes (id int)'
        const preludes = [
          ['TRUNCATE copied'],
          ['CREATE TEMPORARY TABLE Notes (id int)'],
          [shadow, 'ALTER TABLE notes RENAME other'],
          [shadow, 'DROP TABLE notes'],
          [shadow, 'DROP TEMPORARY TABLE notes'],
        ]
        const definitions = ['TRUNCATE notes', 'ALTER TABLE notes ADD n int', 'CREATE INDEX copied ON notes (id)']
        const writes = [...definitions, 'DROP TABLE copied, notes', 'INSERT notes VALUES (0)', 'DELETE FROM notes']

        for (const prelude of preludes) {
          // A transaction that follows its first table is read-only, so it cannot create another.
          const start = opening.at(-1) === 'BEGIN' ? [COPY, ...prelude, 'BEGIN'] : [...opening, ...prelude]
          const client = await driver.checkOut(db.replica.pool)
          try {
            for (const text of start) await client.query(text)
            for (const write of writes) await expect(client.query(write), `${prelude}: ${write}`).rejects.toThrow(READ_ONLY)
          } finally {
            client.release()
          }
        }
      })

      test('a name stops counting as temporary in another database, and a placeholder never does', async () => {
        const { db } = await open()
        const elsewhere = ['USE mysql', 'CREATE TEMPORARY TABLE notes (id int)', '/*! USE app */']
        await expect(onClient(db, [...elsewhere, 'TRUNCATE notes'])).rejects.toThrow(READ_ONLY)

        const client = await driver.checkOut(db.replica.pool)
        onTestFinished(() => client.release())
        const connection = (client.raw as PoolConnection).promise()
        await connection.query('BEGIN')
        await connection.query('CREATE TEMPORARY TABLE ?? (id int)', ['copied'])
        for (const write of ['TRUNCATE ??', 'INSERT INTO ?? VALUES (0)']) {
          await expect(connection.query(write, ['notes'])).rejects.toThrow(READ_ONLY)
        }
      })

      test('a definition that fails leaves no way to write', async () => {
        const { db } = await open()
        const client = await driver.checkOut(db.replica.pool)
        onTestFinished(() => client.release())

        await client.query(COPY)
        for (const wrong of ['ALTER TABLE copied NONSENSE', 'ALTER TABLE copied DROP missing']) {
          await expect(client.query(wrong)).rejects.toThrow(/syntax|missing/)
          await expect(client.query('SELECT purge_notes()')).rejects.toThrow(READ_ONLY)
        }
      })

      test('a temporary table costs a transaction neither its isolation level nor its snapshot', async () => {
        const { db } = await open()
        const count = 'SELECT COUNT(*) AS n FROM notes'
        const client = await driver.checkOut(db.replica.pool)
        onTestFinished(() => client.release())

        for (const text of ['SET TRANSACTION ISOLATION LEVEL READ COMMITTED', 'BEGIN', COPY]) await client.query(text)
        const before = await client.query(count)
        await driver.query(db.primary.pool, insert())
        expect(await client.query(count)).not.toEqual(before)

        await expect(onClient(db, ['BEGIN', count, COPY])).rejects.toThrow('Create the first table before any read')
        await expect(onClient(db, ['START TRANSACTION READ ONLY', COPY])).rejects.toThrow(READ_ONLY)
      })
    } else {
      test.skipIf(pgBouncerMissing).for(['transaction', 'session'])(
        "behind a pooler in %s mode, a read that moves keeps its role and cannot write, and the writer's sessions get neither",
        async mode => {
          const pooler = await startPgBouncer(servers.cluster.url('primary'), { settings: { pool_mode: mode } })
          onTestFinished(() => pooler.close())
          const { db } = await open({ primary: pooler.url })
          for (const text of ['BEGIN', 'SET ROLE visitor', "SET app.tenant = 'a'", 'COMMIT']) setUp(db.replica.pool, text)
          const state = "SELECT current_user::text AS who, current_setting('app.tenant', true) AS tenant, node FROM here"

          for (const send of waysOf(db)) {
            expect(await asAuthor(db, () => send(state))).toEqual([{ who: 'visitor', tenant: 'a', node: 'primary' }])
            await expect(asAuthor(db, () => send('SELECT purge_notes()'))).rejects.toThrow(READ_ONLY)
            expect(await driver.query(db.primary.pool, state)).not.toMatchObject([{ who: 'visitor' }])
          }
        },
      )

      describe.skipIf(pgBouncerMissing)('behind a pooler', () => {
        const WHO = 'SELECT current_user::text AS who'

        async function openPooled(hook: string, mode = 'transaction'): Promise<Tidemark> {
          const pooler = await startPgBouncer(servers.cluster.url('primary'), { settings: { pool_mode: mode } })
          onTestFinished(() => pooler.close())
          const { db } = await open({ primary: pooler.url, replicas: undefined })
          setUp(db.replica.pool, hook)
          return db
        }

        /** Resolves to the result of the last text. */
        async function inTurn(db: Tidemark, ...texts: string[]): Promise<unknown> {
          const client = await db.replica.pool.connect()
          try {
            for (const text of texts.slice(0, -1)) await client.query(text)
            return await client.query(texts.at(-1)!)
          } finally {
            await client.query('ROLLBACK').finally(() => client.release())
          }
        }

        test('a text that leaves a transaction open has the role and read-only mode from its first statement', async () => {
          const db = await openPooled('SET ROLE visitor')
          const asVisitor = { rows: [{ who: 'visitor' }] }

          expect(await inTurn(db, `BEGIN ISOLATION LEVEL REPEATABLE READ; ${WHO}`)).toMatchObject([
            { command: 'BEGIN' },
            asVisitor,
          ])
          expect(await inTurn(db, `${WHO}; BEGIN`)).toMatchObject([asVisitor, { command: 'BEGIN' }])
          expect(await inTurn(db, 'BEGIN; SELECT 1', WHO)).toMatchObject(asVisitor)
          expect(await inTurn(db, 'BEGIN; SET LOCAL ROLE reader', WHO)).toMatchObject({ rows: [{ who: 'reader' }] })
          await expect(inTurn(db, 'BEGIN; SELECT purge_notes()')).rejects.toThrow(READ_ONLY)
          await expect(inTurn(db, 'BEGIN; SELECT missing')).rejects.toMatchObject({ position: '15' })
        })

        test('a chained transaction keeps the role, and a text that goes on after its COMMIT is refused', async () => {
          const db = await openPooled('SET ROLE visitor')
          const purge = 'COMMIT; SELECT purge_notes()'
          await driver.query(db.primary.pool, insert())

          expect(await inTurn(db, 'BEGIN', 'COMMIT AND CHAIN', WHO)).toMatchObject({ rows: [{ who: 'visitor' }] })
          await expect(inTurn(db, 'BEGIN', purge)).rejects.toThrow('as a query of its own')
          await expect(read(db, `BEGIN; ${purge}`)).rejects.toThrow('as a query of its own')
          expect(await driver.query(db.primary.pool, 'SELECT id FROM notes')).not.toEqual([])
        })

        test("a hook's session user and isolation level apply, unless a transaction chooses another level", async () => {
          const level = 'SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL REPEATABLE READ'
          const db = await openPooled(`SET SESSION AUTHORIZATION leaver; SET ROLE reader; ${level}`)
          const state = `${WHO}, session_user::text AS login, current_setting('transaction_isolation') AS level`
          const ofHook = { who: 'reader', login: 'leaver', level: 'repeatable read' }
          const chosen = 'BEGIN ISOLATION LEVEL READ COMMITTED'

          for (const send of waysOf(db)) expect(await send(state)).toEqual([ofHook])
          for (const texts of [[chosen], [chosen, 'COMMIT AND CHAIN'], [`${chosen}; SELECT 1`]]) {
            expect(await inTurn(db, ...texts, state)).toMatchObject({ rows: [{ ...ofHook, level: 'read committed' }] })
          }
          expect(await driver.query(db.primary.pool, state)).toMatchObject([
            { login: servers.login().user, level: 'read committed' },
          ])
        })

        test('DISCARD ALL runs, and the pool keeps its role and cannot write', async () => {
          const db = await openPooled('SET ROLE visitor')

          await read(db, 'DISCARD ALL')
          expect(await onClient(db, ['DISCARD ALL', WHO])).toEqual([{ who: 'visitor' }])
          await expect(onClient(db, ['DISCARD ALL', 'SELECT purge_notes()'])).rejects.toThrow(READ_ONLY)
          await expect(inTurn(db, 'BEGIN', 'DISCARD ALL')).rejects.toThrow('cannot run inside a transaction block')
        })

        test('in session mode, a hook may create a temporary table', async () => {
          const db = await openPooled('CREATE TEMPORARY TABLE own AS SELECT 1 AS n', 'session')
          for (const send of waysOf(db)) {
            expect(await send('SELECT n FROM own')).toEqual([{ n: 1 }])
            await expect(send('SELECT purge_notes()')).rejects.toThrow(READ_ONLY)
          }
        })

        test('a hook is refused if it may end a transaction in a text that cannot be parsed', async () => {
          const tooDeep = `SELECT ${'1 + '.repeat(3_000)}1`
          const db = await openPooled(`SET ROLE visitor; COMMIT; ${tooDeep}`)

          await expect(read(db, WHO)).rejects.toThrow('Give the reader a database user of its own')
          expect(await driver.query(db.primary.pool, WHO)).toEqual([{ who: servers.login().user }])
        })
      })

      test("a login that leads to a replica at the primary's address is refused", async () => {
        const { cluster } = servers
        const ports = { primary: portOf(cluster.url('primary')), reader: portOf(cluster.url(REPLICA)) }
        await using gateway = await startGateway(ports)
        const { db, lines } = await open({ primary: withPort(cluster.url('primary'), gateway.port), replicas: asReader() })

        await expect(asAuthor(db, () => read(db, WHERE))).rejects.toThrow("leads to a replica even at the primary's address")
        expect(lines.join()).toContain('Choose the server by the address')
      })
    }

    // This ends the cluster's primary, so it comes last.
    test("a promoted replica takes writes as the writer's user, and the read pool keeps its own", async () => {
      const { cluster } = servers
      await cluster.resume(REPLICA)
      await cluster.caughtUp()
      const { db } = await open({ replicas: asReader() })
      await read(db, WHERE)

      await cluster.kill('primary')
      await cluster.promote(REPLICA)

      await expect.poll(() => asAuthor(db, () => read(db, WHERE)).catch(String)).toEqual([{ node: 'primary' }])
      await expect(read(db, 'SELECT * FROM salaries')).rejects.toThrow(DENIED)
    })
  },
  engine => SCHEMA[engine],
)
