/** The arithmetic behind the chart of `unleash`. The benchmarks themselves do not run in the tests. */
import { expect, test } from 'vitest'
import type { Build } from '../../bench/unleash/install.ts'
import { DEFAULT, type Mode, PLAIN, TWO_POOLS_MODES, UNCHECKED } from '../../bench/unleash/modes.ts'
import { image, picture } from '../../bench/unleash/picture.ts'
import { type Result, rowsOf, type Sample, type Turn } from '../../bench/unleash/result.ts'
import { variantsOf } from '../../bench/unleash/setup.ts'
import { tables } from '../../bench/unleash/tables.ts'

const CPU = { primaryCpu: 200, appCpu: 300, proxyCpu: 0, yardstickMs: 2, busy: 0.4 }
const USUAL: Sample = { ...CPU, replicaShare: 0, checked: 40, missed: 0, errors: [] }

const turn = (mode: Mode, low: Partial<Sample> = {}): Turn => ({ mode, minimal: USUAL, low: { ...USUAL, ...low }, spike: USUAL })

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

test("the chart has the control and the library's modes, with the default first, and its alternative text has their figures", () => {
  const modes = [turn('two pools', { primaryCpu: 60 }), turn('two pools, Redis store'), turn('sessions', { primaryCpu: 80 })]
  const result = { turns: [turn(PLAIN), turn(UNCHECKED), ...modes, turn(DEFAULT)] } as unknown as Result

  const labels = picture(result).match(/(?<=>)(Tidemark: |a replica|always)[^<]*/g)
  expect(labels).toEqual([UNCHECKED, `Tidemark: ${DEFAULT}`, 'Tidemark: sessions', 'Tidemark: two pools'])
  expect(image(result, 'chart.svg')).toContain('lag: default, latest 100 %, sessions 40 %, two pools 30 %.')
})

test('a result has a table for each lag', () => {
  const result = { sizes: { minimal: 600, low: 600, spike: 400 }, rounds: 1, turns: [turn(PLAIN)] } as unknown as Result
  expect(tables(result).match(/(?<=With ).*? lag/g)).toEqual(['1 ms lag', '10 ms lag', '2 s lag'])
})

test('a baseline runs the rows of the two pools only if it has them', () => {
  const baselinesWith = (hasTwoPools: boolean) =>
    variantsOf([...TWO_POOLS_MODES, 'sessions'], {} as Build, { version: 'old', hasTwoPools } as Build)
      .filter(({ baseline }) => baseline !== undefined)
      .map(({ mode }) => mode)

  expect(baselinesWith(false)).toEqual(['sessions'])
  expect(baselinesWith(true)).toEqual([...TWO_POOLS_MODES, 'sessions'])
})
