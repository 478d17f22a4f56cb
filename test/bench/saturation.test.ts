/** The benchmarks give no time that a saturated machine has measured. */
import { expect, test } from 'vitest'

const load = (name: string) => import(new URL(`../../bench/${name}.mjs`, import.meta.url).href)
const { unsaturatedMs } = await load('saturation')
const { milliseconds } = await load('markdown')

test.each([
  [[0.3, 0.4, 0.5], '6.0'],
  [[0.3, 0.4, 0.9], '5.0'],
  [[0.3, 0.9, 0.9], 'saturated'],
  [[1], 'saturated'],
  [[undefined], 'saturated'],
])('rounds of 4, 6 and 35 ms with the utilisations %j give %s', (utilisations, cell) => {
  const samples = utilisations.map((busy, i) => ({ busy, ms: [4, 6, 35][i] }))
  expect(milliseconds(unsaturatedMs(samples, 'ms'))).toBe(cell)
})
