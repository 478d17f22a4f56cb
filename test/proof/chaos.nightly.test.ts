/**
 * A short run of `npm run chaos`: real servers, real routers in separate processes, one failover that loses writes. The control: the
 * run must find the errors of an application that is broken on purpose.
 */
import { rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { checkHistory, readHistory } from '../../src/testing/index.ts'
import { CompiledCli } from '../cli/compiled-cli.ts'
import { describeEachFlavor } from '../support/mysql-flavors.ts'

const TIMEOUT_MS = 180_000

let chaos: CompiledCli
beforeAll(async () => {
  chaos = await CompiledCli.compile(join('proof', 'chaos', 'main.ts'))
})
afterAll(() => chaos?.remove())

const FAULTS = ['promote', 'killRouter', 'kill', 'halfOpen', 'pause']

test('a short run has every requested fault, and nothing is violated', { timeout: TIMEOUT_MS }, async () => {
  // They are in the first two rounds of this seed.
  const { code, stdout, stderr } = await chaos.run(['--rounds', '2', '--seed', '142', '--faults', FAULTS.join(), '--json'])
  const verdict = JSON.parse(stdout)
  expect(verdict, stderr).toEqual({
    ops: expect.any(Number),
    faults: Object.fromEntries([...FAULTS, 'rejoin'].map(kind => [kind, expect.any(Number)])),
    violations: 0,
    latestChecked: expect.any(Number),
    replicaReads: expect.any(Number),
    skippedReplica: expect.any(Number),
    lostReported: expect.any(Number),
    lostUnreported: 0,
    worstStallMs: expect.any(Number),
  })
  expect(code, stderr).toBe(0)
  expect(Math.min(...Object.values<number>(verdict.faults))).toBeGreaterThan(0)
  // Not vacuous: there was traffic, and the failover did lose what had been acknowledged.
  expect(verdict.ops).toBeGreaterThan(100)
  expect(verdict.lostReported).toBeGreaterThan(0)
  expect(verdict.latestChecked).toBeGreaterThan(0)
})

/** One failover that loses writes, with a replica that keeps the lost rows. */
const TO_THE_WRONG_REPLICA = ['--rounds', '1', '--faults', 'promoteBehind', '--json']

describeEachFlavor('chaos', flavor => {
  test('a failover to the wrong replica violates nothing, and its losses are reported', { timeout: 2 * TIMEOUT_MS }, async () => {
    const { code, stdout, stderr } = await chaos.run(['--engine', flavor, ...TO_THE_WRONG_REPLICA])
    expect(code, stdout + stderr).toBe(0)
    expect(JSON.parse(stdout).lostReported).toBeGreaterThan(0)
  })
})

test('clients of proxies miss nothing in a failover; without the guarantee they do', { timeout: 2 * TIMEOUT_MS }, async () => {
  const { code, stdout, stderr } = await chaos.run(['--proxy', ...TO_THE_WRONG_REPLICA])
  expect(code, stdout + stderr).toBe(0)
  expect(JSON.parse(stdout).lostWithoutToken).toBeGreaterThan(0)
  const control = await chaos.run(['--proxy', '--rounds', '2', '--faults', 'pause', '--flaw', 'unfenced', '--json'])
  for (const each of control.stderr.matchAll(/the history is in (\S+)/g))
    rmSync(dirname(each[1]!), { recursive: true, force: true })
  expect(JSON.parse(control.stdout).violations).toBeGreaterThan(0)
})

test('three regions: the writes that travellers miss are reported, and all regions end equal', {
  timeout: TIMEOUT_MS,
}, async () => {
  const faults = ['partition', 'promoteLagging']
  const { code, stdout, stderr } = await chaos.run(['--regions', '--minutes', '0.4', '--faults', faults.join(), '--json'])
  const report = JSON.parse(stdout)
  expect(code, stderr).toBe(0)
  expect(report).toMatchObject({ violations: 0, regions: { equalAfterMs: expect.any(Number) } })
  expect(Math.min(...faults.map(kind => report.faults[kind]))).toBeGreaterThan(0)
  expect(report.reads).toBeGreaterThan(100)
})

test.each([
  { flaw: 'unfenced', fault: 'pause', rounds: '2', seed: '1', broken: ['read-your-writes', 'latest'], lost: 0 },
  { flaw: 'stripped', fault: 'pause', rounds: '4', seed: '1', broken: ['read-your-writes'], lost: 0 },
  { flaw: 'silent', fault: 'promote', rounds: '1', seed: '1', broken: ['lost-writes-reported'], lost: 1 },
] as const)(
  'an application that is $flaw is caught',
  { timeout: TIMEOUT_MS },
  async ({ flaw, fault, rounds, seed, broken, lost }) => {
    const { code, stdout, stderr } = await chaos.run([
      '--rounds',
      rounds,
      '--seed',
      seed,
      '--faults',
      fault,
      '--flaw',
      flaw,
      '--json',
    ])
    expect(code, stderr).toBe(1)
    const verdict = JSON.parse(stdout)
    expect(verdict.violations).toBeGreaterThan(0)
    expect(verdict.lostUnreported).toBeGreaterThanOrEqual(lost)
    // The saved history shows the same violation.
    const [, path] = /the history is in (\S+)/.exec(stderr)!
    const { rules } = await checkHistory(readHistory(path!))
    for (const rule of broken) expect(rules[rule].violations, rule).toBeGreaterThan(0)
    for (const each of stderr.matchAll(/the history is in (\S+)/g)) rmSync(dirname(each[1]!), { recursive: true, force: true })
  },
)

test.each([
  [['--minutes', '0'], '--minutes must be a number above 0'],
  [['--rounds', '1.5'], '--rounds must be a whole number'],
  [['--faults', 'cut,rain'], "there is no 'rain'; expected one of kill, freeze"],
  [['--seed', 'x'], '--seed must be a whole number'],
  [['--regions', '--rounds', '1'], '--rounds cannot be used with --regions'],
  [['--regions', '--faults', 'cut'], "there is no 'cut'; expected one of distance, partition"],
  [['--proxy', '--engine', 'mysql'], '--proxy needs PostgreSQL'],
  [['now'], "Unexpected argument 'now'"],
])('%j is refused', async (args, reason) => {
  const { code, stdout, stderr } = await chaos.run(args)
  expect([code, stdout]).toEqual([2, ''])
  expect(stderr).toContain(reason)
})
