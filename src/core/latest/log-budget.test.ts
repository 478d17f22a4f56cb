import { expect, test } from 'vitest'
import { LogBudget } from './log-budget.ts'

/** Reads a part of the log every 100 ms, for 1 ms each, until `endsAt`. Returns the length of each rest. */
function restsOf(budget: LogBudget, savedMs: (now: number) => number, endsAt: number): number[] {
  const rests: number[] = []
  for (let now = 0; now < endsAt; now += 100) {
    const restsAt = now
    budget.saved(savedMs(now))
    budget.spent(1, now)
    while (budget.isResting(now)) now += 100
    if (now > restsAt) rests.push(now - restsAt)
  }
  return rests
}

test('2,500 records a second are decoded without a rest, and so is one burst', () => {
  const budget = new LogBudget(() => 10)
  expect(budget.decoded(25_000, 0)).toBe(false)
  for (let now = 100; now < 60_000; now += 100) expect(budget.decoded(250, now)).toBe(false)
})

test('after more, it rests until the rate is kept again', () => {
  const budget = new LogBudget(() => 10)
  expect(budget.decoded(30_000, 0)).toBe(true)
  expect([11_999, 12_000].map(now => budget.isResting(now))).toEqual([true, false])
})

test('while the moved reads outweigh the reading of the log, it never rests', () => {
  expect(restsOf(new LogBudget(() => 10), () => 1.1, 200_000)).toEqual([])
})

test('otherwise its rests double up to a minute', () => {
  expect(restsOf(new LogBudget(() => 10), () => 0.9, 200_000)).toEqual([10_000, 20_000, 40_000, 60_000, 60_000])
})

test('after a window with a gain, the next rest is short again', () => {
  const savedMs = (now: number) => (now > 45_000 && now < 60_000 ? 1.5 : 0)
  expect(restsOf(new LogBudget(() => 10), savedMs, 75_000)).toEqual([10_000, 20_000, 10_000])
})

test('a steep loss begins the rest early', () => {
  const budget = new LogBudget(() => 10)
  let looks = 0
  while (!budget.isResting(looks)) budget.spent(0.5, ++looks)
  expect(looks).toBe(200)
})

test('a few slow looks begin no rest before the end of their window', () => {
  const budget = new LogBudget(() => 10)
  for (let now = 0; now < 5_000; now += 100) budget.spent(50, now)
  expect(budget.isResting(5_000)).toBe(false)
})

/** A budget whose lag the test sets. `restsAfter` asks it every 10 ms, for `ms` at `atLagMs`. */
function withLag(lagMs: number) {
  let now = 0
  const budget = new LogBudget(() => lagMs)
  return {
    lose() {
      for (; !budget.isResting(now); now += 10) budget.spent(1, now)
    },
    restsAfter(ms: number, atLagMs: number) {
      lagMs = atLagMs
      for (const end = now + ms; now < end; now += 10) budget.isResting(now)
      return budget.isResting(now)
    },
  }
}

test('a rest after a loss ends once the lag has doubled, but not again at that lag', () => {
  const { lose, restsAfter } = withLag(10)
  lose()
  expect([restsAfter(3_000, 19), restsAfter(1_000, 30)]).toEqual([true, false])
  lose()
  expect([restsAfter(3_000, 50), restsAfter(1_000, 150)]).toEqual([true, false])
})

test('neither a spike of the lag ends a rest, nor a lag that reads wait out', () => {
  const { lose, restsAfter } = withLag(0.1)
  lose()
  expect([restsAfter(20, 50), restsAfter(3_000, 2), restsAfter(1_000, 10)]).toEqual([true, true, false])
})

test('no lag ends a rest after too many records or a failure', () => {
  const [flooded, failed] = [new LogBudget(() => 5_000), new LogBudget(() => 5_000)]
  flooded.decoded(30_000, 0)
  failed.failed(0)
  expect([flooded.isResting(9_000), failed.isResting(9_000)]).toEqual([true, true])
})
