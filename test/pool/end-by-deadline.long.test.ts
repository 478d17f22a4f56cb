/** An application's deadline calls `end()` on the driver's client. That acts as in a plain pool, although Tidemark pipelines. */
import pg from 'pg'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import type { TidemarkConfig } from '../../src/engines/postgres/config.ts'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { primary, replica, wait } from '../../src/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { openWaiting, warm } from '../support/database.ts'
import { lock, untilBlocked } from '../support/locks.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { until } from '../support/until.ts'
import { withClient } from './setup.ts'

const BLOCKED = 'insert into locked default values'
const INSERT = 'insert into notes default values'
const SLOW = 'select count(*) from one, generate_series(1, $1::int) a, generate_series(1, $1::int) b'

let cluster: Cluster

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { client_connection_check_interval: '50' } })
  await cluster.query('primary', 'create table one as select 1 as n; create table notes (); create table locked ()')
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

const clients: pg.ClientBase[] = []
const endClient = (pid: unknown) => void clients.findLast(client => client.processID === pid).end()

class OwnClient extends pg.Client {
  constructor(config: pg.ClientConfig) {
    super(config)
    clients.push(this)
  }
}

async function open(config: Partial<TidemarkConfig>): Promise<Tidemark> {
  const db = await openWaiting(cluster, { guarantee: 'latest', ...config })
  onTestFinished(() => db.close())
  return db
}

const options = { 'a listener': { onConnect: client => void clients.push(client) }, 'a class': { Client: OwnClient } }
const senders = {
  'pool.query()': (pool: pg.Pool, text: string, values?: unknown[]) => pool.query(text, values),
  'a client': (pool: pg.Pool, text: string, values?: unknown[]) =>
    withClient(pool, client => client.on('error', () => {}).query(text, values)),
  'a transaction': (pool: pg.Pool, text: string, values?: unknown[]) =>
    withClient(pool, async client => {
      await client.on('error', () => {}).query(values ? 'begin read only' : 'begin')
      await client.query(text, values)
    }),
}
const cases = Object.keys(options).flatMap(owner => Object.keys(senders).map(sender => [owner, sender]))

test("with a callback, end() returns no promise, for which Node would warn in Knex's promisify()", async () => {
  const client = await (await open({})).pool.connect()
  const ended = Promise.withResolvers()
  expect(client.end(ended.resolve)).toBeUndefined()
  await ended.promise
  client.release()
})

test("end() on a member of the pool's private list fails a write of pool.query()", async () => {
  const db = await open({})
  onTestFinished(await lock({ cluster }, 'locked'))
  const outcome = db.pool.query(BLOCKED).catch(error => error)
  const [pid] = await untilBlocked({ cluster }, [BLOCKED])

  clients.push(...db.pool._clients)
  endClient(pid)
  expect(await outcome).toMatchObject({ message: 'Connection terminated' })
  await until(async () => (await runningOn('primary', BLOCKED)).length === 0, 'the write has ended')
})

test.each(cases)('end() by %s fails a write of %s', async (owner, sender) => {
  const db = await open({ pool: options[owner] })
  onTestFinished(await lock({ cluster }, 'locked'))
  const outcome = senders[sender](db.pool, BLOCKED).catch(error => error)
  const [pid] = await untilBlocked({ cluster }, [BLOCKED])

  endClient(pid)
  expect(await outcome).toMatchObject({ message: 'Connection terminated' })
  expect((await db.pool.query(INSERT)).rowCount).toBe(1)
  await until(async () => (await runningOn('primary', BLOCKED)).length === 0, 'the write has ended')
})

async function runningOn(node: string, text: string): Promise<number[]> {
  const active = "select pid from pg_stat_activity where state = 'active' and position($1 in query) > 0"
  return (await cluster.query(node, active, [text])).map(row => row.pid)
}

test.each(cases)("end() by %s fails a replica's read of %s, and no other server gets it", async (owner, sender) => {
  const db = await open({ pool: options[owner], ladder: [replica(), wait({ budgetMs: PATIENCE_MS }), primary()] })
  await warm(db, SLOW, [1])
  const outcome = senders[sender](db.pool, SLOW, [100_000]).catch(error => error)
  await until(async () => (await runningOn('replica-1', SLOW)).length > 0, 'the replica runs the read')

  endClient((await runningOn('replica-1', SLOW))[0])
  await until(async () => (await runningOn('replica-1', SLOW)).length === 0, 'the read has ended')
  expect(await runningOn('primary', SLOW)).toEqual([])
  expect(await outcome).toMatchObject({ message: 'Connection terminated' })
})

test('it also does so after a reset, if a listener has wrapped it', async () => {
  const db = await open({ pool: { max: 1 } })
  db.pool.on('connect', client => {
    const end = client.end.bind(client)
    client.end = (...args) => end(...args)
    clients.push(client)
  })
  await withClient(db.pool, async client => {
    for (const text of ["set app.tenant = 'a'", INSERT]) await client.query(text)
  })
  await until(() => clients.filter(client => client.processID === clients.at(-1).processID).length > 1, 'the reset has ended')

  onTestFinished(await lock({ cluster }, 'locked'))
  const outcome = db.pool.query(BLOCKED).catch(error => error)
  endClient((await untilBlocked({ cluster }, [BLOCKED]))[0])
  expect(await outcome).toMatchObject({ message: 'Connection terminated' })
})

test("in the callback of a session's COMMIT, it lets the position query finish", async () => {
  const errors: Error[] = []
  class EndsAfterCommit extends pg.Client {
    query(input, ...rest) {
      const callback = rest.at(-1) ?? input.callback
      if (!/^commit/i.test(input.text ?? input)) return super.query(input, ...rest)

      const endAndAnswer = (...answer) => {
        void this.on('error', error => errors.push(error)).end()
        callback(...answer)
      }
      if (rest.length === 0) return super.query(Object.assign(input, { callback: endAndAnswer }))
      return super.query(input, ...rest.with(-1, endAndAnswer))
    }
  }

  const db = await open({ guarantee: 'read-your-writes', pool: { Client: EndsAfterCommit } })
  await withClient(db.session().pool, async client => {
    const ended = new Promise(resolve => client.once('end', resolve))
    for (const text of ['begin', INSERT, 'commit']) await client.query(text)
    await ended
  })
  expect(errors).toEqual([])
})
