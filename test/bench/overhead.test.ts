/** The figures that the benchmarks of overhead derive from their measurements. No benchmark runs. */
import { expect, test } from 'vitest'
import { compare } from '../../bench/overhead/comparison.ts'
import { overhead, primary } from '../../bench/page/blocks.mjs'

const rounds = (...cpuUs: number[]) => cpuUs.map(us => ({ cpuUs: us, wallUs: 2 * us }))

function lastRow(table: string): string[] {
  return table
    .split('\n')
    .at(-1)!
    .slice(2, -2)
    .split(/ +\| +/)
}

test.each([
  ['load that slows a whole round', [200, 800], [100, 400], [100, 400], ['2.00 ± 0.00', '200', '0.50', '1.00']],
  ['rounds that disagree', [160, 250], [100, 100], [100, 100], ['2.00 ± 0.45', '100', '0.51', '1.00']],
  ['a single round', [200], [100], [104], ['1.96', '98', '0.51', '1.04']],
  ['a slow control', [220, 220], [100, 100], [121, 121], ['2.00 ± 0.00', '110', '0.50', '1.21, off']],
  ['a fast control', [180, 180], [100, 100], [81, 81], ['2.00 ± 0.00', '90', '0.50', '0.81, off']],
])('the row for %s', (_, own, plain, control, cells) => {
  const comparison = compare(rounds(...own), rounds(...plain), rounds(...control))

  expect(lastRow(overhead({ ratios: { read: { 8: comparison } } }))).toEqual(['read', ...cells])
})

test("the primary's overhead is given per second and as a share of a core", () => {
  const row = { mode: 'dry run', addedUs: 120, addedUsRange: { min: 100, max: 160 }, primaryShare: 1 }

  expect(lastRow(primary({ pagesPerSecond: 50, rows: [row] }))).toEqual(['dry run', '6.0 (5.0–8.0)', '0.6 %', '100 %'])
})
