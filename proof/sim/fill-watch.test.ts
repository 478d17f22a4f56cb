import { expect, test } from 'vitest'
import { FillWatch } from './fill-watch.ts'
import { Violations } from './own-rules.ts'
import { Truth } from './truth.ts'

const [OLD, NEW] = ['k', 'l']
const [NOTHING, HAS_OLD] = ['an empty primary', 'a primary with k.1']
/** The final data. The write that seemed lost is back. */
const TRUTH = new Truth(
  [
    { type: 'version', key: OLD, value: 'k.1', prev: null },
    { type: 'version', key: NEW, value: 'k.2', prev: null },
  ],
  [
    { type: 'final', key: OLD, value: 'k.1' },
    { type: 'final', key: NEW, value: 'k.2' },
  ],
  new Map(),
  [
    { incarnation: NOTHING, endedAt: 0, values: new Map() },
    { incarnation: HAS_OLD, endedAt: 0, values: new Map([[OLD, 'k.1']]) },
  ],
)
const TOMBSTONE = JSON.stringify({ at: [] })
const WITHOUT_OLD = JSON.stringify({
  at: [],
  value: [
    [OLD, null],
    [NEW, 'k.2'],
  ],
})

/** Invalidates k.1, then k.2, each time with some data on the router's primary. Then a value without k.1 enters the cache. */
async function rulesBroken(first: string | undefined, second: string | undefined, rivals = true): Promise<readonly string[]> {
  let shown = first
  const watch = new FillWatch()
  const store = watch.watch({ get: async () => undefined, compareAndSet: async () => true }, () => shown)
  const set = (text: string) => store.compareAndSet('k', undefined, text, 1_000)
  await set(TOMBSTONE)
  watch.invalidated('k', [[OLD, 'k.1', null]])
  shown = second
  await set(TOMBSTONE)
  watch.invalidated('k', [[NEW, 'k.2', null]])
  shown = NOTHING
  await set(WITHOUT_OLD)
  const violations = new Violations()
  watch.check({ operations: [], truth: TRUTH, excuse: () => rivals }, violations)
  return violations.all.map(({ rule }) => rule)
}

test('a fill that misses an earlier invalidated write breaks the rule', async () => {
  expect(await rulesBroken(undefined, undefined)).toEqual(['fills-stay-behind'])
})

test('no violation if the primary lacked that write at the next invalidation', async () => {
  expect(await rulesBroken(undefined, NOTHING)).toEqual([])
})

test('a violation in a world where no lost write can come back', async () => {
  expect(await rulesBroken(undefined, NOTHING, false)).toEqual(['fills-stay-behind'])
})

test('a violation if the primary had the write, or lacked it only before its own invalidation', async () => {
  expect(await rulesBroken(undefined, HAS_OLD)).toEqual(['fills-stay-behind'])
  expect(await rulesBroken(NOTHING, HAS_OLD)).toEqual(['fills-stay-behind'])
  expect(await rulesBroken(NOTHING, undefined)).toEqual(['fills-stay-behind'])
})
