import type { Knex } from 'knex'
import pg from 'pg'
import type { Sequelize } from 'sequelize'
import type { DataSource } from 'typeorm'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import type { PostgresSession } from '../../src/engines/postgres/index.ts'
import { until } from '../support/database.ts'
import { lock, untilBlocked } from '../support/locks.ts'
import { expectDone, outcomeOf, stopPrimary, untilWaiting, WAITS_FOR_FAILOVER } from './outage.ts'
import { DRIVERS } from './table/drivers.ts'
import { type Caller, type Cell, describeRule, type Exception, newId, Table } from './table/index.ts'

const POST = { method: 'POST' }
/** `orders` has no key, so a write that runs twice shows. */
const schema = () => ['CREATE TABLE orders (id int)', 'CREATE TABLE logins (id int)']
const order = (id: number) => `INSERT INTO orders VALUES (${id})`
const lookUp = (id: number) => `/* tidemark: primary */ SELECT id FROM logins WHERE id IN (${id})`

const PROXY_NEVER_RESENDS = 'the proxy relays what it has sent to the primary, and ends the client with that connection'

const readInFlightFails: Exception = ({ path }) => {
  if (path === 'transaction') return 'its transaction is in flight'
  if (path === 'cursor') return 'a cursor on the primary may have delivered rows'
  return path === 'proxy' && PROXY_NEVER_RESENDS
}

const withoutBeginRetry: Exception = ({ path }) => {
  if (path === 'pool.query' || path === 'cursor') return 'it has no transactions'
  if (path === 'client') return "its BEGIN is that of the path 'transaction'"
  return path === 'proxy' && PROXY_NEVER_RESENDS
}

function writeInTransaction({ path }: Cell, { raw, write }: Caller, sql: string): Promise<unknown> {
  if (path === 'session.query') return (raw as PostgresSession).transaction(each => each.query(sql))
  if (path === 'Knex') return (raw as Knex).transaction(each => each.raw(sql))
  if (path === 'Sequelize') return (raw as Sequelize).transaction(transaction => (raw as Sequelize).query(sql, { transaction }))
  if (path === 'TypeORM') return (raw as DataSource).transaction(each => each.query(sql))
  return write(sql)
}

