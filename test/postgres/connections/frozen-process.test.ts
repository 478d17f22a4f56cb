/** A serverless platform freezes the process between requests. Meanwhile a gateway forgets the idle connections. */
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

async function behindGateway() {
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
    pool: { idleTimeoutMillis: 10 * MINUTE },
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
