/** The arithmetic of `unleash-cost`. The benchmark itself does not run in the tests. */
import { expect, test } from 'vitest'
import { mainThreadOf, primaryShareOf } from '../../bench/unleash/cost/figures.ts'
import { isPublishable, MIN_ROUNDS, type Result, type Series, type Turn } from '../../bench/unleash/cost/result.ts'
import { costs, tables } from '../../bench/unleash/cost/tables.ts'
import { DEFAULT, type Mode, PLAIN } from '../../bench/unleash/modes.ts'

const TURN = { seconds: 2, busy: 0.4, reads: { total: 0, onReplica: 0 }, readMs: 20, writeMs: 30, missed: 0, errors: [] }
const ALONE = { primaryMs: 8, otherThreadsMs: 1, yardstickMs: 2, peakMb: 300, missed: 0, errors: [] }

const turns = (cpus: readonly number[], rest?: Partial<Turn>): Turn[] => cpus.map(cpuMs => ({ ...TURN, cpuMs, ...rest }))

/** One variant, with the CPU of its turn in each round. */
function series(mode: Mode, cpus: readonly number[], rest?: Partial<Series>): Series {
  return { mode, idleMsPerSecond: 1, moderate: turns(cpus), full: turns(cpus), alone: ALONE, ...rest }
}

function resultOf(...all: Series[]): Result {
  const seconds = { moderate: 0, full: 0, idle: 1 }
  const sizes = { warmUp: 100, minRounds: MIN_ROUNDS, seconds, alone: { warmUp: 100, requests: 100 } }
  return { machine: {}, unleash: '8', rate: 40, isQuick: false, sizes, series: all }
}

const figuresOf = (...all: Series[]) => all.map(own => mainThreadOf(own, all, 'moderate'))

test('the cost includes a rare expensive turn, which also shows in the standard error', () => {
  const [, sessions] = figuresOf(series(PLAIN, [600, 600, 600]), series('sessions', [600, 600, 1_500]))
  expect(sessions).toEqual({ ratio: 1.5, msPerRequest: 9, error: 0.5 })
})

test("a drift of the machine's speed adds no error", () => {
  const [, sessions] = figuresOf(series(PLAIN, [400, 800]), series('sessions', [600, 1_200]))
  expect(sessions).toMatchObject({ ratio: 1.5, error: 0 })
})

test('Tidemark is compared with both plain variants, and the control with the first', () => {
  const figures = figuresOf(series(PLAIN, [400]), series(PLAIN, [600], { isControl: true }), series('sessions', [1_000]))
  expect(figures.map(({ ratio }) => ratio)).toEqual([1, 1.5, 2])
})

test("each variant pays only for its own polling, also where a baseline's row is left out", () => {
  // Each turn of two seconds includes 2 × (10 + 40) ms of polling.
  const baseline = series('sessions', [800], { baseline: '0.7.0', idleMsPerSecond: 41 })
  const sessions = series('sessions', [700], { idleMsPerSecond: 11 })
  const result = resultOf(series(PLAIN, [600]), baseline, sessions, series(DEFAULT, [900]))

  expect(costs(result)).toMatch(/sessions +\| +1\.24 \|/)
  expect(costs(result)).not.toContain('0.7.0')
  expect(tables(result)).toMatch(/sessions \(0\.7\.0\) +\| +1\.56 \|/)
})

test("the primary's CPU is corrected for the machine's speed", () => {
  const atHalfSpeed = series('sessions', [600], { alone: { ...ALONE, primaryMs: 4, yardstickMs: 4 } })
  expect(primaryShareOf(atHalfSpeed, [series(PLAIN, [600]), atHalfSpeed])).toBe(0.25)
})

test('missed writes and errors count at both paces and in the separate process', () => {
  const failures = { missed: 1, errors: ['500', '503'] }
  const failing = { moderate: turns([600], failures), full: turns([600], failures), alone: { ...ALONE, ...failures } }
  expect(tables(resultOf(series(PLAIN, [600]), series('sessions', [], failing)))).toMatch(/sessions .*\| +3 \| +6 \|$/m)
})

test('a saturated machine gives no latency', () => {
  const text = (busy: number) => costs(resultOf(series(PLAIN, [600], { moderate: turns([600], { busy }) })))

  expect(text(0.4)).toMatch(/ 20\.0 \| +30\.0 /)
  expect(text(0.9)).toMatch(/ saturated \| +saturated /)
})

test('a quick run and a run of few rounds are not published', () => {
  const full = resultOf()
  const runs = [full, { ...full, isQuick: true }, { ...full, sizes: { ...full.sizes, minRounds: MIN_ROUNDS - 1 } }]
  expect(runs.map(isPublishable)).toEqual([true, false, false])
})
