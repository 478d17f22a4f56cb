import { describe, expect, test } from 'vitest'
import { answer, SeparateServers, T1 } from '../../../test/core/fixtures.ts'
import type { Cluster } from '../cluster/cluster.ts'
import { NEAR_REPLICA } from '../cluster/target.ts'
import { fastest } from './fastest.ts'
import { type Fence, NO_FENCE } from './fence.ts'
import { rulesOf, type Situation, type Step } from './ladder.ts'

const at = (offset: number): Fence => ({ kind: 'at', lineage: T1, offset: BigInt(offset) })

interface Known {
  readonly latencyMs: number
  /** For replicas: the applied offset. */
  readonly applied?: number
  readonly lagMs?: number
  readonly inFlight?: number
  readonly region?: string
}

/** A cluster whose primary `p` is at 100 and has just written, with these measurements for each node. */
function world(known: Readonly<Record<string, Known>>, region?: string): Cluster {
  const cluster = new SeparateServers(
    Object.entries(known).map(([id, { region }]) => ({ id, region })),
    { region },
  )
  for (const [id, { applied, latencyMs, lagMs = 0, inFlight = 0 }] of Object.entries(known)) {
    const node = cluster.node(id)
    cluster.observe(node, answer(id === 'p' ? 'primary' : 'replica', applied ?? 100, 0))
    Object.assign(node.health, { latencyMs })
    Object.assign(node.replay, { lagMs })
    Object.assign(node.load, { inFlight })
  }
  return cluster
}

function step(cluster: Cluster, fence: Fence, other: Partial<Situation> = {}): Step {
  const rest = {
    excluded: undefined,
    fallbacksInFlight: 0,
    ownInFlight: 0,
    pinShare: 0,
    writeQuorum: () => 1,
    cached: undefined,
    turn: 0,
  }
  return rulesOf(fastest()).step({ cluster, fence, now: 0, ...rest, ...other })
}
const node = (cluster: Cluster, fence: Fence, other?: Partial<Situation>) => {
  const decided = step(cluster, fence, other)
  return decided?.kind === 'node' ? decided.id : decided
}

describe('fastest', () => {
  test('a replica with the writes serves, even if the primary is nearer', () => {
    const cluster = world({ p: { latencyMs: 1 }, r: { latencyMs: 5, applied: 90 } })
    expect([node(cluster, NO_FENCE), node(cluster, at(90))]).toEqual(['r', 'r'])
  })

  test('if no replica has the writes, an idle near primary serves; a busy one is spared while waiting costs less', () => {
    const lagging = { latencyMs: 1, applied: 90, lagMs: 10 }
    expect(node(world({ p: { latencyMs: 1 }, r: lagging }), at(100))).toBe('p')
    expect(node(world({ p: { latencyMs: 1, inFlight: 19 }, r: lagging }), at(100))).toEqual({ kind: 'wait', budgetMs: 20 })
    expect(node(world({ p: { latencyMs: 1, inFlight: 9 }, r: lagging }), at(100))).toBe('p')
  })

  test('writes on the primary are no reason to wait, unless they take all connections', () => {
    const cluster = world({ p: { latencyMs: 1, inFlight: 9 }, r: { latencyMs: 1, applied: 90 } })
    cluster.node('p').connectionsFor = () => 10
    expect(node(cluster, at(100))).toBe('p')
    expect(node(cluster, at(100), { fallbacksInFlight: 9 })).toEqual({ kind: 'wait', budgetMs: 10 })
    Object.assign(cluster.node('p').load, { inFlight: 10 })
    expect(node(cluster, at(100))).toEqual({ kind: 'wait', budgetMs: 11 })
  })

  test('a wait includes the round trip that shows that the replica has caught up', () => {
    const beside = (latencyMs: number) => node(world({ p: { latencyMs }, r: { latencyMs: 4, applied: 90 } }), at(100))
    expect([beside(7), beside(9)]).toEqual(['p', { kind: 'wait', budgetMs: 9 }])
  })

  test('a distant primary is spared, too, and is used after a wait without success', () => {
    const cluster = world({ p: { latencyMs: 80 }, r: { latencyMs: 1, applied: 90, lagMs: 30 } })
    expect(node(cluster, at(100))).toEqual({ kind: 'wait', budgetMs: 80 })
    expect(node(cluster, at(100), { hasWaited: true })).toBe('p')
    expect(node(world({ p: { latencyMs: 80 }, r: { latencyMs: 1, applied: 90, lagMs: 85 } }), at(100))).toBe('p')
  })

  test('prefers a near replica that has the writes or soon will; otherwise the quickest node', () => {
    const far = { latencyMs: 40, region: 'us' }
    const regions = (lagMs: number, p = 80) =>
      world({ p: { latencyMs: p, region: 'ap' }, far, near: { latencyMs: 1, applied: 90, lagMs, region: 'eu' } }, 'eu')
    expect(node(regions(5), at(90))).toBe('near')
    expect(node(regions(5), at(100))).toEqual({ kind: 'wait', budgetMs: 40, target: NEAR_REPLICA })
    expect([node(regions(50), at(100)), node(regions(50, 20), at(100))]).toEqual(['far', 'p'])
  })

  test('without a primary it waits a moment for a replica, and then passes', () => {
    const cluster = world({ p: { latencyMs: 1 }, r: { latencyMs: 1, applied: 90, lagMs: 300 } })
    cluster.lose(cluster.node('p'), { reason: 'cut' })
    expect(node(cluster, at(100))).toEqual({ kind: 'wait', budgetMs: 1_000 })
    expect(node(cluster, at(100), { hasWaited: true })).toBeUndefined()
    expect(node(cluster, { kind: 'primary' })).toBeUndefined()
  })

  test('a read that only the primary may serve waits for its turn there', () => {
    const cluster = world({ p: { latencyMs: 1 }, r: { latencyMs: 1 } })
    expect(node(cluster, { kind: 'primary' })).toBe('p')
    expect(node(cluster, at(90), { needsPrimary: true })).toBe('p')
    const full = { fallbacksInFlight: 64 }
    expect(node(cluster, { kind: 'primary' }, full)).toEqual({ kind: 'turn', maxInFlight: 64, budgetMs: 10_000 })
    expect(node(cluster, { kind: 'primary' }, { ...full, hasTurn: true })).toBe('p')
  })

  test('a replica in another region serves before a full primary', () => {
    const cluster = world({ p: { latencyMs: 1, region: 'eu' }, far: { latencyMs: 40, region: 'us' } }, 'eu')
    expect(node(cluster, at(90))).toBe('p')
    expect([{ fallbacksInFlight: 64 }, { lacksConnection: true }].map(full => node(cluster, at(90), full))).toEqual([
      'far',
      'far',
    ])
    expect(node(cluster, at(90), { lacksConnection: true, hasTurn: true })).toBe('p')
  })

  test('a replica that is too far behind serves only when all are; then the freshest serves', () => {
    const old = { latencyMs: 1, applied: 50 }
    const cluster = world({
      p: { latencyMs: 1 },
      old: { ...old, lagMs: 51_000 },
      older: { ...old, lagMs: 52_000 },
      r: { latencyMs: 9 },
    })
    expect([node(cluster, NO_FENCE), node(cluster, NO_FENCE, { turn: 1 }), node(cluster, at(40))]).toEqual(['r', 'r', 'r'])
    expect(node(cluster, NO_FENCE, { excluded: new Set([cluster.node('r')]) })).toBe('old')
  })
})
