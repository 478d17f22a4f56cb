import { describe, expect, test } from 'vitest'
import { answer, clusterAt, newCluster, promote, T1, T2 } from '../../../test/core/fixtures.ts'
import type { Cluster } from '../../core/cluster/cluster.ts'
import type { NodeConfig } from '../../core/node/node.ts'
import { Position } from '../../core/position/position.ts'
import { type Fence, NO_FENCE } from '../../core/routing/fence.ts'
import { type Rung, rulesOf, type Situation, type Step } from '../../core/routing/ladder.ts'
import { primary } from '../../core/routing/primary.ts'
import { ConfigurationError } from '../../core/support/errors.ts'
import { sessionCache } from '../session-cache/session-cache.ts'
import { NotReadyError, notReady, stale } from './degrade.ts'
import { replica } from './replica.ts'
import { wait } from './wait.ts'

const at = (offset: number, timeline = T1): Fence => ({ kind: 'at', lineage: timeline, offset: BigInt(offset) })
const PRIMARY: Fence = { kind: 'primary' }
const LOST: Fence = { kind: 'possibly-lost', position: Position.at(T2, 1n), verdict: 'foreign' }

function situation(cluster: Cluster, fence: Fence, other: Partial<Situation> = {}): Situation {
  const rest = {
    excluded: undefined,
    fallbacksInFlight: 0,
    ownInFlight: 0,
    pinShare: 0,
    writeQuorum: () => 1,
    cached: undefined,
    turn: 0,
  }
  return { cluster, fence, now: 10, ...rest, ...other }
}

/** Describes a step in one word. */
function word(step: Step): string {
  if (step === undefined) return 'pass'
  return step.kind === 'node' ? step.id : step.kind
}
const take = (rung: Rung, cluster: Cluster, fence: Fence, other?: Partial<Situation>) =>
  word(rulesOf(rung).step(situation(cluster, fence, other)))

/** A cluster of replicas that are all at 100, with these settings. */
function equalReplicas(configs: readonly NodeConfig[], region?: string): Cluster {
  const cluster = newCluster(configs, region)
  cluster.observe(cluster.node('p'), answer('primary', 100, 0))
  for (const { id } of configs) cluster.observe(cluster.node(id), answer('replica', 100, 0))
  return cluster
}

const clusters: Record<string, () => Cluster> = {
  'caught up': () => clusterAt(100, 100),
  behind: () => clusterAt(100, 50),
  'replica lost': () => {
    const cluster = clusterAt(100, 100)
    cluster.lose(cluster.node('r1'), { reason: 'cut' })
    return cluster
  },
  'primary lost': () => {
    const cluster = clusterAt(100, 100)
    cluster.lose(cluster.node('p'), { reason: 'cut' })
    return cluster
  },
  'replica of another system': () => {
    const cluster = clusterAt(100, 100)
    cluster.observe(cluster.node('r1'), answer('replica', 900, 1, { system: '8', incarnation: 'other' }))
    return cluster
  },
  'replica promoted': () => {
    const cluster = clusterAt(100, 100)
    promote(cluster, 'r1', answer('primary', 100, 1, { epoch: 2 }))
    return cluster
  },
  'two primaries': () => {
    const cluster = newCluster(1)
    cluster.resume(() => {
      cluster.observe(cluster.node('p'), answer('primary', 100, 0))
      cluster.observe(cluster.node('r1'), answer('primary', 100, 0, { epoch: 2 }))
    })
    return cluster
  },
  'old primary is back': () => {
    const cluster = clusterAt(100, 100)
    promote(cluster, 'r1', answer('primary', 100, 1, { epoch: 2 }))
    cluster.observe(cluster.node('p'), answer('primary', 500, 2))
    return cluster
  },
  'position of the replica not known': () => {
    const cluster = clusterAt(100, 100)
    cluster.observe(cluster.node('r1'), answer('replica', undefined, 1, { incarnation: 'life 2' }))
    return cluster
  },
  'nothing heard of': () => newCluster(1),
}

