import { expect, test } from 'vitest'
import { answer, newCluster, SECRET, SYSTEM } from '../../../../test/core/fixtures.ts'
import type { Cluster } from '../../../core/cluster/cluster.ts'
import { timelineIn } from '../../../core/position/executed.ts'
import { Position } from '../../../core/position/position.ts'
import { lineageOf } from '../../../core/position/timeline.ts'
import { VirtualClock } from '../../../core/time/virtual-clock.ts'
import { fenceOf } from '../fences/fence-of.ts'
import { Session } from '../session/session.ts'
import { TokenCodec } from './codec.ts'
import { EMPTY_HISTORY } from './history.ts'

const ORIGINS = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h']
const inIncarnation = (incarnation: string) => ORIGINS.map(origin => timelineIn(origin, incarnation))

/** The session of the next request, after writes in all these timelines. */
function carried(timelines: readonly string[]): Session {
  const clock = new VirtualClock()
  const codec = new TokenCodec({ secret: SECRET, clock })
  const writes = Position.of(timelines.map(timeline => ({ lineage: timeline, offset: 9n })))
  const session = new Session({ codec, clock }, codec.encode({ ...EMPTY_HISTORY, writes }, { boundTo: 'ann' }), { user: 'ann' })
  expect(session.history.uncertain).toBe(true)
  return session
}

/** The primary's own origin is the last one. It has inherited the others. */
function numbered(incarnation: string, number: bigint): Cluster {
  const cluster = newCluster(0)
  const applied = new Map(ORIGINS.map(origin => [origin, number]))
  const executed = { server: 'p', own: ['h'], applied, highest: applied }
  cluster.observe(cluster.node('p'), answer('primary', undefined, 0, { epoch: undefined, incarnation, executed }))
  return cluster
}

function inHistory(timelineId: number): Cluster {
  const cluster = newCluster(0)
  cluster.observe(cluster.node('p'), answer('primary', 5, 0, { epoch: timelineId }))
  return cluster
}

/** The kinds of the fences of two reads. The primary serves the first, and tells its position. */
function twoReads(session: Session, cluster: Cluster): readonly string[] {
  const first = fenceOf(session.history, session.guarantee, cluster)
  session.settle(cluster.reached, session.causal.doubts, first.kind === 'possibly-lost' ? first.position : undefined)
  expect(session.history).toEqual({ ...EMPTY_HISTORY, writes: cluster.reached })
  return [first.kind, fenceOf(session.history, session.guarantee, cluster).kind]
}

test('numbered commits that do not fit in a token: a later primary reports once that they may be lost', () => {
  expect(twoReads(carried(inIncarnation('server 1')), numbered('server 2', 5n))).toEqual(['possibly-lost', 'at'])
})

test('numbered commits that do not fit in a token: the same primary settles them, and reports no loss', () => {
  expect(twoReads(carried(inIncarnation('server 1')), numbered('server 1', 9n))).toEqual(['primary', 'at'])
})

test('more timelines than a token holds: the latest is kept, and the loss is reported once', () => {
  const session = carried([1, 2, 3, 9, 10, 11].map(timelineId => lineageOf(SYSTEM, timelineId)))
  expect(session.history.writes.offsetIn(lineageOf(SYSTEM, 11))).toBeDefined()
  expect(twoReads(session, inHistory(11))).toEqual(['possibly-lost', 'at'])
})

test('more incarnations of primaries than a token holds: the loss is reported once', () => {
  const session = carried([1, 2, 3, 4, 5, 6].flatMap(incarnation => inIncarnation(`server ${incarnation}`)))
  expect(twoReads(session, numbered('server 6', 9n))).toEqual(['possibly-lost', 'at'])
})
