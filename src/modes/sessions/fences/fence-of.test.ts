import { describe, expect, test } from 'vitest'
import { answer, clusterAt, newCluster, promote, T1, T2 } from '../../../../test/core/fixtures.ts'
import { Position } from '../../../core/position/position.ts'
import { type Fence, isLeftMeanwhile, isReplaced } from '../../../core/routing/fence.ts'
import { EMPTY_HISTORY, type History, UNCERTAIN_HISTORY } from '../token/history.ts'
import { fenceOf } from './fence-of.ts'

const wrote = (writes: Position, other: Partial<History> = {}): History => ({ ...EMPTY_HISTORY, writes, ...other })
const at = (timeline: string, offset: bigint) => Position.at(timeline, offset)

test('a session that has done nothing has no fence', () => {
  expect(fenceOf(EMPTY_HISTORY, 'read-your-writes', clusterAt(10, 10))).toEqual({ kind: 'none' })
})

test('the fence contains the writes, and the reads only for monotonic reads', () => {
  const cluster = clusterAt(10, 10)
  const history = wrote(at(T1, 5n), { reads: at(T1, 8n) })
  expect(fenceOf(history, 'read-your-writes', cluster)).toEqual({ kind: 'at', lineage: T1, offset: 5n })
  expect(fenceOf(history, 'monotonic-reads', cluster)).toEqual({ kind: 'at', lineage: T1, offset: 8n })
  const onlyRead = { ...EMPTY_HISTORY, reads: at(T1, 8n) }
  expect(fenceOf(onlyRead, 'read-your-writes', cluster)).toEqual({ kind: 'none' })
  expect(fenceOf(onlyRead, 'monotonic-reads', cluster)).toEqual({ kind: 'at', lineage: T1, offset: 8n })
})

test('an uncertain session needs the primary, whatever positions it has', () => {
  expect(fenceOf(UNCERTAIN_HISTORY, 'read-your-writes', clusterAt(10, 10))).toEqual({ kind: 'primary' })
  expect(fenceOf(wrote(at(T1, 5n), { uncertain: true }), 'read-your-writes', clusterAt(10, 10))).toEqual({
    kind: 'primary',
    position: at(T1, 5n),
  })
})

test('an offset of an unrelated history is never compared as a number, but possibly lost', () => {
  const position = at(T2, 1n)
  const fence = fenceOf(wrote(position), 'read-your-writes', clusterAt(10, 10))
  expect(fence).toEqual({ kind: 'possibly-lost', position, verdict: 'unknown' })
})

test('a position in two histories is possibly lost, even if one is the present history', () => {
  const fence = fenceOf(wrote(at(T1, 1n).join(at(T2, 1n))), 'read-your-writes', clusterAt(10, 10))
  expect(fence).toEqual({ kind: 'possibly-lost', position: at(T2, 1n), verdict: 'unknown' })
})

test('an uncertain session with a position of another history also learns of the loss', () => {
  const position = at(T2, 1n)
  const fence = fenceOf(wrote(position, { uncertain: true }), 'read-your-writes', clusterAt(10, 10))
  expect(fence).toEqual({ kind: 'possibly-lost', position, verdict: 'unknown' })
})

test("before a primary is known, the token's history counts as the present one", () => {
  const cluster = newCluster(1)
  cluster.observe(cluster.node('r1'), answer('replica', 10, 0))
  expect(fenceOf(wrote(at(T1, 5n)), 'read-your-writes', cluster)).toEqual({ kind: 'at', lineage: T1, offset: 5n })
})