describe('what each rung does in each situation', () => {
  //                                   fence:     none   at 80  primary lost
  test.each<[string, string[], string[], string[], string[]]>([
    ['caught up', ['r1', 'r1', 'pass', 'pass'], ['pass', 'wait', 'pass', 'pass'], ['p', 'p', 'p', 'p'], ['r1', 'r1', 'r1', 'r1']],
    [
      'behind',
      ['r1', 'pass', 'pass', 'pass'],
      ['pass', 'wait', 'pass', 'pass'],
      ['p', 'p', 'p', 'p'],
      ['pass', 'pass', 'pass', 'pass'],
    ],
    [
      'replica lost',
      ['pass', 'pass', 'pass', 'pass'],
      ['pass', 'pass', 'pass', 'pass'],
      ['p', 'p', 'p', 'p'],
      ['pass', 'pass', 'pass', 'pass'],
    ],
    [
      'primary lost',
      ['r1', 'r1', 'pass', 'pass'],
      ['pass', 'wait', 'pass', 'pass'],
      ['pass', 'pass', 'pass', 'pass'],
      ['r1', 'r1', 'r1', 'r1'],
    ],
    [
      'replica of another system',
      ['pass', 'pass', 'pass', 'pass'],
      ['pass', 'pass', 'pass', 'pass'],
      ['p', 'p', 'p', 'p'],
      ['pass', 'pass', 'pass', 'pass'],
    ],
    [
      'replica promoted',
      ['pass', 'pass', 'pass', 'pass'],
      ['pass', 'pass', 'pass', 'pass'],
      ['r1', 'r1', 'r1', 'r1'],
      ['pass', 'pass', 'pass', 'pass'],
    ],
    [
      'two primaries',
      ['pass', 'pass', 'pass', 'pass'],
      ['pass', 'pass', 'pass', 'pass'],
      ['pass', 'pass', 'pass', 'pass'],
      ['pass', 'pass', 'pass', 'pass'],
    ],
    [
      'old primary is back',
      ['pass', 'pass', 'pass', 'pass'],
      ['pass', 'pass', 'pass', 'pass'],
      ['r1', 'r1', 'r1', 'r1'],
      ['pass', 'pass', 'pass', 'pass'],
    ],
    [
      'position of the replica not known',
      ['r1', 'pass', 'pass', 'pass'],
      ['pass', 'vain', 'pass', 'pass'],
      ['p', 'p', 'p', 'p'],
      ['pass', 'pass', 'pass', 'pass'],
    ],
    [
      'nothing heard of',
      ['pass', 'pass', 'pass', 'pass'],
      ['pass', 'pass', 'pass', 'pass'],
      ['pass', 'pass', 'pass', 'pass'],
      ['pass', 'pass', 'pass', 'pass'],
    ],
  ])('%s', (name, byReplica, byWait, byPrimary, byStale) => {
    const cluster = clusters[name]!()
    const steps = (rung: Rung) => [NO_FENCE, at(80), PRIMARY, LOST].map(fence => take(rung, cluster, fence))
    expect(steps(replica())).toEqual(byReplica)
    expect(steps(wait())).toEqual(byWait)
    expect(steps(primary())).toEqual(byPrimary)
    // The log of the primary was recorded at time 0, so at time 10 the staleness is 10.
    expect(steps(stale({ maxLagMs: 10 }))).toEqual(byStale)
    expect(steps(notReady())).toEqual(['refusal', 'refusal', 'refusal', 'refusal'])
  })

  test('no node satisfies a fence of another history, however great its offset is', () => {
    expect(take(replica(), clusterAt(100, 100), at(1, T2))).toBe('pass')
    expect(take(wait(), clusterAt(100, 100), at(1, T2))).toBe('vain')
  })

  test('no rung names a node again that has failed this read', () => {
    const cluster = clusterAt(100, 100)
    const excluded = new Set(cluster.nodes)
    for (const rung of [replica(), wait(), primary(), stale({ maxLagMs: 1_000 })]) {
      expect(take(rung, cluster, at(80), { excluded }), rung.name).toBe('pass')
    }
  })
})

