/** The code around an application's two pools keeps working. `test/rules/two-pools` has their routing. */

import pg from 'pg'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { tidemark as onMysql } from '../../src/engines/mysql/index.ts'
import { tidemark as onPostgres, type Tidemark } from '../../src/engines/postgres/index.ts'
import { startCluster } from '../../src/testing/index.ts'
import { describeEachEngine, newId, REPLICA, WHERE } from '../orm/servers.ts'
import { type Client, DRIVERS } from '../rules/table/drivers.ts'
import { openDatabase, portOf, until } from '../support/database.ts'
import { freezableClock } from '../support/freezable-clock.ts'
import { partsOf } from '../support/inside.ts'
import { lock, untilBlocked } from '../support/locks.ts'
import { onReplica } from '../support/replicas.ts'

const REFUSAL = 'Send it through db.primary.pool'
const insert = () => `INSERT INTO notes VALUES (${newId()})`

const FUNCTION = {
  postgres: 'CREATE FUNCTION report() RETURNS text LANGUAGE plpgsql AS $$ BEGIN RETURN (SELECT node FROM here); END $$',
  mysql: 'CREATE FUNCTION report() RETURNS text READS SQL DATA RETURN (SELECT node FROM here)',
}
const WRITES = {
  postgres: [
    'WITH gone AS (DELETE FROM notes RETURNING id) SELECT * FROM gone',
    'SELECT 1; DELETE FROM notes',
    'SELECT * FROM notes FOR UPDATE',
    'SELECT * INTO copied FROM notes',
    'EXPLAIN ANALYZE DELETE FROM notes',
    'CREATE TEMPORARY TABLE scratch (id int)',
    'BEGIN; LOCK TABLE notes; COMMIT',
    'NOTIFY changes',
  ],
  mysql: ['REPLACE INTO notes VALUES (0)', 'WITH one AS (SELECT 1) DELETE FROM notes'],
}
const HARMLESS = {
  postgres: [
    'EXPLAIN DELETE FROM notes',
    'BEGIN; LOCK TABLE notes IN ACCESS SHARE MODE; SELECT * FROM notes; COMMIT',
    'DO $$ BEGIN PERFORM 1; END $$',
  ],
  mysql: ['DO 1', 'SELECT * FROM notes LOCK IN SHARE MODE'],
}

