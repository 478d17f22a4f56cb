import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { answer, clusterAt, promote, SYSTEM, T1, T2 } from '../../../test/core/fixtures.ts'
import { type Ancestor, Ancestry } from './failover-verdict.ts'
import { lineageOf } from './timeline.ts'

const T3 = lineageOf(SYSTEM, 3)
const exactly = (timeline: string, includedUpTo: bigint): Ancestor => ({ timeline, includedUpTo, exact: true })
const atLeast = (timeline: string, includedUpTo: bigint): Ancestor => ({ timeline, includedUpTo, exact: false })

test('with an exact branch point, offsets up to it are preserved and later ones possibly lost', () => {
  const ancestry = new Ancestry(T2, [exactly(T1, 100n)], true)
  expect([0n, 99n, 100n, 101n].map(offset => ancestry.verdict(T1, offset))).toEqual([
    'preserved',
    'preserved',
    'preserved',
    'possibly-lost',
  ])
})

test('with a lower bound, offsets up to it are preserved and later ones unknown', () => {
  const ancestry = new Ancestry(T2, [atLeast(T1, 100n)])
  expect([100n, 101n].map(offset => ancestry.verdict(T1, offset))).toEqual(['preserved', 'unknown'])
})

test('every offset of the present history is preserved', () => {
  expect(new Ancestry(T2).verdict(T2, 2n ** 63n)).toBe('preserved')
})

test('another system is always foreign; an unlisted history only when all ancestors are listed', () => {
  for (const complete of [false, true]) expect(new Ancestry(T2, [], complete).verdict(lineageOf('8', 1), 1n)).toBe('foreign')
  expect(new Ancestry(T3, [exactly(T1, 100n)], true).verdict(T2, 1n)).toBe('foreign')
  expect(new Ancestry(T3, [exactly(T1, 100n)], false).verdict(T2, 1n)).toBe('unknown')
})

test('after two promotions, an older history is preserved up to the smaller branch point', () => {
  const ancestry = new Ancestry(T1).continuedBy(T2, 100n).continuedBy(T3, 60n)
  // The second promoted node had applied only up to 60. So it has the first history only up to there, too.
  expect([60n, 61n, 100n].map(offset => ancestry.verdict(T1, offset))).toEqual(['preserved', 'unknown', 'unknown'])
  expect([60n, 61n].map(offset => ancestry.verdict(T2, offset))).toEqual(['preserved', 'unknown'])
  const further = new Ancestry(T1).continuedBy(T2, 100n).continuedBy(T3, 160n)
  expect([100n, 101n].map(offset => further.verdict(T1, offset))).toEqual(['preserved', 'unknown'])
  expect([160n, 161n].map(offset => further.verdict(T2, offset))).toEqual(['preserved', 'unknown'])
})

test('an exact branch point becomes a lower bound after the next promotion', () => {
  const ancestry = new Ancestry(T2, [exactly(T1, 100n)], true).continuedBy(T3, 60n)
  expect(ancestry.verdict(T1, 80n)).toBe('unknown')
  expect(ancestry.complete).toBe(false)
})

test('learn keeps exact branch points and the greatest lower bound, in any order', async () => {
  const bound = fc.record({ timeline: fc.constant(T1), includedUpTo: fc.bigInt(0n, 90n), exact: fc.constant(false) })
  await fc.assert(
    fc.property(fc.array(bound), fc.array(bound), fc.boolean(), (before, after, exact) => {
      const ancestry = new Ancestry(T2)
      for (const each of before) ancestry.learn([each], false)
      if (exact) ancestry.learn([exactly(T1, 95n)], false)
      for (const each of after) ancestry.learn([each], false)
      const greatest = [...before, ...after].reduce<bigint | undefined>(
        (most, { includedUpTo }) => (most === undefined || includedUpTo > most ? includedUpTo : most),
        undefined,
      )
      expect(ancestry.ancestor(T1)?.includedUpTo).toBe(exact ? 95n : greatest)
      expect(ancestry.ancestor(T1)?.exact).toBe(greatest === undefined && !exact ? undefined : exact)
    }),
  )
})

test('a promotion in the same incarnation gives a lower bound, one after a restart gives nothing', () => {
  const witness = clusterAt(100, 80)
  promote(witness, 'r1', answer('primary', 120, 1, { epoch: 2 }))
  expect([80n, 81n].map(offset => witness.verdict(T1, offset))).toEqual(['preserved', 'unknown'])
  const other = clusterAt(100, 80)
  promote(other, 'r1', answer('primary', 120, 1, { epoch: 2, incarnation: 'life 2' }))
  expect(other.verdict(T1, 80n)).toBe('unknown')
})

test('a record that arrives after its history was left changes nothing', () => {
  const cluster = clusterAt(100, 80)
  promote(cluster, 'r1', answer('primary', 120, 1, { epoch: 2 }))
  cluster.learnAncestry(T1, [exactly(T1, 999n)], true)
  expect(cluster.verdict(T1, 500n)).toBe('unknown')
  cluster.learnAncestry(T2, [exactly(T1, 90n)], true)
  expect([cluster.verdict(T1, 90n), cluster.verdict(T1, 91n)]).toEqual(['preserved', 'possibly-lost'])
})
