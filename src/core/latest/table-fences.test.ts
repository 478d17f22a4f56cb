import { expect, test } from 'vitest'
import { answer, newCluster } from '../../../test/core/fixtures.ts'
import { NO_FENCE } from '../routing/fence.ts'
import { leastLagMs } from './log-follower.ts'
import { TableFences } from './table-fences.ts'
import { TableMarks } from './table-marks.ts'

const LATEST = { lineage: 'one', incarnation: 'one', offset: 500n }
const marks = new TableMarks(100n)
const fences = new TableFences({} as never, { log: { marksFor: () => marks } } as never)

test('a fence is lowered only if the read has the same tables after the answer as before it', () => {
  const offsetWith = (later: string[] | undefined) => fences.narrowed(LATEST, ['a'], { tables: () => later })?.offset
  expect([['a'], ['b'], ['a', 'b'], undefined].map(offsetWith)).toEqual([100n, undefined, undefined, undefined])
})

test('a read that a busy process would not let wait is a gain only if the replica lags', () => {
  const needsMarksAt = (lagMs: number) => {
    const cluster = newCluster([{ id: 'r' }])
    cluster.observe(cluster.node('p'), answer('primary', 500, 0))
    cluster.observe(cluster.node('r'), answer('replica', 100, 0))
    cluster.node('r').replay.lagMs = lagMs

    const latest = { ...LATEST, lineage: cluster.timeline! }
    const busy = new TableFences({ cluster, clock: { now: () => 0 } } as never, {} as never)
    return busy.flagged(NO_FENCE, latest, {}, () => true).needsMarks
  }
  expect([0, 2].map(needsMarksAt)).toEqual([undefined, true])
})

test('a read that could have waited for the replica is no gain, unless commits come too often for that', () => {
  const gainsAt = (waitMs: number, commitEveryMs: number) => {
    let now = 0
    const replica = { role: 'replica', usable: true, weight: 1, replay: { lagMs: waitMs } }
    const cluster = { nodes: [replica], expectedWaitMs: () => waitMs }
    const fences = new TableFences({ cluster, clock: { now: () => now } } as never, {} as never)
    const isGain = (offset: bigint) => fences.flagged(NO_FENCE, { ...LATEST, offset }, {}, () => false).needsMarks === true

    // Two reads for each commit.
    return [1n, 2n, 3n].flatMap(offset => {
      now += commitEveryMs
      return [isGain(offset), isGain(offset)].filter(Boolean)
    }).length
  }

  expect([2, 8, 12].map(waitMs => gainsAt(waitMs, 100))).toEqual([0, 0, 6])
  expect([2, 8, 12].map(waitMs => gainsAt(waitMs, 4))).toEqual([0, 4, 6])
})

test('a replica in another region does not hide the lag of the nearby one', () => {
  const replica = (region: string, lagMs: number) => ({ region, role: 'replica', usable: true, weight: 1, replay: { lagMs } })
  const lagOf = (region: string | undefined, ...nodes: object[]) => leastLagMs({ region, nodes } as never)

  expect(lagOf('here', replica('here', 200), replica('far', 0))).toBe(200)
  expect(lagOf('here', replica('far', 30))).toBe(30)
  expect(lagOf(undefined, replica('here', 200), replica('far', 0))).toBe(0)
})