describe('replica', () => {
  const pick = (cluster: Cluster, other?: Partial<Situation>) => take(replica(), cluster, at(100), other)

  test('serves only from replicas that have applied the fence', () => {
    const cluster = clusterAt(100, 99, 100, 98)
    for (let turn = 0; turn < 8; turn++) expect(pick(cluster, { turn })).toBe('r2')
  })

  test('equal replicas take turns', () => {
    const cluster = clusterAt(100, 100, 100, 100)
    const picked = Array.from({ length: 8 }, (_, turn) => pick(cluster, { turn }))
    expect(picked).toEqual(['r1', 'r1', 'r2', 'r3', 'r1', 'r1', 'r2', 'r3'])
  })

  test('prefers the own region, then the fewest reads in flight, before latency', () => {
    const cluster = equalReplicas(
      [
        { id: 'near', region: 'eu' },
        { id: 'far', region: 'us' },
      ],
      'eu',
    )
    cluster.node('far').health.noteLatency(100)
    Object.assign(cluster.node('near').load, { inFlight: 2 })
    Object.assign(cluster.node('far').load, { inFlight: 1 })
    for (let turn = 0; turn < 3; turn++) expect(pick(cluster, { turn })).toBe('near')
    const same = equalReplicas([{ id: 'a' }, { id: 'b' }])
    same.node('b').health.noteLatency(100)
    Object.assign(same.node('a').load, { inFlight: 2 })
    Object.assign(same.node('b').load, { inFlight: 1 })
    for (let turn = 0; turn < 3; turn++) expect(pick(same, { turn })).toBe('b')
  })

  test('a replica of weight 3 gets three times as many reads as one of weight 1', () => {
    const cluster = equalReplicas([
      { id: 'light', weight: 1 },
      { id: 'heavy', weight: 3 },
    ])
    for (let turn = 0; turn < 40; turn++) cluster.node(pick(cluster, { turn })).load.noteWorkStarted()
    expect([cluster.node('light').load.inFlight, cluster.node('heavy').load.inFlight]).toEqual([10, 30])
  })

  test('prefers the own region before latency', () => {
    const cluster = equalReplicas([{ id: 'us', region: 'us' }, { id: 'eu', region: 'eu' }, { id: 'none' }], 'eu')
    Object.assign(cluster.node('us').health, { latencyMs: 1 })
    Object.assign(cluster.node('eu').health, { latencyMs: 90 })
    for (let turn = 0; turn < 4; turn++) expect(pick(cluster, { turn })).toBe('eu')
  })

  test('then prefers the nearest; latencies within a quarter count as equal', () => {
    const cluster = equalReplicas([{ id: 'a' }, { id: 'b' }])
    Object.assign(cluster.node('a').health, { latencyMs: 10 })
    Object.assign(cluster.node('b').health, { latencyMs: 7 })
    const picked = () => new Set(Array.from({ length: 6 }, (_, turn) => pick(cluster, { turn })))
    expect(picked()).toEqual(new Set(['b']))
    Object.assign(cluster.node('b').health, { latencyMs: 9 })
    expect(picked()).toEqual(new Set(['a', 'b']))
  })

  test('uses a shared address only when no replica is proven, because the engine checks the server later', () => {
    const cluster = equalReplicas([{ id: 'reader', balanced: true }, { id: 'r1' }])
    for (let turn = 0; turn < 4; turn++) expect(pick(cluster, { turn })).toBe('r1')
    expect(take(replica(), cluster, at(101))).toBe('reader')
    expect(take(replica(), cluster, PRIMARY)).toBe('pass')
  })
})

describe('wait', () => {
  test('is skipped when no replica is expected to catch up in time', () => {
    const cluster = clusterAt(100, 50)
    Object.assign(cluster.node('r1').replay, { lagMs: 200 })
    expect(take(wait({ budgetMs: 50 }), cluster, at(100))).toBe('vain')
    expect(take(wait({ budgetMs: 250 }), cluster, at(100))).toBe('wait')
  })

  test('one replica that is expected in time is enough, unless it is excluded', () => {
    const cluster = clusterAt(100, 50, 50)
    Object.assign(cluster.node('r1').replay, { lagMs: 200 })
    expect(take(wait(), cluster, at(100))).toBe('wait')
    expect(take(wait(), cluster, at(100), { excluded: new Set([cluster.node('r2')]) })).toBe('vain')
  })

  test('returns its budget', () => {
    expect(rulesOf(wait({ budgetMs: 7 })).step(situation(clusterAt(100, 50), at(80)))).toEqual({ kind: 'wait', budgetMs: 7 })
    expect(rulesOf(wait()).step(situation(clusterAt(100, 50), at(80)))).toEqual({ kind: 'wait', budgetMs: 50 })
  })
})

describe('primary', () => {
  test('serves while it has room', () => {
    const cluster = clusterAt(100, 50)
    expect(take(primary({ maxInFlight: 2 }), cluster, at(80), { fallbacksInFlight: 1 })).toBe('p')
    expect(take(primary({ maxInFlight: 2 }), cluster, at(80), { fallbacksInFlight: 2 })).toBe('turn')
    expect(take(primary({ maxInFlight: 2, turnMs: 0 }), cluster, at(80), { fallbacksInFlight: 2 })).toBe('pass')
    expect(take(primary(), cluster, at(80), { fallbacksInFlight: 63 })).toBe('p')
    expect(take(primary(), cluster, at(80), { fallbacksInFlight: 64 })).toBe('turn')
  })
})

