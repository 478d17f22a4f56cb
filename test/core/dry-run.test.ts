/** When a dry run logs its result, on virtual time. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { type SimulatedDatabaseConfig, simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

const MINUTE_MS = 60_000
const OFF = expect.stringMatching(/^dry: Replicas are off/)
const TOO_FEW = expect.stringMatching(/^dry: Dry run: too few reads/)
const allOf = (reads: number) => expect.stringMatching(`^dry: Dry run: replicas could serve 100% of ${reads} reads`)

async function stage(config: Partial<SimulatedDatabaseConfig> = {}) {
  const { cluster, simulation, during, pass } = simulatedWorld(each => new SimulatedCluster(each))
  const lines: string[] = []
  const logger = { info: (line: string) => lines.push(line), warn: (line: string) => lines.push(`warning: ${line}`) }
  const own = { name: 'dry', clock: simulation.clock('app'), nodes: [{ id: 'a' }, { id: 'b' }], secret: 'x'.repeat(16) }
  const db = await during(() => simulatedDatabase(cluster, { ...own, from: 'app', logger, useReplicas: false, ...config }))
  const close = () => during(() => db.core.close())
  onTestFinished(close)

  const read = (times: number) =>
    during(async () => {
      for (let done = 0; done < times; done++) await db.session().read(['k'])
    })
  const newLinesAfter = (minutes: number) => pass(minutes * MINUTE_MS).then(() => lines.splice(0))
  return { cluster, simulation, db, during, pass, read, newLinesAfter, close }
}

test('logs a minute after the first read, then hourly while there are reads, and when it closes', async () => {
  const { read, newLinesAfter, close } = await stage()
  expect(await newLinesAfter(5)).toEqual([OFF])

  await read(100)
  expect(await newLinesAfter(0.9)).toEqual([])
  expect(await newLinesAfter(0.1)).toEqual([allOf(100)])

  await read(1)
  expect(await newLinesAfter(59)).toEqual([])
  await read(1)
  expect(await newLinesAfter(130)).toEqual([allOf(102)])

  await read(1)
  await close()
  expect(await newLinesAfter(2)).toEqual([allOf(103)])
})

test('says once that there are too few reads, and answers as soon as there are enough', async () => {
  const { read, newLinesAfter } = await stage()
  for (const expected of [[OFF, TOO_FEW], [], [allOf(120)], []]) {
    await read(40)
    expect(await newLinesAfter(1)).toEqual(expected)
  }
})

test('covers only the time in which replicas are off', async () => {
  const { db, read, newLinesAfter, close } = await stage({ useReplicas: true })
  for (const reads of [100, 110]) {
    await read(50)
    expect([await newLinesAfter(2), db.core.dryRunResult()]).toEqual([[], undefined])

    db.core.switchReplicas(false)
    await read(reads)
    db.core.switchReplicas(true)
    expect(await newLinesAfter(2)).toEqual([OFF, allOf(reads)])
  }
  await close()
  expect(await newLinesAfter(0)).toEqual([])
})

test.each([
  { lagMs: 10, expected: /serve 100% .* below about 100 ms/ },
  { lagMs: 800, expected: /serve \d% .* 9\d% needed a write .* below about 1 s/ },
])('reports $lagMs ms of lag, and what it costs', async ({ lagMs, expected }) => {
  const { cluster, db, during, pass, read, newLinesAfter } = await stage({ guarantee: 'commit-wait' })
  cluster.delayReplay('b', lagMs)
  for (let round = 0; round < 50; round++) {
    await during(() => db.session().write([['k', String(round)]]))
    await read(2)
    await pass(200)
  }
  expect(await newLinesAfter(1)).toEqual([OFF, expect.stringMatching(expected)])
})

test.each([
  { guarantee: 'commit-wait', lagMs: 40, expected: /serve 100% .* below about 100 ms/ },
  { guarantee: 'commit-wait', lagMs: 150, expected: /serve \d% .* below about 200 ms/ },
  { guarantee: 'commit-wait', lagMs: 400, expected: /serve \d% .* below about 500 ms/ },
  { guarantee: 'latest', lagMs: 0, expected: /serve 100% / },
  { guarantee: 'latest', lagMs: 40, expected: /serve \d% / },
] as const)('with $guarantee, notices $lagMs ms of lag if only others write', async ({ guarantee, lagMs, expected }) => {
  const { cluster, simulation, during, pass, read, newLinesAfter } = await stage({ guarantee })
  const config = {
    name: 'writer',
    from: 'writer',
    clock: simulation.clock('writer'),
    nodes: [{ id: 'a' }],
    secret: 'x'.repeat(16),
  }
  const writer = await during(() => simulatedDatabase(cluster, config))
  cluster.delayReplay('b', lagMs)

  for (let round = 0; round < 1_500; round++) {
    await during(() => writer.session().write([['k', String(round)]]))
    if (round % 10 === 0) await read(1)
    await pass(20)
  }
  expect(await newLinesAfter(1)).toEqual([OFF, expect.stringMatching(expected)])
})

test.each([
  { has: 'no logger', config: { logger: undefined }, expected: [OFF, TOO_FEW] },
  { has: 'no logger and replicas on', config: { logger: undefined, useReplicas: true }, expected: [] },
  { has: 'the console as its logger', config: { logger: console }, expected: [OFF, TOO_FEW] },
  { has: 'methods of the console', config: { logger: { info: console.log, warn: console.warn } }, expected: [OFF, TOO_FEW] },
  { has: 'a logger without info', config: { logger: { warn() {} } }, expected: [] },
])('the standard error of a process with $has', async ({ config, expected }) => {
  const print = vi.spyOn(console, 'error').mockImplementation(() => {})
  onTestFinished(() => print.mockRestore())

  const { db, close } = await stage(config as Partial<SimulatedDatabaseConfig>)
  await close()
  expect(print.mock.calls.flat()).toEqual(expected)
  expect(db.core.stats().warnings).toBe(0)
})

test('a logger like that of NestJS gets the result through its log method', async () => {
  const logger = {
    lines: [] as string[],
    log(line: string) {
      this.lines.push(line)
    },
    warn() {},
  }
  await (await stage({ logger })).close()
  expect(logger.lines).toEqual([OFF, TOO_FEW])
})
