/** A serverless platform freezes the process between requests. Meanwhile a gateway forgets the idle connections. */
import type pg from 'pg'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { type Cluster, startCluster } from '../../../src/testing/index.js'
import { listen } from '../../core/fixtures.js'
import { openWaiting, portOf, withPort } from '../../support/database.js'
import { freezableClock } from '../../support/freezable-clock.js'
import { tcpProxy } from '../../support/tcp-proxy.js'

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
  // Only a connection with a lifetime waits in the driver's pool.
  const { clock, write } = await behindGateway({ maxLifetimeSeconds: 3_600 })
  const timers = vi.spyOn(globalThis, 'setTimeout')
  onTestFinished(() => timers.mockRestore())
  const isShortened = async () => {
    await write()
    clock.freeze(200)
    return timers.mock.calls.some(([, ms = 0]) => ms > 9 * MINUTE && ms <= 10 * MINUTE - 200)
  }
  await expect.poll(isShortened).toBe(true)
})

test.for([0, 1])('idle connections close on time without a further request, down to a min of %i', async min => {
  const { clock, db } = await behindGateway({ min })
  const { pool } = db.primary
  const [first, second] = [await pool.connect(), await pool.connect()]
  const openAfter = (minutes: number) => {
    clock.freeze(minutes * MINUTE)
    return pool.totalCount
  }

  first.release()
  expect(openAfter(5)).toBe(2)
  second.release()
  expect([openAfter(4), openAfter(2), openAfter(5), openAfter(60)]).toEqual([2, 1, min, min])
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
