/** Tests of the rungs sticky, sessionCache and primary. `strategies/rungs.test.ts` has the other rungs. */
import { describe, expect, test } from 'vitest'
import { answer, clusterAt, newCluster, promote, readBy, T1, T2 } from '../../../test/core/fixtures.ts'
import type { Cluster } from '../../core/cluster/cluster.ts'
import { WaitingRoom } from '../../core/cluster/waiting-room.ts'
import type { NodeConfig } from '../../core/node/node.ts'
import { Position } from '../../core/position/position.ts'
import { type Fence, NO_FENCE } from '../../core/routing/fence.ts'
import { type Rung, rulesOf, type Situation, type Step } from '../../core/routing/ladder.ts'
import { primary } from '../../core/routing/primary.ts'
import { ConfigurationError } from '../../core/support/errors.ts'
import { VirtualClock } from '../../core/time/virtual-clock.ts'
import { Router } from '../../core/walk/router.ts'
import type { CacheEntry } from '../session-cache/cache-entry.ts'
import { sessionCache } from '../session-cache/session-cache.ts'
import { replica } from './replica.ts'
import { sticky } from './sticky.ts'

const at = (offset: number, timeline = T1): Fence => ({ kind: 'at', lineage: timeline, offset: BigInt(offset) })
const PRIMARY: Fence = { kind: 'primary' }
const LOST: Fence = { kind: 'possibly-lost', position: Position.at(T1, 80n), verdict: 'possibly-lost' }

function step(rung: Rung, cluster: Cluster, fence: Fence, other: Partial<Situation> = {}): Step {
  const rest = {
    excluded: undefined,
    fallbacksInFlight: 0,
    ownInFlight: 0,
    pinShare: 0,
    writeQuorum: () => 1,
    cached: undefined,
    turn: 0,
  }
  return rulesOf(rung).step({ cluster, fence, now: 10, ...rest, ...other })
}
function take(rung: Rung, cluster: Cluster, fence: Fence, other?: Partial<Situation>): string {
  const taken = step(rung, cluster, fence, other)
  if (taken === undefined) return 'pass'
  return taken.kind === 'node' ? taken.id : taken.kind
}

/** A cluster in these regions: the primary is at 100, each replica at the given offset. */
function regions(own: string | undefined, primaryRegion: string, ...replicas: readonly [NodeConfig, number][]): Cluster {
  const cluster = newCluster([{ id: 'main', region: primaryRegion }, ...replicas.map(([config]) => config)], own)
  cluster.observe(cluster.node('main'), answer('primary', 100, 0))
  for (const [{ id }, applied] of replicas) cluster.observe(cluster.node(id), answer('replica', applied, 0))
  return cluster
}

