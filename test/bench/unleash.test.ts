/** The arithmetic behind the README's chart. The benchmark itself does not run in the tests. */
import { expect, test } from 'vitest'
import { type Mode, PLAIN } from '../../bench/unleash/modes.js'
import { rowsOf, type Sample, type Turn } from '../../bench/unleash/result.js'

const CPU = { primaryCpu: 200, appCpu: 300, proxyCpu: 0, yardstickMs: 2, busy: 0.5 }
const USUAL: Sample = { ...CPU, replicaShare: 0, readMs: 20, writeMs: 30, checked: 40, missed: 0, errors: [] }

const turn = (mode: Mode, low: Partial<Sample> = {}): Turn => ({ mode, low: { ...USUAL, ...low }, spike: USUAL })

test("CPU is corrected for the machine's speed, and the application's includes the proxy's", () => {
  const atHalfSpeed = turn('proxy, commit wait', { primaryCpu: 100, appCpu: 600, proxyCpu: 300, yardstickMs: 4 })
  expect(rowsOf([turn(PLAIN), atHalfSpeed], 'low')).toMatchObject([
    { primary: { median: 1 }, app: 1 },
    { primary: { median: 0.25 }, app: 1.5 },
  ])
})

test('a missed write in any round counts, and only for its own build', () => {
  const rounds = [turn('sessions'), turn('sessions', { missed: 1 }), turn('sessions')]
  expect(rowsOf([...rounds, { ...turn('sessions'), baseline: '0.7.0' }, turn(PLAIN)], 'low')).toMatchObject([
    { baseline: undefined, missed: 1, checked: 120 },
    { baseline: '0.7.0', missed: 0, checked: 40 },
    { mode: PLAIN },
  ])
})

test('a saturated turn reports no latency', () => {
  const rows = rowsOf([turn(PLAIN), turn('sessions', { busy: 0.9 })], 'low')
  expect(rows.map(({ readMs }) => readMs)).toEqual([20, null])
})
