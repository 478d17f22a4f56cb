import { expect, test } from 'vitest'
import { answer, clusterAt, newCluster } from '../../../test/core/fixtures.ts'
import type { Observation } from '../position/timeline.ts'

test.each<[string, Partial<Observation>, Partial<Observation>, number]>([
  ['reports its age', {}, { replayAgeMs: 90_000 }, 90_000],
  ['has no WAL receiver', {}, { replayAgeMs: 90_000, epoch: undefined }, 90_000],
  ['has stopped at an unknown time', {}, { replayAgeMs: Number.POSITIVE_INFINITY }, 32_000],
  ['reports nothing', {}, {}, 0],
  ['has everything of a quiet primary', {}, { replayAgeMs: 90_000, applied: 100n }, 0],
  ['lacks only unflushed WAL', { flushed: 50n }, { replayAgeMs: 90_000 }, 0],
  ['awaits the rest of a record', { flushed: 60n }, { replayAgeMs: 90_000, tornAt: 60n }, 0],
  ['has not got the flushed rest of a record', { flushed: 70n }, { replayAgeMs: 90_000, tornAt: 60n }, 90_000],
  ['has not applied a record that ends with its page', { flushed: 100n }, { replayAgeMs: 90_000, tornAt: 100n }, 90_000],
])('a new process estimates the lag of a replica that %s', (_, ofPrimary, ofReplica, behindMs) => {
  const cluster = newCluster(1)
  cluster.resume(() => {
    cluster.observe(cluster.node('r1'), answer('replica', 50, 0, ofReplica))
    cluster.observe(cluster.node('p'), answer('primary', 100, 0, ofPrimary))
  })
  expect(cluster.node('r1').servers.behindMs).toBe(behindMs)
})

test("once the replica has a position that this process has seen, only the process's clock counts", () => {
  const cluster = clusterAt(100, 50)
  cluster.observe(cluster.node('p'), answer('primary', 200, 500))
  cluster.observe(cluster.node('r1'), answer('replica', 100, 700, { replayAgeMs: 90_000 }))
  expect(cluster.node('r1').servers.behindMs).toBe(200)
})

test('a lag of 40 s shows under 500 commits a second', () => {
  const cluster = clusterAt(0, 0)
  for (let at = 2; at <= 60_000; at += 2) cluster.log.record(at, BigInt(at))
  cluster.observe(cluster.node('r1'), answer('replica', 20_000, 60_000))
  expect(cluster.node('r1').servers.behindMs).toBeGreaterThan(34_000)
  expect(cluster.node('r1').servers.behindMs).toBeLessThanOrEqual(40_000)
})
