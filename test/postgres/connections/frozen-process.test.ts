/** A serverless platform freezes the process between requests. Meanwhile a gateway forgets the idle connections. */
import pg from 'pg'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { listen } from '../../core/fixtures.ts'
import { openWaiting, portOf, until, withPort } from '../../support/database.ts'
import { freezableClock } from '../../support/freezable-clock.ts'
import { tcpProxy } from '../../support/tcp-proxy.ts'

const BIND = 'B'.charCodeAt(0)
const MINUTE = 60_000
let cluster: Cluster

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'CREATE TABLE notes (pid int)')
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

async function behindGateway(pool: pg.PoolConfig = {}) {
  const gateway = await tcpProxy(portOf(cluster.url('primary')))
  onTestFinished(() => gateway.close())
  const clock = freezableClock()
  const log: string[] = []
  const db = await openWaiting(cluster, {
    nodes: [withPort(cluster.url('primary'), gateway.port), cluster.url('replica-1')],
    clock,
    pollIntervalMs: 50,
    pollTimeoutMs: 10_000,
    idleAfterMs: MINUTE,
    pool: { idleTimeoutMillis: 10 * MINUTE, ...pool },
    logger: { warn: line => log.push(line) },
  })
  onTestFinished(() => db.close())
  const write = async () => (await db.session().query('INSERT INTO notes SELECT pg_backend_pid() RETURNING pid')).rows[0]!.pid
  return { gateway, clock, log, db, write }
}

test("the pool's idle timer counts from a connection's last use", async () => {
  const { clock, write } = await behindGateway()
  const timers = vi.spyOn(globalThis, 'setTimeout')
  onTestFinished(() => timers.mockRestore())
  const isShortened = async () => {
    await write()
    clock.freeze(200)
    return timers.mock.calls.some(([, ms = 0]) => ms > 9 * MINUTE && ms <= 10 * MINUTE - 200)
  }
  await expect.poll(isShortened).toBe(true)
})

test("each connection that rests goes back to the driver's pool", async () => {
  const { clock, db } = await behindGateway()
  const { pool } = db.primary
  const [first, second] = [await pool.connect(), await pool.connect()]
  // Ends the sweep that the startup has scheduled.
  clock.freeze(200)
  const timers = vi.spyOn(globalThis, 'setTimeout')
  onTestFinished(() => timers.mockRestore())

  // The second one has not rested long enough when the first goes back.
  first.release()
  clock.freeze(50)
  second.release()
  for (const ms of [50, 200]) clock.freeze(ms)
  expect(timers.mock.calls.filter(([, ms = 0]) => ms > 9 * MINUTE)).toHaveLength(2)
})

test.for([0, 1])('idle connections close without a further request, down to a min of %i', async min => {
  const { clock, db } = await behindGateway({ min })
  const { pool } = db.primary
  const clients = [await pool.connect(), await pool.connect()]
  const pids = clients.map(client => Reflect.get(client, 'processID'))

  for (const client of clients) client.release()
  clock.freeze(11 * MINUTE)
  await expect.poll(() => pool.totalCount).toBe(min)

  const { rows } = await pool.query('SELECT pg_backend_pid() AS pid')
  expect(pids.includes(rows[0].pid)).toBe(min === 1)
})

/** For each pooled client that is closed from now on: whether its socket keeps the process alive until the server answers. */
function watchClosings(): boolean[] {
  const holdsProcess: boolean[] = []
  const { end } = pg.Client.prototype
  const spy = vi.spyOn(pg.Client.prototype, 'end').mockImplementation(function (this: pg.Client, ...args: unknown[]) {
    if ('release' in this) holdsProcess.push(Reflect.get(this.connection.stream, '_handle').hasRef())
    return Reflect.apply(end, this, args)
  })
  onTestFinished(() => spy.mockRestore())
  return holdsProcess
}

test('with allowExitOnIdle, closing an overdue connection does not keep the process alive', async () => {
  const { clock, db } = await behindGateway({ allowExitOnIdle: true })
  const client = await db.primary.pool.connect()
  const holdsProcess = watchClosings()

  client.release()
  clock.freeze(60 * MINUTE)
  await until(() => holdsProcess.length > 0, 'the connection is closed')
  expect(holdsProcess).not.toContain(true)
})

test("closing an idle process's own connections does not keep it alive", async () => {
  const db = await openWaiting(cluster, { guarantee: 'latest', idleAfterMs: 300, pool: { allowExitOnIdle: true } })
  onTestFinished(() => db.close())
  const holdsProcess = watchClosings()

  await db.pool.query('SELECT * FROM notes')
  await until(() => holdsProcess.length > 0, 'the process rests')
  expect(holdsProcess).not.toContain(true)
})

test('each use of an idle connection postpones its end', async () => {
  const { clock, write } = await behindGateway({ max: 1 })
  const before = await write()

  for (let uses = 0; uses < 3; uses++) {
    clock.freeze(6 * MINUTE)
    expect(await write()).toBe(before)
  }
})

test('a client that was ended does not become idle', async () => {
  const { pool } = (await behindGateway()).db.primary
  const client = await pool.connect()

  const ending = (client as unknown as pg.Client).end()
  client.release()
  expect([pool.idleCount, pool.totalCount]).toEqual([0, 0])
  await ending
})

test.each([[[60]], [[6, 6]]])('a connection expires during freezes of %j minutes', async minutes => {
  const { gateway, clock, write } = await behindGateway()
  const before = await write()
  gateway.forget()
  for (const each of minutes) clock.freeze(each * MINUTE)
  expect(await write()).not.toBe(before)
})

test('a poll that the freeze interrupts is not held against the server', async () => {
  const { gateway, clock, db } = await behindGateway()
  const changes = listen('tidemark:node')
  await new Promise(resolve => {
    // The monitor's prepared poll, on its open connection.
    gateway.onRequest = chunk => chunk.includes('tidemark') && chunk[0] === BIND && resolve(undefined)
  })
  gateway.forget()
  clock.freeze(60 * MINUTE)
  await db.wake()
  expect(changes).toEqual([])
})

test('lag that is seen for a moment after each thaw is not said to have lasted', async () => {
  const { clock, log, db, write } = await behindGateway()
  await cluster.pause('replica-1')
  onTestFinished(() => cluster.resume('replica-1'))
  for (let requests = 0; requests < 3; requests++) {
    await write()
    clock.freeze(MINUTE)
    await db.wake()
  }
  expect(log.filter(line => line.includes('behind'))).toEqual([])
})
