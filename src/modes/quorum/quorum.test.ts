import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { answer, clusterAt, ids, newCluster, promote, SeparateServers, T1, T2 } from '../../../test/core/fixtures.ts'
import type { Cluster } from '../../core/cluster/cluster.ts'
import { Position } from '../../core/position/position.ts'
import { type Fence, NO_FENCE } from '../../core/routing/fence.ts'
import { rulesOf, type Situation } from '../../core/routing/ladder.ts'
import { primary } from '../../core/routing/primary.ts'
import { ConfigurationError } from '../../core/support/errors.ts'
import { appliedOn } from '../strategies/applied-on.ts'
import { COMMITTED, termsOf } from '../strategies/policy-terms.ts'
import { checkQuorums, type Quorum, quorum } from './quorum.ts'

const at = (offset: number, timeline = T1): Fence => ({ kind: 'at', lineage: timeline, offset: BigInt(offset) })

function step(rung: Quorum, cluster: Cluster, other: Partial<Situation> = {}) {
  const fixed = { now: 10, excluded: undefined, fallbacksInFlight: 0, ownInFlight: 0, pinShare: 0, cached: undefined, turn: 0 }
  return rulesOf(rung).step({ cluster, fence: NO_FENCE, writeQuorum: () => 2, ...fixed, ...other })
}
const queried = (rung: Quorum, cluster: Cluster, other?: Partial<Situation>) => {
  const decided = step(rung, cluster, other)
  return decided?.kind === 'gather' ? `${decided.size} of ${ids(decided.candidates)}` : (decided?.kind ?? 'pass')
}
/** A cluster of `n` nodes that have not answered yet. */
const ofSize = (n: number) => newCluster(n - 1)

describe('w + r > n', () => {
  test('decides for every w, r and n, and the error has the numbers', () => {
    for (let n = 1; n <= 6; n++) {
      for (let w = 1; w <= n; w++) {
        for (let r = 1; r <= n; r++) {
          const check = () => checkQuorums([quorum(r)], quorum(w), ofSize(n))
          if (w + r > n) expect(check).not.toThrow()
          else {
            expect(check).toThrow(ConfigurationError)
            expect(check).toThrow(
              `acknowledged by ${w} and reads query ${r} of ${n} servers, and ${w} + ${r} is not more than ${n}`,
            )
          }
        }
      }
    }
  })

  test('without a write policy, a write is on one node', () => {
    for (const policy of [undefined, COMMITTED]) {
      expect(() => checkQuorums([quorum(2)], policy, ofSize(3))).toThrow('acknowledged by 1 and reads query 2 of 3')
      expect(() => checkQuorums([quorum(3)], policy, ofSize(3))).not.toThrow()
    }
  })

  test('with a write policy, a write is on as many nodes as the policy says', () => {
    expect(() => checkQuorums([quorum(1)], appliedOn('all'), ofSize(3))).not.toThrow()
    expect(() => checkQuorums([quorum(2)], appliedOn('any'), ofSize(3))).not.toThrow()
    expect(() => checkQuorums([quorum(2)], appliedOn('any'), ofSize(4))).toThrow('acknowledged by 2 and reads query 2 of 4')
  })

  test('with a named node, a write is on one node, because that may be the primary itself', () => {
    for (const where of ['p', 'r1']) {
      expect(() => checkQuorums([quorum(2)], appliedOn(where), ofSize(3)), where).toThrow(
        'acknowledged by 1 and reads query 2 of 3',
      )
    }
  })

  test('is also checked for the ladder of a single query, and can be switched off', () => {
    const cluster = clusterAt(100, 100, 100)
    const refused = step(quorum(2), cluster, { writeQuorum: () => 1 })
    expect(refused).toMatchObject({ kind: 'refusal', error: { message: expect.stringContaining('1 + 2 is not more than 3') } })
    expect(queried(quorum(2, { allowPartial: true }), cluster, { writeQuorum: () => 1 })).toBe('2 of r1,r2,p')
    expect(() => checkQuorums([quorum(1, { allowPartial: true })], undefined, ofSize(3))).not.toThrow()
    expect([quorum().fenced, quorum(2, { allowPartial: true }).fenced]).toEqual([true, false])
  })

  test('any w nodes and any r nodes have one in common', async () => {
    await fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 9 }),
        fc.nat(),
        fc.nat(),
        fc.iterator(fc.nat(), { minLength: Number.POSITIVE_INFINITY }),
        (n, a, b, random) => {
          const [w, r] = [(a % n) + 1, (b % n) + 1]
          const nodes = Array.from({ length: n }, (_, i) => i)
          const pick = (size: number) => {
            const rest = [...nodes]
            return Array.from({ length: size }, () => rest.splice(random.next().value! % rest.length, 1)[0]!)
          }
          const [written, read] = [pick(w), pick(r)]
          let refused = false
          try {
            checkQuorums([quorum(r)], quorum(w), ofSize(n))
          } catch {
            refused = true
          }
          expect(refused || read.some(node => written.includes(node))).toBe(true)
        },
      ),
    )
  })
})

describe('while the number of nodes changes', () => {
  test('majorities of n and n ± 1 nodes have a node in common, for n from 1 to 9', () => {
    const { sizeOf } = quorum()
    for (let n = 1; n <= 9; n++) {
      // A node joins: written with the old size and read with the new one, or the other way round.
      expect(sizeOf(n) + sizeOf(n + 1), `${n} to ${n + 1}`).toBeGreaterThan(n + 1)
      // A node leaves and takes at most one copy of a write along.
      if (n > 1) expect(sizeOf(n) - 1 + sizeOf(n - 1), `${n} to ${n - 1}`).toBeGreaterThan(n - 1)
    }
  })

  test('control: majorities of n and n ± 2 nodes need not', () => {
    const { sizeOf } = quorum()
    expect(sizeOf(3) + sizeOf(5)).toBe(5)
  })

  test('a fixed size that no longer suffices is refused', () => {
    expect(() => checkQuorums([quorum(2)], quorum(2), ofSize(3))).not.toThrow()
    expect(() => checkQuorums([quorum(2)], quorum(2), ofSize(4))).toThrow('2 + 2 is not more than 4')
  })
})

