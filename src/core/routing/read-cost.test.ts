import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { expect, test } from 'vitest'
import { newCluster } from '../../../test/core/fixtures.ts'
import { systemClock } from '../time/clock.ts'
import { VirtualClock } from '../time/virtual-clock.ts'
import { ReadCost } from './read-cost.ts'

const node = newCluster([]).node('p')
node.health.noteLatency(0.1)

function statement() {
  const [clock, cost] = [new VirtualClock(), new ReadCost()]
  async function run(durationMs: number, { atOnce = 1, isAnswered = true } = {}) {
    const runs = Array.from({ length: atOnce }, () => cost.begin(clock, node))
    await clock.advance(durationMs)
    for (const each of runs) each.end(isAnswered)
    await clock.advance(300)
  }
  return { cost, run }
}

test('two runs show the cost, and a read may wait for half of it, but at most for a second', async () => {
  for (const [durationMs, leastMs, mostMs] of [
    [1, 0, 0],
    [300, 120, 150],
    [60_000, 1_000, 1_000],
  ] as const) {
    const { cost, run } = statement()
    await run(durationMs)
    await run(durationMs)
    expect(cost.waitMs).toBeGreaterThanOrEqual(leastMs)
    expect(cost.waitMs).toBeLessThanOrEqual(mostMs)
  }
})

test('a lock inflates no estimate, however many reads it holds', async () => {
  const { cost, run } = statement()
  for (let round = 0; round < 3; round++) {
    await run(500, { atOnce: 20 })
    expect(cost.waitMs).toBe(0)
    await run(1)
  }
})

test('one quick run lowers the estimate, a failure does not, and slow runs raise it again', async () => {
  const { cost, run } = statement()
  for (let round = 0; round < 2; round++) {
    for (let slow = 0; slow < 3; slow++) await run(300)
    await run(1, { isAnswered: false })
    expect(cost.waitMs).toBeGreaterThan(100)

    await run(1)
    expect(cost.waitMs).toBe(0)
  }
})

test("a busy event loop does not inflate what a replica's answer has saved, and a statement that stays slower raises it", () => {
  const cost = new ReadCost()
  const savedAfter = (durationsMs: number[]) => durationsMs.map(ms => cost.savedBy(node, ms)).at(-1)
  const mostlyDelayed = Array.from({ length: 1_000 }, (_, n) => (n % 10 === 0 ? 0.3 : 6))

  expect(savedAfter(mostlyDelayed)).toBeCloseTo(0.2, 1)
  expect(savedAfter(Array(300).fill(1.1))).toBeCloseTo(1)
})

test('a blocked event loop inflates no estimate', async () => {
  await using server = createServer()
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1')
  const [[database]] = await Promise.all([once(server, 'connection'), once(client, 'connect')])
  database.setNoDelay()
  const cost = new ReadCost()

  for (let round = 0; round < 3; round++) {
    await new Promise(setImmediate)
    const run = cost.begin(systemClock, node)
    database.write('answer')
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50)
    await once(client, 'data')
    run.end(true)
  }

  for (const socket of [client, database]) socket.destroy()
  expect(cost.waitMs).toBe(0)
})