describe('sticky', () => {
  test('reads from the primary until every replica has the write; passes without a fence', () => {
    expect(take(sticky(), clusterAt(100, 50, 50), at(80))).toBe('p')
    expect(take(sticky(), clusterAt(100, 100, 50), at(80))).toBe('p')
    expect(take(sticky(), clusterAt(100, 50, 100), at(80))).toBe('p')
    expect(take(sticky(), clusterAt(100, 80, 80), at(80))).toBe('pass')
    for (const fence of [NO_FENCE, PRIMARY, LOST]) expect(take(sticky(), clusterAt(100, 50, 50), fence)).toBe('pass')
    // Control: the rung `replica` serves as soon as the first replica has the write.
    expect(take(replica(), clusterAt(100, 100, 50), at(80))).toBe('r1')
  })

  test('ignores a replica that is down, until it is back', () => {
    const cluster = clusterAt(100, 100, 50)
    const slow = cluster.node('r2')
    expect(take(sticky(), cluster, at(80), { excluded: new Set([slow]) })).toBe('pass')
    cluster.lose(slow, { reason: 'cut' })
    expect(take(sticky(), cluster, at(80))).toBe('pass')
    cluster.observe(slow, answer('replica', 50, 1))
    expect(take(sticky(), cluster, at(80))).toBe('p')
    // A replica that does not report its position counts as one without the write.
    const silent = clusterAt(100, 100, 100)
    silent.observe(silent.node('r2'), answer('replica', undefined, 1, { incarnation: 'life 2' }))
    expect(take(sticky(), silent, at(80))).toBe('p')
  })

  test("only replicas of the router's own region count, if there are any", () => {
    const near = (applied: number): [NodeConfig, number] => [{ id: 'near', region: 'eu' }, applied]
    const far = (applied: number): [NodeConfig, number] => [{ id: 'far', region: 'us' }, applied]
    expect(take(sticky(), regions('eu', 'us', near(100), far(50)), at(80))).toBe('pass')
    expect(take(sticky(), regions('eu', 'us', near(50), far(100)), at(80))).toBe('main')
    // Without a replica in the router's region, or without a region, all replicas count.
    expect(take(sticky(), regions('ap', 'us', near(100), far(50)), at(80))).toBe('main')
    expect(take(sticky(), regions(undefined, 'us', near(100), far(50)), at(80))).toBe('main')
    // The only replica of the router's region is down, so the other ones would serve and must have the
    // write.
    const lost = regions('eu', 'us', near(100), far(50))
    lost.lose(lost.node('near'), { reason: 'cut' })
    expect(take(sticky(), lost, at(80))).toBe('main')
  })

  test('respects its share of the reads and the limit of reads in flight', () => {
    const cluster = clusterAt(100, 50)
    const within = (other: Partial<Situation>, rung = sticky({ maxShare: 0.2, maxInFlight: 3 })) =>
      take(rung, cluster, at(80), other)
    expect([within({ pinShare: 0.19 }), within({ pinShare: 0.2 })]).toEqual(['p', 'pass'])
    expect([within({ fallbacksInFlight: 2 }), within({ fallbacksInFlight: 3 })]).toEqual(['p', 'pass'])
    expect([within({ pinShare: 0.49 }, sticky()), within({ pinShare: 0.5 }, sticky())]).toEqual(['p', 'pass'])
    expect(within({ pinShare: 0 }, sticky({ maxShare: 0 }))).toBe('pass')
  })

  test('to the region: any node there that has the write, otherwise the primary', () => {
    const rung = sticky({ to: 'region' })
    const same = (applied: number): [NodeConfig, number] => [{ id: 'same', region: 'us' }, applied]
    const other = (applied: number): [NodeConfig, number] => [{ id: 'other', region: 'eu' }, applied]
    expect(take(rung, regions('eu', 'us', same(100), other(50)), at(80))).toBe('same')
    expect(take(rung, regions(undefined, 'us', same(50), other(100)), at(80))).toBe('main')
    expect(take(sticky(), regions('eu', 'us', same(100), other(50)), at(80))).toBe('main')
    // `maxShare` limits reads on the primary, not reads on replicas of its region.
    const bounded = sticky({ to: 'region', maxShare: 0 })
    expect(take(bounded, regions('eu', 'us', same(100), other(50)), at(80))).toBe('same')
    expect(take(bounded, regions(undefined, 'us', same(50), other(100)), at(80))).toBe('pass')
    // Several servers share this address. The next read could reach another one, so a session cannot stick
    // to it.
    const hidden = regions('eu', 'us', [{ id: 'readers', region: 'us', balanced: true }, 100], other(50))
    expect(take(rung, hidden, at(80))).toBe('main')
  })

  test('after a promotion that kept the write, reads from the new primary', () => {
    const cluster = clusterAt(100, 90, 50)
    promote(cluster, 'r1', answer('primary', 100, 1, { epoch: 2 }))
    cluster.observe(cluster.node('r2'), answer('replica', 50, 1, { epoch: 2 }))
    expect(take(sticky(), cluster, at(80, T2))).toBe('r1')
  })

  test('refuses settings that cannot work', () => {
    for (const make of [
      () => sticky({ to: 'tab' as 'node' }),
      () => sticky({ maxShare: -0.1 }),
      () => sticky({ maxShare: Number.NaN }),
      () => sticky({ maxInFlight: 0 }),
      () => sessionCache({ ttlMs: 0 }),
    ]) {
      expect(make).toThrow(ConfigurationError)
    }
  })

  test('sends about the configured share of the reads to the primary, and the rest to the next rung', async () => {
    const cluster = clusterAt(100, 100, 50)
    const clock = new VirtualClock()
    const router = new Router(cluster, new WaitingRoom(cluster, clock), clock)
    const served: string[] = []
    const ladder = [sticky({ maxShare: 0.25 }), replica()]
    for (let i = 0; i < 6_000; i++) {
      const request = { fence: at(80), ladder, guarantee: 'read-your-writes' } as const
      const { outcome } = await readBy(router, request, async node => node.id)
      served.push(outcome.rung)
    }
    const share = served.slice(3_000).filter(rung => rung === 'sticky').length / 3_000
    expect(share).toBeCloseTo(0.25, 1)
    expect(new Set(served)).toEqual(new Set(['sticky', 'replica']))
    // Reads without a fence do not count towards the share of `sticky`, so the share falls again.
    const free = { fence: NO_FENCE, ladder, guarantee: undefined }
    for (let i = 0; i < 3_000; i++) await readBy(router, free, async node => node.id)
    const again = await readBy(router, { ...free, fence: at(80) }, async node => node.id)
    expect(again.outcome.rung).toBe('sticky')
  })
})