describe('stale', () => {
  test('serves from the freshest replica within the limit', () => {
    const cluster = clusterAt(0, 0, 0)
    cluster.observe(cluster.node('p'), answer('primary', 100, 100))
    cluster.observe(cluster.node('p'), answer('primary', 200, 200))
    cluster.observe(cluster.node('p'), answer('primary', 300, 300))
    cluster.observe(cluster.node('r1'), answer('replica', 100, 301))
    cluster.observe(cluster.node('r2'), answer('replica', 200, 301))
    const fence = at(300)
    expect(take(stale({ maxLagMs: 500 }), cluster, fence, { now: 310 })).toBe('r2')
    expect(take(stale({ maxLagMs: 110 }), cluster, fence, { now: 310 })).toBe('r2')
    expect(take(stale({ maxLagMs: 109 }), cluster, fence, { now: 310 })).toBe('pass')
    expect(take(stale({ maxLagMs: 500 }), cluster, fence, { now: 310, excluded: new Set([cluster.node('r2')]) })).toBe('r1')
  })

  test('never serves from a replica of unknown staleness', () => {
    const cluster = equalReplicas([{ id: 'reader', balanced: true }])
    expect(take(stale({ maxLagMs: Number.MAX_VALUE }), cluster, NO_FENCE)).toBe('pass')
    expect(take(stale({ maxLagMs: Number.MAX_VALUE }), clusters['position of the replica not known']!(), NO_FENCE)).toBe('pass')
  })

  test('declares that it does not satisfy the fence', () => {
    expect([replica(), wait(), primary(), stale({ maxLagMs: 1 })].map(rung => rung.fenced)).toEqual([true, true, true, false])
  })
})

describe('notReady', () => {
  test('says when to try again', () => {
    const step = rulesOf(notReady({ retryAfterMs: 70 })).step(situation(clusterAt(1), NO_FENCE))
    expect(step).toMatchObject({ kind: 'refusal', error: { code: 'TIDEMARK_NOT_READY', retryAfterMs: 70 } })
    expect((step as { error: unknown }).error).toBeInstanceOf(NotReadyError)
  })
})

describe('sessionCache', () => {
  const cached = { rows: [], position: Position.at(T1, 80n), storedAt: 0 }

  test("serves the author's value while no replica has it, but not to an uncertain session", () => {
    const cluster = clusterAt(100, 50)
    expect(take(sessionCache(), cluster, at(80), { cached })).toBe('cached')
    expect(take(sessionCache(), cluster, PRIMARY, { cached })).toBe('pass')
    expect(take(sessionCache(), cluster, LOST, { cached })).toBe('pass')
  })

  test.each([
    ['was cut off by a promotion', 70n, 'pass'],
    ['is part of the present history', 80n, 'cached'],
  ])('a value that %s', (_, includedUpTo, step) => {
    const cluster = clusterAt(100, 50, 50)
    promote(cluster, 'r1', answer('primary', 90, 5, { epoch: 2 }))
    // The ancestry of the new history is not known yet.
    expect(take(sessionCache(), cluster, at(60, T2), { cached })).toBe('pass')
    cluster.learnAncestry(T2, [{ timeline: T1, includedUpTo, exact: true }], true)
    expect(take(sessionCache(), cluster, at(60, T2), { cached })).toBe(step)
  })
})

describe('arguments', () => {
  const bad = [-1, Number.NaN, Number.POSITIVE_INFINITY, '5' as unknown as number]
  test.each<[string, (value: number) => Rung, number]>([
    ['wait(): budgetMs', budgetMs => wait({ budgetMs }), 0],
    ['primary(): maxInFlight', maxInFlight => primary({ maxInFlight }), 1],
    ['stale(): maxLagMs', maxLagMs => stale({ maxLagMs }), 0],
    ['notReady(): retryAfterMs', retryAfterMs => notReady({ retryAfterMs }), 0],
  ])('%s', (name, make, least) => {
    expect(() => make(least)).not.toThrow()
    for (const value of [...bad, least - 0.5]) {
      expect(() => make(value)).toThrow(ConfigurationError)
      expect(() => make(value)).toThrow(name)
    }
  })

  test('stale without a limit is refused, also in plain JavaScript', () => {
    expect(() => stale({} as { maxLagMs: number })).toThrow(ConfigurationError)
  })
})

test('rungs do not depend on each other: in any order, each takes the same step', () => {
  const rungs = [replica(), wait(), primary(), stale({ maxLagMs: 10 }), notReady()]
  const before = situation(clusters.behind!(), at(80))
  const single = new Map(rungs.map(rung => [rung.name, word(rulesOf(rung).step(before))]))
  for (const order of permutations(rungs)) {
    expect(order.map(rung => word(rulesOf(rung).step(before)))).toEqual(order.map(rung => single.get(rung.name)))
  }
})

function permutations<T>(items: readonly T[]): T[][] {
  if (items.length === 0) return [[]]
  return items.flatMap((item, i) => permutations(items.toSpliced(i, 1)).map(rest => [item, ...rest]))
}