describe('a position of an older history', () => {
  /** A cluster after a promotion: history 2 continues history 1 exactly from offset 80. The old primary is gone. */
  function promoted(exact = true) {
    const cluster = clusterAt(100, 80, 50)
    cluster.lose(cluster.node('p'), { reason: 'cut' })
    promote(cluster, 'r1', answer('primary', 200, 1, { epoch: 2 }))
    if (exact) cluster.learnAncestry(T2, [{ timeline: T1, includedUpTo: 80n, exact: true }], true)
    return cluster
  }
  const fence = (history: History, cluster = promoted(), scopes?: readonly number[]) =>
    fenceOf(history, 'read-your-writes', cluster, scopes)

  test('is translated into the present history when preserved', () => {
    expect(fence(wrote(at(T1, 80n)))).toEqual({ kind: 'at', lineage: T2, offset: 80n })
    expect(fence(wrote(at(T1, 70n).join(at(T2, 120n))))).toEqual({ kind: 'at', lineage: T2, offset: 120n })
    // The branch point may also come from the router's own observations.
    expect(fence(wrote(at(T1, 80n)), promoted(false))).toEqual({ kind: 'at', lineage: T2, offset: 80n })
    expect(fence(wrote(at(T1, 80n), { uncertain: true }))).toEqual({ kind: 'primary', position: at(T2, 80n) })
  })

  test('is reported with its verdict when not preserved, certain verdicts first', () => {
    expect(fence(wrote(at(T1, 81n)))).toEqual({ kind: 'possibly-lost', position: at(T1, 81n), verdict: 'possibly-lost' })
    expect(fence(wrote(at(T1, 81n)), promoted(false))).toMatchObject({ kind: 'possibly-lost', verdict: 'unknown' })
    expect(fence(wrote(at('8/1', 5n)))).toMatchObject({ kind: 'possibly-lost', verdict: 'foreign' })
    expect(fence(wrote(at('8/1', 5n).join(at(T1, 81n))))).toMatchObject({ verdict: 'possibly-lost' })
    expect(fence(wrote(at('8/1', 5n).join(at(T1, 81n))), promoted(false))).toMatchObject({ verdict: 'foreign' })
    // The lost position contains no preserved entry.
    const both = wrote(at('8/1', 5n).join(at(T1, 70n)))
    expect(fence(both)).toEqual({ kind: 'possibly-lost', position: at('8/1', 5n), verdict: 'foreign' })
  })

  test('is checked again when a failover happens during the read, also for an uncertain session', () => {
    const before = clusterAt(100, 80, 50)
    for (const uncertain of [false, true]) {
      const fenceThen = (offset: bigint) => fence(wrote(at(T1, offset), { uncertain }), before)
      expect([fenceThen(80n), fenceThen(81n)].map(each => isLeftMeanwhile(each, before, undefined))).toEqual([false, false])
      expect([fenceThen(80n), fenceThen(81n)].map(each => isLeftMeanwhile(each, promoted(), undefined))).toEqual([false, true])
    }
  })

  test('is not proven by a server that has stopped being the primary during the read', () => {
    const cluster = clusterAt(100, 80)
    const primary = cluster.node('p')
    for (const uncertain of [false, true]) {
      const fence = fenceOf(wrote(at(T1, 81n), { uncertain }), 'read-your-writes', cluster)
      expect(isReplaced(fence, cluster, primary)).toBe(false)
    }
    promote(cluster, 'r1', answer('primary', 200, 1, { epoch: 2 }))
    const sent = (fence: Fence) => isReplaced(fence, cluster, primary)
    expect([sent({ kind: 'primary' }), sent({ kind: 'at', lineage: T2, offset: 81n })]).toEqual([true, true])
    expect([sent({ kind: 'none' }), sent({ kind: 'at', lineage: T1, offset: 81n })]).toEqual([false, false])
  })

  test('counts only for reads of its scope', () => {
    const history = { ...EMPTY_HISTORY, marks: new Map([[1, at(T1, 81n)]]) }
    expect(fence(history, promoted(), [1])).toMatchObject({ kind: 'possibly-lost' })
    expect(fence(history)).toMatchObject({ kind: 'possibly-lost' })
    expect(fence(history, promoted(), [2])).toEqual({ kind: 'none' })
  })
})

describe('a position of a later history than this router has heard of', () => {
  test('is kept as it is while no primary is usable: a node that follows that history may serve', () => {
    const cluster = clusterAt(100, 100)
    cluster.lose(cluster.node('p'), { reason: 'cut' })
    expect(fenceOf(wrote(at(T2, 5n)), 'read-your-writes', cluster)).toEqual({ kind: 'at', lineage: T2, offset: 5n })
    // A history of another system is foreign, not later.
    expect(fenceOf(wrote(at('8/2', 5n)), 'read-your-writes', cluster)).toMatchObject({ verdict: 'foreign' })
  })

  test('is possibly lost while the older primary goes on', () => {
    expect(fenceOf(wrote(at(T2, 5n)), 'read-your-writes', clusterAt(100, 100))).toMatchObject({ kind: 'possibly-lost' })
  })
})