describe('settings that cannot work', () => {
  test('an address that several servers share is refused, for reads and for writes', () => {
    const cluster = new SeparateServers([{ id: 'p' }, { id: 'readers', balanced: true }])
    expect(() => checkQuorums([quorum()], quorum(), cluster)).toThrow(/the address of readers hides an unknown number/)
    expect(() => checkQuorums([primary()], quorum(), cluster)).toThrow(/readers/)
    expect(() => checkQuorums([quorum(2)], COMMITTED, cluster)).toThrow(/readers/)
    expect(() => checkQuorums([primary()], appliedOn('all'), cluster)).toThrow(/waits for readers/)
    expect(() => checkQuorums([primary()], appliedOn('any'), cluster)).not.toThrow()
  })

  test('a size greater than the number of nodes is refused', () => {
    expect(() => checkQuorums([quorum(4)], quorum(), ofSize(3))).toThrow(
      'a quorum of 4 can never be reached: there are 3 servers',
    )
    expect(() => checkQuorums([primary()], quorum(4), ofSize(3))).toThrow('a quorum of 4')
  })

  test('invalid sizes and time-outs are refused', () => {
    for (const size of [0, -1, 1.5, Number.NaN]) expect(() => quorum(size)).toThrow(ConfigurationError)
    for (const timeoutMs of [0, -1, Number.NaN, 2 ** 31]) expect(() => quorum(2, { timeoutMs })).toThrow(/timeoutMs/)
    expect(() => quorum(2, { onTimeout: 'never' as 'error' })).toThrow(/onTimeout/)
  })

  test('a name that is neither a node nor a region is refused', () => {
    const cluster = new SeparateServers([
      { id: 'p', region: 'eu' },
      { id: 'r1', region: 'us' },
    ])
    const check = (where: string) => () => checkQuorums([], appliedOn(where), cluster)
    for (const where of ['p', 'r1', 'eu', 'us', 'any', 'all']) expect(check(where), where).not.toThrow()
    expect(check('r2')).toThrow(ConfigurationError)
    expect(check('r2')).toThrow('names neither a server (p, r1) nor a region (eu, us)')
  })
})

describe('which nodes are queried', () => {
  test('replicas in turn, then the primary, then nodes that did not answer lately; never one that failed this read', () => {
    const cluster = clusterAt(100, 100, 100)
    expect([0, 1, 2].map(turn => queried(quorum(), cluster, { turn }))).toEqual(['2 of r1,r2,p', '2 of r1,r2,p', '2 of r2,r1,p'])
    expect(queried(quorum(), cluster, { excluded: new Set([cluster.node('r1')]) })).toBe('2 of r2,p')
    cluster.lose(cluster.node('r1'), { reason: 'cut' })
    expect(queried(quorum(), cluster)).toBe('2 of r2,p,r1')
  })

  test('the own region first', () => {
    const cluster = newCluster(
      [
        { id: 'us', region: 'us' },
        { id: 'eu', region: 'eu' },
      ],
      'eu',
    )
    cluster.observe(cluster.node('p'), answer('primary', 100, 0))
    for (const id of ['us', 'eu']) cluster.observe(cluster.node(id), answer('replica', 100, 0))
    expect(queried(quorum(), cluster, { turn: 1 })).toBe('2 of eu,us,p')
  })

  test('not an old primary that came back after a failover', () => {
    const cluster = clusterAt(100, 100, 100)
    promote(cluster, 'r1', answer('primary', 100, 1, { epoch: 2 }))
    cluster.observe(cluster.node('p'), answer('primary', 500, 2))
    expect(queried(quorum(), cluster)).toBe('2 of r2,r1')
    expect(queried(quorum(3), cluster)).toBe('pass')
  })

  test('none, when only the primary may serve', () => {
    const cluster = clusterAt(100, 100, 100)
    const lost: Fence = { kind: 'possibly-lost', position: Position.at(T2, 1n), verdict: 'foreign' }
    for (const fence of [{ kind: 'primary' } as const, lost]) expect(queried(quorum(), cluster, { fence })).toBe('pass')
    expect(queried(quorum(), cluster, { fence: at(500) })).toBe('2 of r1,r2,p')
  })
})

describe('which nodes have a write', () => {
  const { target } = termsOf(quorum())
  const has = (cluster: Cluster, offset: number, timeline = T1) => target.reached(cluster, timeline, BigInt(offset))

  test('the primary, and each node that is proven to have applied it', () => {
    expect(has(clusterAt(100, 50, 60), 55)).toBe(true)
    expect(has(clusterAt(100, 50, 60), 61)).toBe(false)
    expect(termsOf(quorum(3)).target.reached(clusterAt(100, 50, 60), T1, 55n)).toBe(false)
  })

  test('not a node that is down, nor one of another history', () => {
    const cluster = clusterAt(100, 100, 50)
    cluster.lose(cluster.node('r1'), { reason: 'cut' })
    expect(has(cluster, 80)).toBe(false)
    expect(has(clusterAt(100, 100, 100), 80, T2)).toBe(false)
    const promoted = clusterAt(100, 50, 50)
    promote(promoted, 'r1', answer('primary', 100, 1, { epoch: 2 }))
    // The old primary does not count any more, and no other node has its last writes.
    expect(has(promoted, 80)).toBe(false)
  })
})
