/** The arithmetic behind the README's chart and table. The benchmarks themselves do not run in the tests. */
import { expect, test } from 'vitest'
import * as cost from '../../bench/unleash/cost/result.js'
import { costSentence, costs } from '../../bench/unleash/cost/tables.js'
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

/** One process, whose turns have 100 requests each. */
function series(mode: Mode, round: number, ...turns: readonly Partial<cost.Sample>[]): cost.Series {
  const cpu = { appCpu: 600, mainThreadCpu: 500, primaryCpu: 400, busy: 0.4 }
  const usual = { ...cpu, reads: { total: 0, onReplica: 0 }, readsMs: [20], writesMs: [30], missed: 0, errors: [] }
  return { mode, round, peakMb: 300, samples: turns.map(sample => ({ ...usual, ...sample })) }
}

const costResult = (all: cost.Series[]) => ({ series: all, processes: 3, machine: { cores: 2 } }) as unknown as cost.Result

test("a process's cost includes a rare expensive turn", () => {
  const rows = cost.rowsOf([series(PLAIN, 1, {}, {}, {}), series('sessions', 1, {}, {}, { appCpu: 1_500 })])
  expect(rows[1]).toMatchObject({ appCpu: { median: 1.5 }, appMs: { median: 9 } })
})

test('a figure is the median and range of all processes, each compared with the unchanged application of its round', () => {
  const plain = [series(PLAIN, 1, {}), series(PLAIN, 2, { appCpu: 1_200, primaryCpu: 800 }), series(PLAIN, 3, {})]
  const sessions = [
    series('sessions', 1, { appCpu: 1_020, primaryCpu: 100 }),
    series('sessions', 2, { appCpu: 1_560, primaryCpu: 300 }),
    series('sessions', 3, { appCpu: 840, primaryCpu: 200, missed: 1 }),
  ]

  expect(cost.rowsOf([...plain, ...sessions])[1]).toMatchObject({
    appCpu: { median: 1.4, min: 1.3, max: 1.7 },
    appPaysMs: { median: 3.6, min: 2.4, max: 4.2 },
    primarySavesMs: { median: 3, min: 2, max: 5 },
    missed: 1,
  })
})

test('the control has its own row, and two pools are also compared with their unchecked split', () => {
  const control = { ...series(PLAIN, 1, { appCpu: 570 }), isControl: true }
  const split = [series(UNCHECKED, 1, { primaryCpu: 50, appCpu: 650 }), series('two pools', 1, { primaryCpu: 90, appCpu: 800 })]
  const text = costs(costResult([control, series(PLAIN, 1, {}), ...split]))

  expect(text).toMatch(/\(control\) +\| +0\.0 \| +-0\.3 \|/)
  expect(text).toMatch(/two pools +\| +3\.1 \| +2\.0 \|/)
  expect(text).toContain('add 0.4 ms of CPU per request on the primary, and 1.5 ms in the application')
})

test("the README's costs are relative to the unchanged application, and a saturated machine gives no latency", () => {
  const sentence = (busy: number) => {
    const rounds = [700, 750, 850].flatMap((mainThreadCpu, round) => [
      series(PLAIN, round, {}),
      series('sessions', round, { mainThreadCpu, appCpu: 880, primaryCpu: 150, readsMs: [28], busy: round === 0 ? busy : 0.4 }),
    ])
    return costSentence(costResult(rounds))
  }

  expect(sentence(0.4)).toMatch(/saved 2\.5 ms.* paid 2\.8 ms.* 50 % more \(40 to 70 %\).* 28 ms instead of 20,.* 2 cores/s)
  expect(sentence(0.9)).toMatch(/of 3 processes\.$/)
})