describeRule('with failoverWaitMs, only a write or transaction in flight fails', { schema, links: true }, servers => {
  let table: Table
  const timesWritten = async (id: number) =>
    (await servers.cluster.query('primary', `SELECT id FROM orders WHERE id = ${id}`)).length

  /** Each cell has up to two statements in flight. */
  function open(more?: object, except?: Exception): Promise<Table> {
    const isMysql = servers.engine === 'mysql'
    const pool = isMysql ? { connectionLimit: 30 } : { max: 30, idleTimeoutMillis: 120_000 }
    const common = { ...WAITS_FOR_FAILOVER, ...(!isMysql && { waitForCatalog: true }), ...more }
    return Table.open(servers, { except, options: kind => (kind === 'proxy' ? common : { ...common, pool }) })
  }

  /** Leaves idle connections in the pools, and lets Tidemark learn that the lookup only reads. */
  const warmUp = (cell: Cell) => Promise.all([cell.write(order(0)), cell.read(lookUp(0), POST)])

  beforeAll(async () => {
    table = await open()
  }, 120_000)
  afterEach(async () => {
    if (!servers.cluster.isRunning('primary')) await servers.cluster.start('primary')
  })
  afterAll(() => table?.[Symbol.asyncDispose]())

  test('statements that are sent while the primary is down wait, and run once', () =>
    table.each(async (cell, together) => {
      const id = newId()
      await warmUp(cell)

      // This request, with its client if the path has one, begins before the outage.
      const outcomes = await cell.request(async caller => {
        await together(() => stopPrimary(servers, table))
        const sent = [caller.write(order(id)), cell.read(lookUp(id), POST)].map(outcomeOf)

        await together(() => untilWaiting(table, 2 * table.cells.length).then(() => servers.cluster.start('primary')))
        return Promise.all(sent)
      }, POST)

      outcomes.forEach(expectDone)
      expect(await timesWritten(id)).toBe(1)
    }))

  test('a read in flight is retried, and a write in flight is not', async () => {
    const statements: string[] = []
    // On MySQL, a list of views that has failed in an earlier outage is not read again for a second. Until then, a client's read
    // may reach the application's code, and is not retried.
    await using withoutOutage = await open()

    await withoutOutage.each(async (cell, together) => {
      const id = newId()
      const write = `INSERT INTO orders SELECT ${id} + count(*) FROM logins`
      statements.push(write, lookUp(id))
      await warmUp(cell)
      const unlock = await together(() => lock(servers, 'logins'))

      const sent = [cell.write(write), cell.read(lookUp(id), POST)].map(outcomeOf)
      await together(async () => {
        await untilBlocked(servers, statements).finally(() => servers.cluster.kill('primary'))
        await Promise.all([unlock(), servers.cluster.start('primary')])
      })
      const [written, read] = await Promise.all(sent)

      expect(written).toMatch(/^failed/)
      expect(await timesWritten(id)).toBe(0)
      if (!readInFlightFails(cell)) expectDone(read)
    })
  })

  test('a BEGIN in flight is retried', () =>
    table.each(async (cell, together) => {
      const id = newId()
      await warmUp(cell)

      const outcome = await cell.request(async caller => {
        await together(() => servers.cluster.halfOpen('primary'))
        const sent = outcomeOf(writeInTransaction(cell, caller, order(id)))

        await together(async () => {
          // The BEGINs go out during these round trips.
          for (let i = 0; i < 20; i++) await servers.cluster.query('replica-1', 'SELECT 1')
          await servers.cluster.kill('primary')
          await servers.cluster.cut('primary')
          await servers.cluster.start('primary').finally(() => servers.cluster.heal('primary'))
        })
        return sent
      }, POST)

      expectDone(outcome)
      expect(await timesWritten(id)).toBe(1)
    }, withoutBeginRetry))

  test('a read that an operator has ended is not retried', async () => {
    const reads: string[] = []
    const end = (id: unknown) => (servers.engine === 'mysql' ? `KILL ${id}` : `SELECT pg_terminate_backend(${id}, 10000)`)

    await table.each(async (cell, together) => {
      const read = lookUp(newId())
      reads.push(read)
      await warmUp(cell)
      const unlock = await together(() => lock(servers, 'logins'))

      const sent = outcomeOf(cell.read(read, POST))
      await together(async () => {
        for (const id of await untilBlocked(servers, reads)) await servers.cluster.query('primary', end(id))
        await unlock()
      })

      expect(await sent).toMatch(/^failed/)
    })
  })

  if (servers.kind !== 'PgBouncer') {
    test('a client that has state is never moved to another connection', async () => {
      const isMysql = servers.engine === 'mysql'
      const client = await DRIVERS[servers.engine].checkOut(
        table.cells.find(({ path }) => path === 'client')!.application.db.pool,
      )
      const errors: unknown[] = []
      ;(client.raw as pg.Client).on('error', error => errors.push(error))
      const [row] = await client.query(isMysql ? 'SELECT connection_id() AS id, @a := 1' : 'SELECT pg_backend_pid() AS id')

      await servers.cluster.query('primary', isMysql ? `KILL ${row!.id}` : `SELECT pg_terminate_backend(${row!.id})`)
      await until(() => errors.length > 0, 'the client has emitted the error')

      await expect(client.query('SELECT 1').finally(client.release)).rejects.toThrow()
    })
  }

  /** Makes writes bounce off before any poll is due. Resolves to a function that ends this. */
  async function refuseWrites(): Promise<() => Promise<unknown>> {
    const { cluster } = servers
    if (servers.engine === 'mysql') {
      await cluster.query('primary', 'SET GLOBAL super_read_only = ON')
      return () => cluster.query('primary', 'SET GLOBAL read_only = OFF')
    }

    // PgBouncer holds the first client that finds its server down, and turns the others away.
    const probe = new pg.Pool({ connectionString: servers.url('primary'), query_timeout: 500 }).on('error', () => {})
    const loggedIn = await probe.connect()
    loggedIn.release()
    await cluster.stop('primary')
    const isTurnedAway = async () => (await outcomeOf(probe.query('SELECT'))).includes('server login has been failing')
    await until(isTurnedAway, 'PgBouncer turns clients away').finally(() => probe.end())
    return () => cluster.start('primary')
  }

  const refusedWriteFails: Exception = ({ path }) => {
    if (path === 'cursor') return 'a cursor or a stream is sent only once'
    return path === 'transaction' && servers.engine === 'mysql' && 'a read-only server accepts its BEGIN'
  }

  if (servers.kind !== 'PostgreSQL') {
    test('a write that is refused before Tidemark has noticed the outage waits, and runs once', async () => {
      await using unaware = await open({ pollIntervalMs: 5_000 })

      await unaware.each(async (cell, together) => {
        const id = newId()
        await warmUp(cell)

        const outcome = await cell.request(async caller => {
          const acceptWrites = await together(refuseWrites)
          const sent = outcomeOf(caller.write(order(id)))

          await together(() =>
            untilWaiting(unaware, unaware.cells.filter(each => !refusedWriteFails(each)).length).then(acceptWrites),
          )
          return sent
        }, POST)

        expectDone(outcome)
        expect(await timesWritten(id)).toBe(1)
      }, refusedWriteFails)
    })
  }

  test('a read that two crashes have interrupted is not sent a third time', async () => {
    const { cluster, engine } = servers
    const crash = () => cluster.kill('primary').then(() => cluster.start('primary'))
    const activity = engine === 'mysql' ? 'SELECT info AS query FROM information_schema.processlist' : 'TABLE pg_stat_activity'
    const reads: string[] = []
    await cluster.query('primary', `INSERT INTO logins VALUES ${Array(100).fill('(-1)')}`)

    async function areRunning() {
      const rows = await cluster.query('primary', activity)
      return reads.every(read => rows.some(({ query }) => String(query).includes(read)))
    }

    // A lock would not outlast the first crash, so these reads compute for hours. A few are enough for two cores.
    const except: Exception = ({ path, mode }) =>
      !(mode === 'outside a session' && (path === 'pool.query' || path === 'client')) && 'these two paths count for the others'

    await using few = await open({}, except)

    await few.each(async (cell, together) => {
      const copies = [...'abcdef']
      const sum = copies.map(copy => `${copy}.id`).join(' + ')
      const read = `SELECT a.id FROM ${copies.map(copy => `logins ${copy}`)} WHERE ${sum} = ${newId()}`
      reads.push(read)
      await warmUp(cell)
      await cell.read(`${read} LIMIT 0`)

      const sent = outcomeOf(cell.read(read))
      for (let i = 0; i < 2; i++) await together(() => until(areRunning, 'the reads run').finally(crash))

      expect(await sent).toMatch(/^failed/)
    })
  })
})
