/** The simulator itself: a short run, determinism, shrinking, and mutants that must not be patched in vain. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { describe, expect, test } from 'vitest'
import { drawSchedule } from '../../proof/sim/draw-schedule.ts'
import { EXPECTED, neverHappened } from '../../proof/sim/expected-coverage.ts'
import { isInFocus } from '../../proof/sim/focus.ts'
import { MUTANTS } from '../../proof/sim/mutants/index.ts'
import { parseSimOptions } from '../../proof/sim/options.ts'
import { playSchedule } from '../../proof/sim/play-schedule.ts'
import { Tally } from '../../proof/sim/seed-report.ts'
import {
  drawOneCluster,
  severalRegions,
  withCommitWait,
  withSharedWrites,
  withSteps,
  worldsToPlay,
} from '../../proof/sim/seed-worlds.ts'
import { UsageError } from '../../src/cli/errors.ts'

const OPS = 120

describe('a run', () => {
  test('of some seeds breaks no rule, and does what it is to do', async () => {
    let operations = 0
    let fenced = 0
    let latest = 0
    for (let seed = 1; seed <= 40; seed++) {
      const { violations, records } = await playSchedule(drawSchedule(seed, OPS))
      expect(violations, `seed ${seed}`).toEqual([])
      const done = records.flatMap(record => (record.type === 'op' ? [record] : []))
      operations += done.length
      latest += done.filter(({ achieved }) => achieved === 'latest').length
      fenced += done.filter(
        ({ status, reads, achieved }) => status === 'ok' && reads !== undefined && achieved !== 'eventual',
      ).length
    }
    expect(operations).toBeGreaterThan(40 * OPS)
    expect(fenced).toBeGreaterThan(operations / 4)
    expect(latest).toBeGreaterThan(100)
  })

  test('has the requested length, and its steps are in the order of time', () => {
    const { steps, world } = drawSchedule(3, 500)
    const actions = steps.reduce((sum, step) => sum + (step.kind === 'request' ? step.actions.length : 0), 0)
    // What every device reads in the end comes on top.
    expect(actions).toBeGreaterThanOrEqual(500 - 4 * world.devices.length)
    expect(steps.every(({ at }, i) => i === 0 || at >= steps[i - 1]!.at)).toBe(true)
    expect(drawSchedule(3, 500)).toEqual(drawSchedule(3, 500))
    expect(drawSchedule(4, 500)).not.toEqual(drawSchedule(3, 500))
  })

  // What broke rules in these seeds is held by tests of its own; what is drawn for them has changed since.
  test.each([640, 1029, 1279, 1476, 2101, 2298, 2879, 6527, 6709, 7110, 8807, 8904, 8937])(
    'of seed %i, which failed once, breaks no rule',
    async seed => {
      expect((await playSchedule(drawSchedule(seed, 500))).violations).toEqual([])
    },
  )

  test('of a part of a schedule comes to an end as the whole does', async () => {
    const schedule = drawSchedule(7, OPS)
    for (const keep of [[], [0], schedule.steps.map((_, i) => i).filter(i => i % 3 === 0)]) {
      expect((await playSchedule(withSteps(schedule, keep))).violations).toEqual([])
    }
  })
})

describe('worlds with several regions', () => {
  test('break no rule, and users travel in them', async () => {
    const coverage = new Tally()
    for (let seed = 1; seed <= 20; seed++) {
      const played = await severalRegions(seed).play()
      expect(played.violations, `seed ${seed}`).toEqual([])
      coverage.addAll(played.coverage)
    }
    expect(coverage.coverage['regions: operations']).toBeGreaterThan(500)
    expect(coverage.coverage['regions: read served by another region']).toBeGreaterThan(0)
  })

  test('are the same each time, and any part of them can run alone', async () => {
    const world = severalRegions(5)
    expect((await world.play()).records).toEqual((await severalRegions(5).play()).records)
    for (const keep of [[], [0, 3, 4]]) expect((await world.play(keep)).violations).toEqual([])
  })

  test('are played by every fourth seed, and on request', () => {
    expect(worldsToPlay(1, OPS, undefined).map(({ hasRegions }) => hasRegions)).toEqual([false])
    expect(worldsToPlay(4, OPS, undefined).map(({ hasRegions }) => hasRegions)).toEqual([false, true])
    expect(worldsToPlay(3, OPS, { regions: true }).map(({ hasRegions }) => hasRegions)).toEqual([true])
  })
})

test('worlds with commit wait break no rule, and replicas serve in them', async () => {
  const coverage = new Tally()
  for (let seed = 1; seed <= 10; seed++) {
    const played = await withCommitWait(seed, OPS).play()
    expect(played.violations, `seed ${seed}`).toEqual([])
    coverage.addAll(played.coverage)
  }
  expect(coverage.coverage['commit wait: replica served']).toBeGreaterThan(20)
  expect(worldsToPlay(2, OPS, undefined).map(({ hasCommitWait }) => hasCommitWait)).toEqual([undefined, true])
})

test('worlds with shared writes break no rule, and replicas serve their readers', async () => {
  const coverage = new Tally()
  for (let seed = 1; seed <= 4; seed++) {
    const played = await withSharedWrites(seed, OPS).play()
    expect(played.violations, `seed ${seed}`).toEqual([])
    coverage.addAll(played.coverage)
  }
  expect(coverage.coverage['shared writes: replica served an object']).toBeGreaterThan(20)
  expect(worldsToPlay(3, OPS, undefined).map(({ hasSharedWrites }) => hasSharedWrites)).toEqual([undefined, true])
})

describe('coverage', () => {
  test('what never happened is named', () => {
    const all = Object.fromEntries(EXPECTED.map(what => [what, 1]))
    expect(neverHappened(all)).toEqual([])
    expect(neverHappened({ ...all, 'fault crash': 0 })).toEqual(['fault crash'])
    expect(neverHappened({})).toEqual(EXPECTED)
  })
})

describe('the command line', () => {
  test.each([
    [['--seeds', '0']],
    [['--seed', 'x']],
    [['--keep', '1']],
    [['--only', 'x']],
    [['--seed', '1', '--mutants']],
    [['what']],
    [['--nonsense']],
  ])('refuses %j', args => {
    expect(() => parseSimOptions(args)).toThrow(UsageError)
  })

  test('knows its defaults', () => {
    expect(parseSimOptions(['--seeds', '5', '--json'])).toMatchObject({ mode: 'run', seeds: 5, from: 1, ops: 500, json: true })
    expect(parseSimOptions(['--seed', '9', '--keep', '0-3'])).toMatchObject({ mode: 'replay', seed: 9, keep: '0-3' })
    expect(parseSimOptions(['--mutants', '--only', 'x'])).toMatchObject({ mode: 'mutants', only: 'x' })
  })
})

describe('mutants', () => {
  test('there are enough, each with a name of its own and something to say', () => {
    expect(MUTANTS.length).toBeGreaterThanOrEqual(25)
    expect(new Set(MUTANTS.map(({ name }) => name)).size).toBe(MUTANTS.length)
    for (const { name, breaks, edits } of MUTANTS) {
      expect(name).toMatch(/^[a-z]+(-[a-z]+)+$/)
      expect(breaks.length).toBeGreaterThan(20)
      expect(edits.length).toBeGreaterThan(0)
    }
  })

  test('what a mutant needs is drawn often enough by itself', () => {
    const schedules = Array.from({ length: 500 }, (_, seed) => drawOneCluster(seed, OPS))
    for (const { name, focus } of MUTANTS) {
      if (focus !== undefined)
        expect(
          schedules.some(schedule => isInFocus(schedule, focus)),
          name,
        ).toBe(true)
    }
  })
})

describe('as a program', () => {
  const sim = async (...args: readonly string[]) => {
    const { stdout } = await promisify(execFile)(process.execPath, ['proof/sim/main.ts', ...args])
    return stdout
  }

  test('the same seed gives the same history byte for byte, in any process', async () => {
    const args = ['--seed', '12', '--ops', String(OPS), '--json']
    const [one, other, another] = await Promise.all([
      sim(...args),
      sim(...args),
      sim('--seed', '13', '--ops', String(OPS), '--json'),
    ])
    expect(one.length).toBeGreaterThan(10_000)
    expect(one === other).toBe(true)
    expect(one === another).toBe(false)
  })

  test('a run on threads reports its coverage', async () => {
    const report = JSON.parse(await sim('--seeds', '6', '--ops', String(OPS), '--jobs', '2', '--json'))
    expect(report).toMatchObject({ seeds: 6, violations: 0, failed: [] })
    expect(report.ops).toBeGreaterThanOrEqual(6 * OPS)
    expect(report.coverage['action read']).toBeGreaterThan(6)
  })

  test.each(['latest-joins-a-question', 'latest-misses-a-subtransaction'])(
    '%s is caught by a read that misses a write',
    async name => {
      const report = JSON.parse(await sim('--mutants', '--only', name, '--seeds', '40', '--json'))
      expect(report.mutants).toMatchObject([{ name, rule: expect.stringMatching(/latest|read-your-writes/), caught: true }])
    },
  )

  test('a mutant is caught, and the rule named', async () => {
    const report = JSON.parse(await sim('--mutants', '--only', 'signature-not-checked', '--seeds', '20', '--json'))
    expect(report.mutants).toMatchObject([{ name: 'signature-not-checked', rule: 'forged-tokens-refused', caught: true }])
  })
})
