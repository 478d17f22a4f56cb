/** The arithmetic behind the README's chart and table. The benchmarks themselves do not run in the tests. */
import { expect, test } from 'vitest'
import * as cost from '../../bench/unleash/cost/result.js'
import { costSentence } from '../../bench/unleash/cost/tables.js'
import type { Build } from '../../bench/unleash/install.js'
import { type Mode, PLAIN, TWO_POOLS_MODES, UNCHECKED } from '../../bench/unleash/modes.js'
import { image, picture } from '../../bench/unleash/picture.js'
import { type Result, rowsOf, type Sample, type Turn } from '../../bench/unleash/result.js'
import { variantsOf } from '../../bench/unleash/setup.js'
import { savingSentence } from '../../bench/unleash/tables.js'

const CPU = { primaryCpu: 200, appCpu: 300, proxyCpu: 0, yardstickMs: 2 }
const USUAL: Sample = { ...CPU, replicaShare: 0, checked: 40, missed: 0, errors: [] }

const turn = (mode: Mode, low: Partial<Sample> = {}): Turn => ({ mode, low: { ...USUAL, ...low }, spike: USUAL })

test("CPU is corrected for the machine's speed", () => {
  const atHalfSpeed = turn('proxy, commit wait', { primaryCpu: 100, yardstickMs: 4 })
  expect(rowsOf([turn(PLAIN), atHalfSpeed], 'low')).toMatchObject([{ primary: { median: 1 } }, { primary: { median: 0.25 } }])
})

test('a missed write in any round counts, and only for its own build', () => {
  const rounds = [turn('sessions'), turn('sessions', { missed: 1 }), turn('sessions')]
  expect(rowsOf([...rounds, { ...turn('sessions'), baseline: '0.7.0' }, turn(PLAIN)], 'low')).toMatchObject([
    { baseline: undefined, missed: 1, checked: 120 },
    { baseline: '0.7.0', missed: 0, checked: 40 },
    { mode: PLAIN },
  ])
})

test("the README's opening has the default mode's figure, and admits a write that was missed in the spike", () => {
  const sessions = turn('sessions', { primaryCpu: 80 })
  const opening = (last: Turn) => savingSentence({ turns: [turn(PLAIN), turn('commit wait'), last] } as unknown as Result)

  expect(opening(sessions)).toMatch(/10 ms lag.*sessions.* to 40 %.* every user saw their own writes/s)
  expect(opening({ ...sessions, spike: { ...USUAL, missed: 2 } })).toMatch(/to 40 %.* but users missed 2 of their own writes/)
})

test("the chart has the control and the library's modes, with the default first, and its alternative text has their figures", () => {
  const modes = [turn('two pools', { primaryCpu: 60 }), turn('two pools, Redis store'), turn('sessions', { primaryCpu: 80 })]
  const result = { turns: [turn(PLAIN), turn(UNCHECKED), ...modes] } as unknown as Result

  const labels = picture(result).match(/(?<=>)(Tidemark: |a replica|always)[^<]*/g)
  expect(labels).toEqual([UNCHECKED, 'Tidemark: sessions', 'Tidemark: two pools'])
  expect(image(result, 'chart.svg')).toContain('lag: sessions 40 %, two pools 30 %.')
})

test('a baseline runs the rows of the two pools only if it has them', () => {
  const baselinesWith = (hasTwoPools: boolean) =>
    variantsOf([...TWO_POOLS_MODES, 'sessions'], {} as Build, { version: 'old', hasTwoPools } as Build)
      .filter(({ baseline }) => baseline !== undefined)
      .map(({ mode }) => mode)

  expect(baselinesWith(false)).toEqual(['sessions'])
  expect(baselinesWith(true)).toEqual([...TWO_POOLS_MODES, 'sessions'])
})

function series(mode: Mode, rounds: readonly Partial<cost.Sample>[]): cost.Series {
  const cpu = { appCpu: 100, mainThreadCpu: 90, primaryCpu: 50, busy: 0.4 }
  const usual = { ...cpu, reads: { total: 0, onReplica: 0 }, readsMs: [20], writesMs: [30], missed: 0, errors: [] }
  return { mode, peakMb: 300, samples: rounds.map((sample, round) => ({ ...usual, round, ...sample })) }
}

test("the application's cost includes a rare expensive turn, and its range compares equal rounds", () => {
  const plain = series(PLAIN, [{ appCpu: 100 }, { appCpu: 200 }, { appCpu: 100 }])
  const sessions = series('sessions', [{ appCpu: 120 }, { appCpu: 240 }, { appCpu: 240 }])
  expect(cost.rowsOf([plain, sessions])[1]?.appCpu).toEqual({ overall: 1.5, min: 1.2, max: 2.4 })
})

test("the README's costs are relative to the unchanged application", () => {
  const sentence = (busy: number) => {
    const all = [series(PLAIN, [{}]), series('sessions', [{ mainThreadCpu: 135, readsMs: [28], busy }])]
    return costSentence({ series: all, machine: { cores: 2 } } as unknown as cost.Result)
  }

  expect(sentence(0.4)).toMatch(/50 % more CPU.* 28 ms instead of 20,.* 2 cores/)
  expect(sentence(0.9)).toMatch(/50 % more CPU\.$/)
})

test('a saturated machine reports no latency', () => {
  const rows = cost.rowsOf([series(PLAIN, [{}]), series('sessions', [{ busy: 0.9 }])])
  expect(rows).toMatchObject([{ readMs: { overall: 20 } }, { readMs: null }])
})