describeEachEngine(
  'two pools',
  servers => {
    const { engine } = servers
    const driver = DRIVERS[engine]
    const sized = (max: number) => ({ pool: engine === 'mysql' ? { connectionLimit: max } : { max } })

    async function open(options: object = {}): Promise<Tidemark> {
      const tidemark = (engine === 'mysql' ? onMysql : onPostgres) as typeof onPostgres
      const { waitForCatalog: _, ...usual } = servers.options()
      const db = await tidemark({ ...(usual as object), primary: servers.cluster.url('primary'), ...options })
      onTestFinished(() => db.close())
      return db
    }

    async function withClient<T>(pool: unknown, work: (client: Client) => Promise<T>): Promise<T> {
      const client = await driver.checkOut(pool)
      return work(client).finally(client.release)
    }

    function inTransaction<T>(pool: unknown, begin: string[], work: (client: Client) => Promise<T>): Promise<T> {
      return withClient(pool, async client => {
        for (const text of begin) await client.query(text)
        return work(client).finally(() => client.query('COMMIT'))
      })
    }

    const end = (pool: unknown) => new Promise(resolve => (pool as pg.Pool).end(() => resolve(undefined)))
    const untilOnReplica = (db: Tidemark) =>
      expect.poll(() => driver.query(db.replica.pool, WHERE)).toEqual([{ node: 'replica' }])

    test("each pool's listeners hear its own servers", async () => {
      const db = await open()
      const heard = { primary: new Set(), replica: new Set() }
      for (const side of ['primary', 'replica'] as const) {
        db[side].pool.on((engine === 'mysql' ? 'connection' : 'connect') as 'connect', (client: never) => {
          const { port } = engine === 'mysql' ? Reflect.get(client, 'config') : client
          heard[side].add(port)
        })
      }

      await untilOnReplica(db)
      await driver.query(db.primary.pool, WHERE)

      const portsOf = (node: string) => new Set([portOf(servers.cluster.url(node))])
      expect(heard).toEqual({ primary: portsOf('primary'), replica: portsOf(REPLICA) })
    })

    test.for([1, 2])('with pools of %i, reads beside their own transactions cannot exhaust them', async max => {
      const db = await open(sized(max))
      const readBeside = () =>
        Promise.all([driver.query(db.replica.pool, WHERE), inTransaction(db.replica.pool, ['BEGIN'], read)])
      const read = (client: Client) => client.query(WHERE)
      const order = () =>
        driver.query(db.primary.pool, insert()).then(() => inTransaction(db.primary.pool, ['BEGIN'], readBeside))

      const answers = await Promise.all(Array.from({ length: 6 }, () => db.session().run(order)))

      expect(answers.flat(2)).toEqual(Array(12).fill({ node: 'primary' }))
    })

    test.for([
      ['replica', 'primary'],
      ['primary', 'replica'],
    ] as const)('after the end of the %s pool the %s pool works, and its end closes the database', async ([first, second]) => {
      const db = await open()

      await end(db[first].pool)
      await expect(driver.query(db[first].pool, WHERE)).rejects.toThrow(/after calling end|Pool is closed/)
      expect(await driver.query(db[second].pool, WHERE)).toHaveLength(1)

      await end(db[second].pool)
      expect(partsOf(db).isClosed).toBe(true)
    })

    test('the first end() waits for a running statement', async () => {
      const db = await open()
      const unlock = await lock(servers, 'notes')
      onTestFinished(async () => void (await unlock()))
      const text = insert()
      const writing = driver.query(db.primary.pool, text)
      await untilBlocked(servers, [text])

      const onEnd = vi.fn()
      const ended = end(db.primary.pool).then(onEnd)
      await driver.query(db.replica.pool, 'SELECT 1')
      expect(onEnd).not.toHaveBeenCalled()

      await Promise.all([unlock(), writing, ended])
    })

    test("the first end() waits for a checked-out client only where the driver's does", async () => {
      const db = await open()
      const [client, other] = [await driver.checkOut(db.primary.pool), await driver.checkOut(db.replica.pool)]
      onTestFinished(other.release)
      await client.query('BEGIN')

      const onEnd = vi.fn()
      const ended = end(db.primary.pool).then(onEnd)
      if (engine === 'postgres') {
        await driver.query(db.replica.pool, WHERE)
        await client.query(insert())
        await client.query('COMMIT')
        expect(onEnd).not.toHaveBeenCalled()
        client.release()
      }

      await ended
    })

    test('a client that is never released holds the first end() only until the database has closed', async () => {
      const clock = freezableClock()
      const db = await open({ clock })
      await db.session().run(() => driver.checkOut(db.replica.pool))

      const ended = Promise.all([end(db.replica.pool), end(db.primary.pool)])
      clock.freeze(5_000)

      await expect(ended).resolves.toHaveLength(2)
    })

    test('both work without a replica, and the replica pool still refuses a write', async () => {
      const db = await open({ replicas: undefined, ...sized(1) })

      const [, rows] = await Promise.all([driver.query(db.primary.pool, insert()), driver.query(db.replica.pool, WHERE)])

      expect(rows).toEqual([{ node: 'primary' }])
      await expect(driver.query(db.replica.pool, insert())).rejects.toThrow(REFUSAL)
    })

    test("a statement's first run does not load the primary", async () => {
      const db = await open()
      await untilOnReplica(db)

      const burst = Array.from({ length: 10 }, () =>
        driver.query(db.replica.pool, `${WHERE} WHERE NOT EXISTS (SELECT * FROM unseen)`),
      )
      expect((await Promise.all(burst)).flat()).toEqual(Array(10).fill({ node: 'replica' }))
    })

    test('in a read-only transaction that cannot move, the replica tries a function, but no read with the hint primary', async () => {
      const db = await open()
      await untilOnReplica(db)
      const begin = engine === 'mysql' ? 'START TRANSACTION READ ONLY' : 'BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY'
      const afterRead = (pool: unknown, text: string) => inTransaction(pool, [begin, WHERE], client => client.query(text))
      const needsPrimary = { code: 'TIDEMARK_NEEDS_PRIMARY' }

      expect(await afterRead(db.replica.pool, 'SELECT report() AS node')).toEqual([{ node: 'replica' }])

      const processId = engine === 'mysql' ? 'SELECT connection_id()' : 'SELECT pg_backend_pid()'
      await expect(afterRead(db.replica.pool, processId)).rejects.toMatchObject(needsPrimary)
      await expect(afterRead(db.replica.pool, `/* tidemark: primary */ ${WHERE}`)).rejects.toMatchObject(needsPrimary)
      await expect(afterRead(db.eventual.pool, 'SELECT report()')).rejects.toMatchObject(needsPrimary)
    })

    describe('the replica pool gains no rights', () => {
      test('it refuses the texts that a replica refuses, and runs the others', async () => {
        const db = await open()
        const longInsert = `INSERT INTO notes VALUES ${Array.from({ length: 40_000 }, (_, at) => `(-${at + 1})`)}`

        for (const text of [...WRITES[engine], 'TRUNCATE notes', 'DROP TABLE notes', longInsert]) {
          await expect.soft(driver.query(db.replica.pool, text), text.slice(0, 80)).rejects.toThrow(REFUSAL)
        }
        for (const text of HARMLESS[engine]) await driver.query(db.replica.pool, text)
      })

      if (engine === 'mysql') {
        test('a client may fill its own temporary table, as on a replica', async () => {
          const db = await open()

          const rows = await withClient(db.replica.pool, async client => {
            await client.query('CREATE TEMPORARY TABLE scratch (id int)')
            await client.query('INSERT INTO scratch VALUES (1)')
            return client.query('SELECT id FROM scratch')
          })

          expect(rows).toEqual([{ id: 1 }])
          await expect(withClient(db.replica.pool, client => client.query(insert()))).rejects.toThrow(REFUSAL)
        })
      } else {
        test("it is refused if a server is given as the application's pool", async () => {
          const own = new pg.Pool({ connectionString: servers.cluster.url(REPLICA) })
          onTestFinished(() => own.end())
          const db = await open({ replicas: [own] })

          await expect(db.replica.pool.query(WHERE)).rejects.toThrow('is given as a pool')
        })
      }
    })
  },
  engine => [FUNCTION[engine], 'CREATE TABLE unseen (id int)'],
)

test("after a promotion, no write gets a connection that the replica pool's listener has made read-only", async () => {
  await using cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'CREATE TABLE notes (id int)')
  await cluster.caughtUp()
  await using db = await openDatabase(cluster)
  db.replica.pool.on('connect', client => void client.query('SET default_transaction_read_only = on'))
  await onReplica(() => db.replica.pool.query('SELECT * FROM notes'))

  await cluster.kill('primary')
  await cluster.promote(REPLICA)
  await until(
    () => db.status().some(({ node, role, usable }) => node === REPLICA && role === 'primary' && usable),
    'the failover is noticed',
  )

  expect((await db.primary.pool.query(insert())).rowCount).toBe(1)
  expect([db.primary.pool.totalCount > 0, db.replica.pool.totalCount]).toEqual([true, 0])
})