describe('sessionCache', () => {
  const entry = (offset: number, storedAt = 0): CacheEntry => ({ rows: [], position: Position.at(T1, BigInt(offset)), storedAt })
  const serve = (cluster: Cluster, cached: CacheEntry | undefined, other: Partial<Situation> = {}, fence = at(80)) =>
    take(sessionCache({ ttlMs: 100 }), cluster, fence, { cached, ...other })

  test("serves the author's value while no replica has the write", () => {
    expect(serve(clusterAt(100, 50, 50), entry(80))).toBe('cached')
    expect(serve(clusterAt(100, 50, 50), undefined)).toBe('pass')
  })

  test('stops when a replica has the write', () => {
    expect(serve(clusterAt(100, 50, 80), entry(80))).toBe('pass')
    // The replica has what this read needs, but not yet the write that the value shows.
    expect(serve(clusterAt(100, 50, 80), entry(90))).toBe('cached')
  })

  test('goes on while the replica with the write is down', () => {
    const cluster = clusterAt(100, 50, 80)
    expect(serve(cluster, entry(80), { excluded: new Set([cluster.node('r2')]) })).toBe('cached')
    cluster.lose(cluster.node('r2'), { reason: 'cut' })
    expect(serve(cluster, entry(80))).toBe('cached')
  })

  test('stops when the value has expired', () => {
    const now = (at: number) => serve(clusterAt(100, 50), entry(80, 1_000), { now: at })
    expect([now(1_000), now(1_099), now(1_100)]).toEqual(['cached', 'cached', 'pass'])
  })

  test('does not serve an uncertain session or a possibly lost write', () => {
    for (const fence of [PRIMARY, LOST]) expect(serve(clusterAt(100, 50, 50), entry(80), {}, fence)).toBe('pass')
  })
})

describe('the primary and a fence of a later history', () => {
  test('the primary of an older history does not serve it, because it is outdated', () => {
    const cluster = clusterAt(100, 50)
    for (const rung of [primary(), sticky()]) {
      expect(take(rung, cluster, at(1, T2)), rung.name).toBe('pass')
      expect(take(rung, cluster, at(80)), rung.name).toBe('p')
    }
  })

  test('the primary of that history serves as soon as it is known', () => {
    const cluster = clusterAt(100, 50)
    promote(cluster, 'r1', answer('primary', 60, 1, { epoch: 2 }))
    expect(take(primary(), cluster, at(1, T2))).toBe('r1')
    // For an older history the new primary still serves. Whether the write was kept is decided by the fence.
    expect(take(primary(), cluster, at(1, T1))).toBe('r1')
  })
})
