/** `db.pool` with a single server does no more than a plain pool, until Tidemark has a reason to. */
import { once } from 'node:events'
import { type AddressInfo, createServer, Socket } from 'node:net'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { VirtualClock } from '../../src/core/time/virtual-clock.ts'
import type { TidemarkConfig } from '../../src/engines/postgres/config.ts'
import { Tidemark } from '../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { SECRET, until } from '../support/database.ts'
import { withClient } from './setup.ts'

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 0 })
})
afterAll(() => cluster?.close())

/** Opens a database whose time stands still. `opened` counts the connections that it tries to open, for any purpose. */
function open(config: Partial<TidemarkConfig> = {}) {
  const clock = new VirtualClock()
  const counts = { opened: 0 }
  const stream = () => {
    counts.opened++
    return new Socket()
  }
  const logger = { warn: () => {} }
  const db = Tidemark.open({
    guarantee: 'read-your-writes',
    primary: cluster.url('primary'),
    secret: SECRET,
    clock,
    logger,
    ...config,
    pool: { ...config.pool, stream },
  })
  onTestFinished(() => db.close())
  return { db, clock, counts }
}

function plainPool(): pg.Pool {
  const pool = new pg.Pool({ connectionString: cluster.url('primary') })
  onTestFinished(() => pool.end())
  return pool
}

/** The address of a server that closes every connection at once. */
async function brokenServer(): Promise<string> {
  const server = createServer(socket => socket.destroy())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  return `postgres://postgres@127.0.0.1:${(server.address() as AddressInfo).port}/postgres`
}

describe('the start', () => {
  test('a pool that is not used opens no connection, also not when it is closed', async () => {
    const { db, clock, counts } = open()
    await clock.advance(60_000)
    await db.close()
    await db.ready
    expect(counts.opened).toBe(0)
  })

  test('follows the first statements, which are counted', async () => {
    const { db, clock, counts } = open({ name: 'first statements' })
    await db.pool.query('select 1')
    await db.session().query('create table first_statements ()')
    expect(counts.opened).toBe(1)
    await clock.advance(250)
    await until(() => counts.opened >= 2, 'the monitor has connected')
    expect(db.stats().writes.certain).toBe(1)
  })

  test('a server that has never answered is tried for statements only', async () => {
    const { db, clock, counts } = open({ primary: await brokenServer() })
    await expect(db.pool.query('select 1')).rejects.toThrow()
    await clock.advance(60_000)
    expect(counts.opened).toBe(1)
  })

  test.each<[string, (db: Tidemark) => Promise<unknown>]>([
    ['ready', db => db.ready],
    ['wake()', db => db.wake()],
    ['status()', db => until(() => db.status()[0]!.usable, 'the server was asked')],
  ])('%s needs no statement', async (_, run) => {
    const { db } = open()
    await run(db)
    expect(db.status()).toMatchObject([{ role: 'primary', usable: true }])
  })

  test('a process becomes idle although it cannot read the catalog', async () => {
    const db = Tidemark.open({
      guarantee: 'read-your-writes',
      primary: await brokenServer(),
      secret: SECRET,
      idleAfterMs: 1_500,
      logger: { warn: () => {} },
    })
    onTestFinished(() => db.close())
    await db.ready
    await until(() => db.status()[0]!.ageMs > 0, 'the process is idle')
  })
})

describe('a connection that is being reset', () => {
  const PID = 'select pg_backend_pid() as pid, current_setting($1, true) as tenant'

  test.each(['a plain pool', 'db.pool'])('goes to the next caller of %s', async kind => {
    const pool = kind === 'db.pool' ? open().db.pool : plainPool()
    for (let i = 0; i < 5; i++) await withClient(pool, client => client.query("set app.tenant = 'a'"))
    expect(pool.totalCount).toBe(1)
  })

  /** Releases a connection whose reset hangs until the test calls `finish`. */
  async function withSlowReset(max = 10) {
    const opened = open({ pool: { max } })
    const { pool } = opened.db
    const client = await pool.connect()
    const { rows } = await client.query("select pg_backend_pid() as pid, set_config('app.tenant', 'a', false)")
    const finish = await new Promise<() => void>(isHanging => {
      pool.once('connect', () => new Promise<void>(isHanging))
      client.release()
    })
    onTestFinished(finish)
    return { ...opened, pool, finish, pid: rows[0].pid }
  }

  test('has no state left for the caller who has waited', async () => {
    const { pool, finish, pid } = await withSlowReset()
    const next = pool.query(PID, ['app.tenant'])
    finish()
    expect((await next).rows).toEqual([{ pid, tenant: '' }])
  })

  test('holds up a caller only for a moment', async () => {
    const { pool, clock, pid } = await withSlowReset()
    const next = pool.query(PID, ['app.tenant'])
    await clock.advance(50)
    expect((await next).rows[0].pid).not.toBe(pid)
  })

  test('a later caller does not take the last place from the one who waits', async () => {
    const { pool, finish } = await withSlowReset(2)
    const order: string[] = []
    const all = ['first', 'second', 'third'].map(name => withClient(pool, async () => order.push(name)))
    await all[0]
    finish()
    await Promise.all(all)
    expect(order).toEqual(['first', 'second', 'third'])
  })

  test.each([1, 2])('with max: %i its waiting caller is answered before the pool ends', async max => {
    const { pool, clock, finish } = await withSlowReset(max)
    const next = pool.query('select 1 as n')
    const ended = pool.end()
    await clock.advance(0)
    finish()
    expect((await next).rows).toEqual([{ n: 1 }])
    await ended
  })

  test('is closed if a listener never finishes', async () => {
    const { pool, clock, pid } = await withSlowReset(1)
    await clock.advance(5_000)
    expect((await pool.query(PID, ['app.tenant'])).rows[0].pid).not.toBe(pid)
  })
})

test('the only server cannot be removed before the start either', async () => {
  const { db } = open({ primary: { name: 'only', url: cluster.url('primary') } })
  await expect(db.removeNode('only')).rejects.toThrow('is the primary')
})

test.each(['a plain pool', 'a session'])('end() on a client of %s fails its running write', async kind => {
  const other = await plainPool().connect()
  await other.query('select pg_advisory_lock(1)')
  // A client that waited for its statement would then get an answer.
  const unlock = setTimeout(() => other.query('select pg_advisory_unlock(1)'), 3_000)
  const client = await (kind === 'a session' ? open().db.session().pool : plainPool()).connect()
  try {
    const failed = client.query('select pg_advisory_xact_lock(1)').catch(error => error)
    const waits = "select from pg_stat_activity where wait_event = 'advisory' and pid = $1"
    const { processID } = client as unknown as { readonly processID: number }
    await until(async () => (await other.query(waits, [processID])).rowCount === 1, 'the statement waits')
    await (client as unknown as pg.Client).end()
    expect(await failed).toMatchObject({ message: 'Connection terminated' })
  } finally {
    clearTimeout(unlock)
    other.release(true)
    client.release()
  }
})
