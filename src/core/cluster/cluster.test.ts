import * as fc from 'fast-check'
import { describe, expect, onTestFinished, test } from 'vitest'
import { answer, clusterAt, fallSilent, listen, newCluster, promote, SYSTEM, T1, T2 } from '../../../test/core/fixtures.ts'
import { StatsCollector } from '../events/stats.ts'
import { lineageOf, type Observation } from '../position/timeline.ts'
import type { Cluster } from './cluster.ts'

describe('rule 1: positions within one incarnation of a node', () => {
  test('a node that has not answered yet has no proven position', () => {
    const node = newCluster().node('r1')
    expect(node.usable).toBe(false)
    expect(node.position.hasApplied(T1, 0n)).toBe(false)
    expect(node.problem?.reason).toBe('has not responded yet')
  })

  test('an applied position counts in its own history only', () => {
    const node = clusterAt(100, 50).node('r1')
    expect(node.position.hasApplied(T1, 50n)).toBe(true)
    expect(node.position.hasApplied(T1, 51n)).toBe(false)
    expect(node.position.hasApplied(T2, 1n)).toBe(false)
    expect(node.position.hasApplied(`8/1`, 1n)).toBe(false)
  })

  test('within one incarnation a position never goes back, whatever the order of the answers', async () => {
    const event = fc.record({
      sentAt: fc.integer({ min: 1, max: 100 }),
      applied: fc.option(fc.bigInt(0n, 100n), { nil: undefined }),
      epoch: fc.option(fc.constant(1), { nil: undefined }),
      lost: fc.boolean(),
    })
    await fc.assert(
      fc.property(fc.array(event), events => {
        const cluster = clusterAt(100, 0)
        const node = cluster.node('r1')
        let [proven, newest] = [0n, 0]
        for (const { sentAt, applied, epoch, lost } of events) {
          if (lost) cluster.lose(node, { reason: 'cut' })
          cluster.observe(node, answer('replica', applied, sentAt, { epoch }))
          if (sentAt >= newest) {
            newest = sentAt
            if (epoch !== undefined && applied !== undefined && applied > proven) proven = applied
          }
          expect(node.position.applied).toBe(proven)
          expect(node.position.timeline).toBe(T1)
        }
      }),
    )
  })

  test('a new incarnation may begin further back: positions of the old one prove nothing', () => {
    const cluster = clusterAt(100, 80)
    const node = cluster.node('r1')
    cluster.observe(node, answer('replica', 30, 10, { incarnation: 'life 2' }))
    expect(node.position.applied).toBe(30n)
    expect(node.position.hasApplied(T1, 80n)).toBe(false)
  })

  test.each<[string, Partial<Observation>]>([
    ['position', { applied: undefined }],
    ['history', { epoch: undefined }],
  ])('a restarted node that does not report its %s has no known position', (_, unknown) => {
    const cluster = clusterAt(100, 80)
    const node = cluster.node('r1')
    cluster.observe(node, answer('replica', 90, 10, { incarnation: 'life 2', ...unknown }))
    expect(node.position.applied).toBeUndefined()
    expect(node.position.timeline).toBeUndefined()
    expect(node.position.hasApplied(T1, 0n)).toBe(false)
  })

  test('a change of role starts a new incarnation', () => {
    const cluster = clusterAt(100, 80)
    const node = cluster.node('p')
    cluster.observe(node, answer('replica', undefined, 10))
    expect(node.position.hasApplied(T1, 100n)).toBe(false)
    expect(cluster.primary).toBeUndefined()
  })

  test('another history replaces the position, also with a smaller offset', () => {
    const cluster = clusterAt(100, 80)
    cluster.observe(cluster.node('r1'), answer('replica', 5, 10, { epoch: 2 }))
    expect(cluster.node('r1').position.hasApplied(T2, 5n)).toBe(true)
    expect(cluster.node('r1').position.hasApplied(T1, 1n)).toBe(false)
  })

  test('a late answer to an old query changes nothing', () => {
    const cluster = clusterAt(100, 80)
    const node = cluster.node('r1')
    cluster.observe(node, answer('replica', 30, 20, { incarnation: 'life 2' }))
    const before = JSON.stringify(node, (_, value) => (typeof value === 'bigint' ? `${value}` : value))
    let changes = 0
    cluster.onChange(() => changes++)
    cluster.observe(node, answer('replica', 90, 10, { incarnation: 'life 1' }))
    cluster.observe(node, answer('primary', 90, 19, { epoch: 9 }))
    expect(JSON.stringify(node, (_, value) => (typeof value === 'bigint' ? `${value}` : value))).toBe(before)
    expect(changes).toBe(0)
    expect(cluster.timeline).toBe(T1)
  })

  test('nothing is remembered of a balanced address', () => {
    const cluster = newCluster([{ id: 'reader', balanced: true }])
    const node = cluster.node('reader')
    cluster.observe(cluster.node('p'), answer('primary', 100, 0))
    for (const at of [1, 2]) cluster.observe(node, answer('replica', 100, at))
    expect(node.usable).toBe(true)
    expect(node.position.applied).toBeUndefined()
    expect(node.position.timeline).toBeUndefined()
    expect(cluster.stalenessMs(node, 10)).toBeUndefined()
    expect(cluster.expectedWaitMs(node, T1, 1n, 10)).toBe(Number.POSITIVE_INFINITY)
  })

  test('a balanced address that leads to the primary is neither a primary nor a rival', () => {
    const cluster = newCluster([
      { id: 'a', balanced: true },
      { id: 'b', balanced: true },
    ])
    cluster.observe(cluster.node('p'), answer('primary', 100, 0))
    for (const id of ['a', 'b', 'a']) cluster.observe(cluster.node(id), answer('primary', 100, 1))
    expect(cluster.primary?.id).toBe('p')
    expect(cluster.nodes.map(node => node.problem)).toEqual([undefined, undefined, undefined])
  })
})

describe('losing nodes', () => {
  test('a lost node is not used, and is used again after its first answer', () => {
    const cluster = clusterAt(100, 80)
    const node = cluster.node('r1')
    const changes: boolean[] = []
    cluster.onChange(changed => changes.push(changed.usable))
    cluster.lose(node, { reason: 'cut' })
    expect(node.usable).toBe(false)
    expect(node.health.reachable).toBe(false)
    expect(node.problem?.reason).toBe('cut')
    cluster.observe(node, answer('replica', 81, 10))
    expect(node.usable).toBe(true)
    expect(node.health.reachable).toBe(true)
    expect(node.problem).toBeUndefined()
    expect(changes).toEqual([false, true])
  })

  test('a listener that has unsubscribed is not called', () => {
    const cluster = clusterAt(100, 80)
    let changes = 0
    cluster.onChange(() => changes++)()
    cluster.lose(cluster.node('r1'), { reason: 'cut' })
    expect(changes).toBe(0)
  })

  test('an event is published when a node becomes usable or unusable, and only then', () => {
    const heard = listen('tidemark:node')
    const cluster = clusterAt(100)
    cluster.observe(cluster.node('p'), answer('primary', 101, 1))
    cluster.lose(cluster.node('p'), { reason: 'cut' })
    cluster.lose(cluster.node('p'), { reason: 'cut' })
    expect(heard).toEqual([
      { db: 'default', node: 'p', usable: true },
      { db: 'default', node: 'p', usable: false, reason: 'cut' },
    ])
  })

  test('an unknown node is a RangeError that names the known ones', () => {
    expect(() => newCluster(1).node('r9')).toThrow(/no server "r9"; the servers are p, r1/)
  })
})

describe('rule 8: there is one primary', () => {
  const primaryOf = (cluster: Cluster) => [cluster.primary?.id, cluster.timeline]

  test('a node that is promoted after the primary fell silent becomes the primary; the old one is refused when it comes back', () => {
    const heard = listen('tidemark:primary')
    const cluster = clusterAt(100, 80)
    promote(cluster, 'r1', answer('primary', 85, 10, { epoch: 2 }))
    expect(primaryOf(cluster)).toEqual(['r1', T2])
    cluster.observe(cluster.node('p'), answer('primary', 1_000, 20))
    expect(cluster.node('p').usable).toBe(false)
    expect(cluster.node('p').problem?.reason).toMatch(/old primary/)
    expect(heard.map(({ node, previous }) => [node, previous])).toEqual([
      ['p', undefined],
      ['r1', 'p'],
    ])
  })

  test.each([
    ['ignored if it may be from before the promotion', { sentAt: 15 }, 'r1'],
    ['believed if its query was sent later', { sentAt: 21 }, undefined],
    ['believed after a restart', { sentAt: 15, incarnation: 'life 2' }, undefined],
  ])('the answer "replica" of a promoted node is %s', (_, late, primary) => {
    const cluster = clusterAt(100, 80)
    promote(cluster, 'r1', answer('primary', 85, 10, { epoch: 2, receivedAt: 20 }))
    cluster.observe(cluster.node('r1'), answer('replica', 80, 30, late))
    expect(cluster.primary?.id).toBe(primary)
  })

  test('a node that is promoted while the primary answers is a stray, also when the primary falls silent later', () => {
    const strays = listen('tidemark:stray')
    const cluster = clusterAt(100, 80)
    cluster.observe(cluster.node('r1'), answer('primary', 85, 10, { epoch: 2 }))
    // Not known until the primary has been asked again.
    expect([...primaryOf(cluster), cluster.isContested, strays.length]).toEqual(['p', T1, true, 0])
    // The query was sent before the promotion was seen, so its answer is no evidence.
    cluster.observe(cluster.node('p'), answer('primary', 101, 10))
    expect(cluster.isContested).toBe(true)
    expect(strays.length).toBe(0)
    cluster.observe(cluster.node('p'), answer('primary', 102, 12))
    expect([cluster.isContested, strays]).toMatchObject([false, [{ node: 'r1', primary: 'p', lineage: T2 }]])
    expect(cluster.node('r1').problem?.reason).toMatch(/is a stray: .*timeline 2.* while the primary p kept running.*Rebuild it/)
    fallSilent(cluster, 'p')
    cluster.observe(cluster.node('r1'), answer('primary', 90, 20, { epoch: 2 }))
    expect([...primaryOf(cluster), cluster.writable]).toEqual(['p', T1, false])
    cluster.observe(cluster.node('p'), answer('primary', 103, 30, { incarnation: 'life 2' }))
    expect([...primaryOf(cluster), cluster.writable, strays.length]).toEqual(['p', T1, true, 1])
    // When it has been rebuilt, it is used again.
    cluster.observe(cluster.node('r1'), answer('replica', 103, 40, { incarnation: 'life 3' }))
    expect(cluster.nodes.map(({ usable }) => usable)).toEqual([true, true])
  })

  test('when the primary does not answer any more, the promoted node takes over', () => {
    const cluster = clusterAt(100, 80)
    cluster.observe(cluster.node('r1'), answer('primary', 85, 10, { epoch: 2 }))
    // A primary that stalls for a moment is still the primary.
    cluster.lose(cluster.node('p'), { reason: 'did not answer in time' }, true)
    expect([...primaryOf(cluster), cluster.isContested]).toEqual(['p', T1, true])
    fallSilent(cluster, 'p')
    expect([...primaryOf(cluster), cluster.writable]).toEqual(['r1', T2, true])
    expect(cluster.log.newest).toBe(85n)
  })

  test('a primary may die and come back unnoticed: a node that was promoted meanwhile takes over', () => {
    for (const heardFirst of ['p', 'r1']) {
      const cluster = clusterAt(100, 80)
      cluster.observe(cluster.node('r1'), answer('replica', 80, 5))
      const hear = { p: answer('primary', 100, 10, { incarnation: 'life 2' }), r1: answer('primary', 85, 10, { epoch: 2 }) }
      cluster.observe(cluster.node(heardFirst), hear[heardFirst as 'p' | 'r1'])
      cluster.observe(cluster.node(heardFirst === 'p' ? 'r1' : 'p'), hear[heardFirst === 'p' ? 'r1' : 'p'])
      cluster.observe(cluster.node('p'), answer('primary', 101, 20, { incarnation: 'life 2' }))
      expect([...primaryOf(cluster), cluster.node('p').usable]).toEqual(['r1', T2, false])
    }
  })

  test('a stray that a standby follows becomes the primary', () => {
    const cluster = clusterAt(100, 80, 70)
    cluster.observe(cluster.node('r1'), answer('primary', 85, 10, { epoch: 2 }))
    cluster.observe(cluster.node('p'), answer('primary', 102, 12))
    cluster.observe(cluster.node('r2'), answer('replica', 80, 20))
    expect(primaryOf(cluster)).toEqual(['p', T1])
    cluster.observe(cluster.node('r2'), answer('replica', 85, 30, { epoch: 2 }))
    expect(primaryOf(cluster)).toEqual(['r1', T2])
    expect(cluster.node('p').problem?.reason).toMatch(/old primary/)
  })

  test.each([
    ['r1', 'r2'],
    ['r2', 'r1'],
  ])('a standby speaks for neither of two writers with its number, until %s is stopped', (wrong, right) => {
    const cluster = clusterAt(100, 80, 70, 60)
    for (const id of ['r1', 'r2'])
      cluster.observe(cluster.node(id), answer('primary', 85, 10, { epoch: 2, incarnation: `life of ${id}` }))
    cluster.observe(cluster.node('r3'), answer('replica', 85, 20, { epoch: 2 }))
    fallSilent(cluster, 'p')
    // A dispute is logged only when no further answer is awaited.
    expect(cluster.primary).toBeUndefined()
    expect(cluster.isContested).toBe(false)
    expect(cluster.dispute).toMatch(/^r1 \(timeline 2\) and r2 \(timeline 2\) accept writes, and standbys may follow either/)
    fallSilent(cluster, wrong)
    expect(cluster.decision?.node.id).toEqual(right)
    expect(cluster.dispute).toBeUndefined()
  })

  test.each([
    ['r1', 'r2'],
    ['r2', 'r1'],
  ])('of two promotions with one number, first %s and then %s, the later one takes over', (first, later) => {
    const cluster = clusterAt(100, 80, 70)
    cluster.observe(cluster.node(first), answer('primary', 85, 10, { epoch: 2, incarnation: 'first' }))
    cluster.observe(cluster.node(later), answer('replica', 80, 20))
    cluster.observe(cluster.node(later), answer('primary', 85, 30, { epoch: 2 }))
    fallSilent(cluster, 'p')
    expect(cluster.decision).toMatchObject({ node: { id: later }, epoch: 2.001 })
  })

  test('of two promotions with one number and no known order, none takes over until one is stopped', () => {
    const cluster = clusterAt(100, 80, 70)
    for (const id of ['r1', 'r2']) cluster.observe(cluster.node(id), answer('primary', 85, 10, { epoch: 2, incarnation: id }))
    fallSilent(cluster, 'p')
    // A dispute is logged only when no further answer is awaited.
    expect(cluster.primary).toBeUndefined()
    expect(cluster.isContested).toBe(false)
    expect(cluster.dispute).toMatch(/^r1 \(timeline 2\) and r2 \(timeline 2\) accept writes, and no standby follows either/)
    fallSilent(cluster, 'r2')
    expect(primaryOf(cluster)).toEqual(['r1', T2])
  })

  test('if two histories have one number, the later one is renumbered before it is used', () => {
    for (const isLeft of [true, false]) {
      const cluster = clusterAt(100, 80, 70)
      promote(cluster, 'r1', answer('primary', 85, 10, { epoch: 2 }))
      promote(cluster, 'r2', answer('primary', 75, 20, { epoch: 2 }))
      expect([cluster.primary?.id, cluster.decision]).toMatchObject([undefined, { node: { id: 'r2' }, number: 2, epoch: 2.001 }])
      // The old primary gets no writes meanwhile, also if it answers again.
      cluster.observe(cluster.node('p'), answer('primary', 100, 22))
      expect(cluster.primary).toBeUndefined()
      expect(cluster.node('p').problem?.reason).toEqual(expect.stringContaining('r2 was chosen'))
      cluster.leftDecision(cluster.decision!, isLeft)
      // If the server refuses the number, the server is used all the same. The two histories cannot be told apart then.
      if (isLeft) cluster.observe(cluster.node('r2'), answer('primary', 76, 25, { epoch: 2.001, decided: 2 }))
      expect(primaryOf(cluster)).toEqual(['r2', isLeft ? lineageOf(SYSTEM, 2.001) : T2])
      expect(cluster.verdict(T2, 60n)).toBe(isLeft ? 'unknown' : 'preserved')
      cluster.observe(cluster.node('r1'), answer('primary', 90, 30, { epoch: 2 }))
      expect(cluster.primary?.id).toBe('r2')
      expect(cluster.node('r1').usable).toBe(false)
    }
  })

  test('three histories have one number, and a process that starts later sees only the last two', () => {
    const cluster = newCluster(2)
    const second = lineageOf(SYSTEM, 2.001)
    cluster.observe(cluster.node('p'), answer('primary', 100, 0, { epoch: 2.001, decided: 2 }))
    cluster.observe(cluster.node('r1'), answer('replica', 100, 10, { epoch: 2.001, decided: 2 }))
    cluster.observe(cluster.node('r2'), answer('replica', 80, 10, { epoch: undefined }))
    expect(primaryOf(cluster)).toEqual(['p', second])
    promote(cluster, 'r2', answer('primary', 85, 20, { epoch: 2 }))
    expect(cluster.decision).toMatchObject({ node: { id: 'r2' }, epoch: 2.002 })
    cluster.leftDecision(cluster.decision!, true)
    cluster.observe(cluster.node('r2'), answer('primary', 86, 25, { epoch: 2.002, decided: 3 }))
    expect(primaryOf(cluster)).toEqual(['r2', lineageOf(SYSTEM, 2.002)])
  })

  describe('at the start', () => {
    /** The answers of all nodes to the first query. */
    function started(...answers: readonly Observation[]): Cluster {
      const cluster = newCluster(answers.length - 1)
      cluster.resume(() => {
        for (const [i, seen] of answers.entries()) cluster.observe(cluster.nodes[i]!, { ...seen, incarnation: `life of ${i}` })
      })
      return cluster
    }
    const reasons = (cluster: Cluster) => cluster.nodes.map(({ problem }) => problem?.reason ?? '')

    test('of two writers, the one that standbys follow is the primary', () => {
      const old = answer('primary', 100, 0)
      const promoted = answer('primary', 90, 0, { epoch: 2 })
      expect(primaryOf(started(old, promoted, answer('replica', 100, 0)))).toEqual(['p', T1])
      expect(primaryOf(started(old, promoted, answer('replica', 90, 0, { epoch: 2 })))).toEqual(['r1', T2])
    })

    test('if standbys follow neither writer, or each of them, none is used, and the message names both', () => {
      const old = answer('primary', 100, 0)
      const promoted = answer('primary', 90, 0, { epoch: 2 })
      const loyal = answer('replica', 100, 0)
      for (const cluster of [started(old, promoted), started(old, promoted, loyal, { ...loyal, epoch: 2 })]) {
        expect(cluster.primary).toBeUndefined()
        for (const reason of reasons(cluster).slice(0, 2))
          expect(reason).toMatch(/: p \(timeline 1\) and r1 \(timeline 2\) accept writes/)
        expect(cluster.nodes.slice(0, 2).map(({ usable }) => usable)).toEqual([false, false])
      }
      // The first evidence decides.
      const cluster = started(old, promoted, answer('replica', undefined, 0, { epoch: undefined }))
      expect(cluster.primary).toBeUndefined()
      cluster.observe(cluster.node('r2'), answer('replica', 90, 10, { epoch: 2 }))
      expect(primaryOf(cluster)).toEqual(['r1', T2])
    })

    test('a single writer is not used if a standby knows of a newer history: writes there would be lost', () => {
      const cluster = started(answer('primary', 100, 0), answer('replica', undefined, 0, { epoch: undefined, record: 2 }))
      expect(cluster.primary).toBeUndefined()
      expect(cluster.writable).toBe(false)
      expect(reasons(cluster)[0]).toMatch(/: p \(timeline 1\) accepts writes, but r1 knows of a newer primary/)
      cluster.observe(cluster.node('r1'), answer('replica', 100, 10, { incarnation: 'rebuilt', record: 1 }))
      expect(primaryOf(cluster)).toEqual(['p', T1])
    })
  })

  describe('when the primary has restarted, and another server was promoted', () => {
    const promoted = (at: number, other: Partial<Observation> = {}) =>
      answer('primary', 105, at, { epoch: 2, decided: 0, ...other })

    /** The promoted server and the restarted primary have answered once each. Then the others answer again. */
    function restarted(...later: readonly (readonly [string, Observation])[]): Cluster {
      const cluster = clusterAt(100, 100, 100)
      cluster.observe(cluster.node('r1'), answer('primary', 105, 10, { epoch: 2 }))
      cluster.observe(cluster.node('p'), answer('primary', 110, 12, { incarnation: 'life 2' }))
      for (const [id, seen] of later) {
        // Until all have answered, nobody may write anywhere.
        expect(cluster.primary).toBeUndefined()
        expect(cluster.isContested).toBe(true)
        cluster.observe(cluster.node(id), seen)
      }
      return cluster
    }

    test('the primary stays if the standbys follow it', () => {
      const cluster = restarted(['r2', answer('replica', 105, 14)], ['r1', promoted(14)])
      expect([...primaryOf(cluster), cluster.writable, cluster.isContested]).toEqual(['p', T1, true, false])
      expect(cluster.node('r1').problem?.reason).toMatch(/is a stray/)
    })

    test.each<[string, Observation, ...Observation[]]>([
      ['the standbys follow it', answer('replica', 105, 14, { epoch: 2 })],
      ['another process has decided for it', answer('replica', 105, 14), promoted(14, { decided: 1 })],
      ['a standby has a record of its history', answer('replica', 105, 14, { epoch: undefined, record: 2 }), promoted(14)],
    ])('the promoted server takes over if %s', (_, follower, ...heir) => {
      const cluster = restarted(['r2', follower], ...heir.map(seen => ['r1', seen] as const))
      expect([...primaryOf(cluster), cluster.writable]).toEqual(['r1', T2, true])
      expect(cluster.node('p').problem?.reason).toMatch(/is an old primary/)
    })

    test('a standby that does not answer is not waited for, and is no evidence', () => {
      const cluster = clusterAt(100, 100, 100)
      fallSilent(cluster, 'r2')
      cluster.observe(cluster.node('r1'), promoted(10))
      cluster.observe(cluster.node('p'), answer('primary', 110, 12, { incarnation: 'life 2' }))
      expect([...primaryOf(cluster), cluster.writable]).toEqual(['r1', T2, true])
    })
  })

  describe('after a time in which no node was polled', () => {
    const HOUR = 3_600_000
    const old = (other: Partial<Observation> = {}) => answer('primary', 500, HOUR, other)
    const promoted = (other: Partial<Observation> = {}) => answer('primary', 490, HOUR, { epoch: 2, ...other })

    /** The answers of `p`, `r1` and so on; `undefined`: no answer. */
    function resumed(...answers: readonly (Observation | undefined)[]): Cluster {
      const cluster = clusterAt(100, ...answers.slice(1).map(() => 80))
      cluster.resume(() => {
        for (const [i, seen] of answers.entries()) {
          if (seen === undefined) cluster.lose(cluster.nodes[i]!, { reason: 'did not answer in time' }, true)
          else cluster.observe(cluster.nodes[i]!, seen)
        }
      })
      return cluster
    }
    const again = (cluster: Cluster) => cluster.observe(cluster.node('p'), answer('primary', 510, HOUR + 10))

    test('without a promotion the primary stays, and a replica does not look an hour old', () => {
      const cluster = resumed(old(), answer('replica', 499, HOUR))
      expect([...primaryOf(cluster), cluster.isContested]).toEqual(['p', T1, false])
      expect(cluster.stalenessMs(cluster.node('r1'), HOUR)).toBeUndefined()
    })

    test('an answer of the old primary now does not outbid a process that missed the primary then', () => {
      const cluster = resumed(old(), promoted({ decided: 1 }))
      again(cluster)
      expect([...primaryOf(cluster), cluster.decision]).toEqual(['r1', T2, undefined])
    })

    test('the writer that standbys follow is the primary, and the other one is a stray or an old primary', () => {
      const moved = resumed(old(), promoted(), answer('replica', 490, HOUR, { epoch: 2 }))
      again(moved)
      expect([...primaryOf(moved), moved.node('p').problem?.reason]).toEqual(['r1', T2, expect.stringMatching(/old primary/)])
      for (const incarnation of ['life 1', 'life 2']) {
        const stayed = resumed(old({ incarnation }), promoted(), answer('replica', 500, HOUR))
        stayed.observe(stayed.node('r1'), { ...promoted(), sentAt: HOUR + 5, receivedAt: HOUR + 6 })
        stayed.observe(stayed.node('r2'), answer('replica', 505, HOUR + 5))
        stayed.observe(stayed.node('p'), answer('primary', 510, HOUR + 10, { incarnation }))
        expect([...primaryOf(stayed), stayed.node('r1').problem?.reason]).toEqual(['p', T1, expect.stringMatching(/stray/)])
        expect(stayed.decision).toMatchObject({ node: { id: 'p' }, number: 1 })
      }
    })

    test('without evidence no writer is used until there is a decision', () => {
      const cluster = resumed(old(), promoted())
      again(cluster)
      expect([cluster.primary, cluster.isContested, cluster.dispute]).toEqual([
        undefined,
        false,
        expect.stringMatching(/^p \(timeline 1\) and r1 \(timeline 2\) accept writes, and no standby follows either/),
      ])
      cluster.observe(cluster.node('r1'), answer('primary', 495, HOUR + 20, { epoch: 2, decided: 1 }))
      expect(primaryOf(cluster)).toEqual(['r1', T2])
    })

    test('a restart of the primary is no evidence that it has been replaced', () => {
      const cluster = resumed(old({ incarnation: 'life 2' }), promoted())
      expect([cluster.primary, cluster.dispute]).toEqual([undefined, expect.stringMatching(/^p .* and r1 .* accept writes/)])
    })

    test('a silent primary is polled three times; an answer in between is no evidence either', () => {
      const silent = resumed(undefined, promoted())
      expect([...primaryOf(silent), silent.isContested]).toEqual(['p', T1, true])
      fallSilent(silent, 'p')
      expect(primaryOf(silent)).toEqual(['r1', T2])
      const back = resumed(undefined, promoted())
      again(back)
      expect(back.primary).toBeUndefined()
      expect(back.dispute).toEqual(expect.stringMatching(/accept writes/))
    })
  })

  describe('decisions', () => {
    const decisionOf = ({ decision }: Cluster) => decision && [decision.node.id, decision.number]
    const old = (at: number, decided: number) => answer('primary', 100 + at, at, { decided })
    const promoted = (at: number, decided: number) => answer('primary', 90 + at, at, { epoch: 2, decided })

    test('are made only if there was a choice', () => {
      const cluster = clusterAt(100, 80)
      expect(decisionOf(cluster)).toBeUndefined()
      cluster.observe(cluster.node('r1'), promoted(10, 0))
      expect(decisionOf(cluster)).toBeUndefined()
      cluster.observe(cluster.node('p'), old(12, 0))
      expect(decisionOf(cluster)).toEqual(['p', 1])
      cluster.leftDecision(cluster.decision!, true)
      expect(decisionOf(cluster)).toBeUndefined()
      const other = clusterAt(100, 80)
      promote(other, 'r1', promoted(10, 0))
      expect(decisionOf(other)).toEqual(['r1', 1])
    })

    test('make processes agree: a process that has seen the primary live through a promotion outbids the others', () => {
      const [missedIt, sawIt] = [clusterAt(100, 80), clusterAt(100, 80)]
      promote(missedIt, 'r1', promoted(10, 0))
      expect(decisionOf(missedIt)).toEqual(['r1', 1])
      sawIt.observe(sawIt.node('r1'), promoted(11, 1))
      sawIt.observe(sawIt.node('p'), old(13, 0))
      expect(primaryOf(sawIt)[0]).toBe('p')
      expect(decisionOf(sawIt)).toEqual(['p', 2])
      missedIt.observe(missedIt.node('p'), old(14, 0))
      expect(primaryOf(missedIt)[0]).toBe('r1')
      missedIt.observe(missedIt.node('p'), old(15, 2))
      expect(primaryOf(missedIt)).toEqual(['p', T1])
      expect(decisionOf(missedIt)).toBeUndefined()
    })

    test('may have the same number if made at the same time: then the followers count, or else the older history', () => {
      for (const follower of [answer('replica', 100, 11), answer('replica', undefined, 11, { epoch: undefined })]) {
        const cluster = clusterAt(100, 80, 100)
        promote(cluster, 'r1', promoted(10, 1))
        cluster.observe(cluster.node('r2'), follower)
        cluster.observe(cluster.node('p'), old(12, 1))
        expect(primaryOf(cluster)).toEqual(['p', T1])
      }
    })

    test('for a primary that is cut off are heard from the standbys that follow it', () => {
      for (const [decided, primary] of [
        [1, 'p'],
        [3, 'r1'],
      ] as const) {
        const cluster = clusterAt(100, 80, 100)
        cluster.observe(cluster.node('r1'), promoted(10, 0))
        cluster.observe(cluster.node('r2'), answer('replica', 90, 20, { epoch: 2, decided }))
        expect(primaryOf(cluster)).toEqual(['r1', T2])
        fallSilent(cluster, 'r1')
        cluster.observe(cluster.node('p'), old(30, 2))
        expect(primaryOf(cluster)[0]).toBe(primary)
      }
    })

    test.each([
      ['with the same number is outbid', 1, ['r1', ['r1', 2]]],
      ['with a greater number is outbid', 2, ['r1', ['r1', 3]]],
      ['of the operator is obeyed', 1_000, ['p', undefined]],
    ])('while a standby follows the newer history, one for the older history %s', (_, decided, expected) => {
      const cluster = clusterAt(100, 80, 100, 100)
      for (const at of [10, 20]) {
        cluster.observe(cluster.node('r1'), promoted(at, 1))
        cluster.observe(cluster.node('r2'), answer('replica', 90, at, { epoch: 2, decided: 1 }))
        cluster.observe(cluster.node('r3'), answer('replica', 100, at))
        cluster.observe(cluster.node('p'), old(at, decided))
        expect([primaryOf(cluster)[0], decisionOf(cluster)]).toEqual(expected)
      }
    })

    test('of the operator are followed by all processes, and outbid by none', () => {
      const [appointing, other] = [clusterAt(100, 80), clusterAt(100, 80)]
      for (const cluster of [appointing, other]) {
        cluster.observe(cluster.node('r1'), promoted(10, 0))
        cluster.observe(cluster.node('p'), old(12, 0))
      }
      appointing.appoint(appointing.node('r1'), true)
      expect(decisionOf(appointing)).toEqual(['r1', 1_000])
      other.observe(other.node('r1'), promoted(20, 1_000))
      expect(primaryOf(other)).toEqual(['r1', T2])
      other.observe(other.node('p'), old(22, 1))
      expect(primaryOf(other)).toEqual(['r1', T2])
      // Not by a process either that has not heard of the promotion before.
      const late = clusterAt(100, 80)
      late.observe(late.node('r1'), promoted(20, 1_000))
      expect(primaryOf(late)).toEqual(['r1', T2])
    })

    test("of the operator are the only way to an older history at the primary's own address", () => {
      const cluster = clusterAt(100, 100)
      promote(cluster, 'r1', answer('primary', 110, 10, { epoch: 2, decided: 1 }))
      const restored = (at: number, decided: number) => answer('primary', 90, at, { incarnation: 'life 2', decided })
      cluster.observe(cluster.node('r1'), restored(20, 0))
      expect(cluster.writable).toBe(false)
      expect(cluster.node('r1').problem?.reason).toMatch(/led to timeline 2 before.*use-primary/)
      cluster.observe(cluster.node('r1'), restored(30, 1_000))
      expect([...primaryOf(cluster), cluster.writable]).toEqual(['r1', T1, true])
    })

    test('of the operator count more than the decision that a standby has from a lost primary', () => {
      const cluster = newCluster(1)
      const poll = (at: number) => {
        cluster.observe(cluster.node('r1'), answer('replica', 100, at, { decided: 1 }))
        cluster.observe(cluster.node('p'), old(at + 1, 0))
      }
      cluster.resume(() => poll(0))
      expect(cluster.dispute).toMatch(/r1 knows of a newer primary/)
      cluster.appoint(cluster.node('p'), true)
      poll(10)
      expect([primaryOf(cluster), decisionOf(cluster)]).toEqual([
        ['p', T1],
        ['p', 1_000],
      ])
    })

    test('of the operator are made neither by taking a choice back, nor by an authority', () => {
      const back = clusterAt(100, 80)
      back.observe(back.node('r1'), promoted(10, 0))
      back.appoint(undefined, true)
      fallSilent(back, 'p')
      expect(primaryOf(back)).toEqual(['r1', T2])
      const led = clusterAt(100, 80)
      led.appoint(led.node('p'))
      led.observe(led.node('r1'), promoted(10, 0))
      led.observe(led.node('p'), old(12, 0))
      expect(decisionOf(led)).toEqual(['p', 1])
    })

    test('that a standby knows of stop the old primary, also one that is in use again', () => {
      const cluster = clusterAt(100, 80)
      cluster.observe(cluster.node('r1'), answer('replica', 90, 20, { decided: 1 }))
      // An answer to an earlier query is no evidence.
      expect(cluster.writable).toBe(true)
      expect(cluster.needsDecisions(cluster.node('p'))).toBe(true)
      cluster.observe(cluster.node('p'), old(30, 0))
      expect(cluster.primary).toBeUndefined()
      expect(cluster.dispute).toEqual(expect.stringMatching(/^p .* r1 knows of a newer primary/))
    })

    test('count more for a process that starts than the writer that standbys still follow', () => {
      const cluster = newCluster(2)
      cluster.resume(() => {
        cluster.observe(cluster.node('p'), old(0, 0))
        cluster.observe(cluster.node('r1'), promoted(0, 1))
        cluster.observe(cluster.node('r2'), answer('replica', 100, 0, { decided: 0 }))
      })
      expect(primaryOf(cluster)).toEqual(['r1', T2])
    })

    test('that only a standby knows of were made for a server that cannot be reached, and no other one takes its place', () => {
      const cluster = newCluster(2)
      cluster.resume(() => {
        cluster.observe(cluster.node('r1'), promoted(0, 0))
        cluster.observe(cluster.node('r2'), answer('replica', 100, 0, { decided: 1 }))
      })
      expect(cluster.primary).toBeUndefined()
      expect(cluster.dispute).toEqual(expect.stringMatching(/^r1 .* r2 knows of a newer primary/))
      cluster.observe(cluster.node('p'), old(10, 1))
      expect(primaryOf(cluster)).toEqual(['p', T1])
    })
  })

  test('until the server that the operator has chosen takes writes, no server gets any', () => {
    const cluster = clusterAt(100, 80)
    cluster.appoint(cluster.node('r1'))
    expect(cluster.primary).toBeUndefined()
    expect(cluster.node('p').usable).toBe(false)
    expect(cluster.dispute).toMatch(/^r1 was chosen as the primary, but does not accept writes/)
    cluster.observe(cluster.node('r1'), answer('primary', 85, 10, { epoch: 2 }))
    expect(primaryOf(cluster)).toEqual(['r1', T2])
  })

  test('an authority decides, whatever the evidence', () => {
    const cluster = clusterAt(100, 80)
    cluster.observe(cluster.node('r1'), answer('primary', 85, 10, { epoch: 2 }))
    cluster.observe(cluster.node('p'), answer('primary', 102, 12))
    cluster.appoint(cluster.node('r1'))
    expect(primaryOf(cluster)).toEqual(['r1', T2])
    expect(cluster.node('p').problem?.reason).toMatch(/r1 was chosen/)
    cluster.lose(cluster.node('r1'), { reason: 'cut' })
    expect([...primaryOf(cluster), cluster.writable]).toEqual(['r1', T2, false])
  })

  test('a switchover is noticed also when the old primary is seen as a standby first; if that one is promoted again, there was none', () => {
    const heard = listen('tidemark:primary')
    const cluster = clusterAt(100, 100)
    const stats = new StatsCollector(cluster.name)
    stats.open()
    onTestFinished(() => stats.close())
    cluster.observe(cluster.node('p'), answer('replica', 100, 10, { incarnation: 'life 2' }))
    expect(cluster.primary).toBeUndefined()
    cluster.observe(cluster.node('p'), answer('primary', 101, 20, { incarnation: 'life 3' }))
    expect(stats.snapshot().failovers).toBe(0)
    cluster.observe(cluster.node('p'), answer('replica', 101, 30, { incarnation: 'life 4' }))
    promote(cluster, 'r1', answer('primary', 101, 40, { epoch: 2 }))
    expect(heard.at(-1)).toMatchObject({ node: 'r1', previous: 'p' })
    expect(stats.snapshot().failovers).toBe(1)
  })

  test('each promotion behind the same address counts as one failover, and a restart as none', () => {
    const cluster = newCluster()
    const stats = new StatsCollector(cluster.name)
    stats.open()
    onTestFinished(() => stats.close())

    const failoversAfter = (sentAt: number, timelineId: number) => {
      cluster.observe(
        cluster.node('p'),
        answer('primary', 100 + sentAt, sentAt, { epoch: timelineId, incarnation: `life ${sentAt}` }),
      )
      return stats.snapshot().failovers
    }

    expect(failoversAfter(0, 1)).toBe(0)
    expect(failoversAfter(10, 2)).toBe(1)
    expect(failoversAfter(20, 2)).toBe(1)
    expect(failoversAfter(30, 3)).toBe(2)
  })

  test('an old primary that comes back is refused, however far its log is', () => {
    const cluster = clusterAt(100, 80)
    promote(cluster, 'r1', answer('primary', 85, 10, { epoch: 2 }))
    cluster.observe(cluster.node('p'), answer('primary', 1_000, 20))
    expect(cluster.primary?.id).toBe('r1')
    expect(cluster.node('p').usable).toBe(false)
    expect(cluster.log.newest).toBe(85n)
    // Not while the new primary cannot be reached either.
    cluster.lose(cluster.node('r1'), { reason: 'cut' })
    cluster.observe(cluster.node('p'), answer('primary', 1_001, 30))
    expect(cluster.primary?.id).toBe('r1')
    expect(cluster.node('p').usable).toBe(false)
  })

  test('it is used again once it follows', () => {
    const cluster = clusterAt(100, 80)
    promote(cluster, 'r1', answer('primary', 85, 10, { epoch: 2 }))
    cluster.observe(cluster.node('p'), answer('replica', 85, 20, { epoch: 2, incarnation: 'life 2' }))
    expect(cluster.node('p').usable).toBe(true)
    expect(cluster.node('p').position.hasApplied(T2, 85n)).toBe(true)
    expect(cluster.primary?.id).toBe('r1')
  })

  test('a node of another system is refused, as a replica and as a primary', () => {
    const cluster = clusterAt(100, 80)
    for (const [i, role] of (['replica', 'primary'] as const).entries()) {
      cluster.observe(cluster.node('r1'), answer(role, 1_000, 10 + i, { system: '8', epoch: 9 }))
      expect(cluster.node('r1').usable).toBe(false)
      expect(cluster.node('r1').problem?.reason).toMatch(/another system \(8\)/)
    }
    expect(cluster.primary?.id).toBe('p')
    expect(cluster.timeline).toEqual(T1)
    expect(cluster.system).toEqual(SYSTEM)
    expect(cluster.stalenessMs(cluster.node('r1'), 20)).toBeUndefined()
  })

  test('the primary is not used when another system answers at its address', () => {
    const cluster = clusterAt(100, 80)
    cluster.observe(cluster.node('p'), answer('primary', 1, 10, { system: '8' }))
    expect(cluster.node('p').usable).toBe(false)
    expect(cluster.timeline).toEqual(T1)
    expect(cluster.log.newest).toBe(100n)
  })

  test('a promoted node takes over when another system keeps answering at the address of the primary', () => {
    const cluster = clusterAt(100, 80)
    cluster.observe(cluster.node('r1'), answer('primary', 85, 5, { epoch: 2 }))
    const primaries = [10, 20, 30].map(at => {
      cluster.observe(cluster.node('p'), answer('primary', 1, at, { system: '8' }))
      return cluster.primary?.id
    })
    expect(primaries).toEqual(['p', 'p', 'r1'])
  })

  test('a server that does not report its timeline does not become the primary', () => {
    const cluster = newCluster(1)
    cluster.observe(cluster.node('p'), answer('primary', 100, 0, { epoch: undefined }))
    expect(cluster.primary).toBeUndefined()
  })
})

describe('staleness', () => {
  test('the primary is never stale; for a node without a position, or on another history, staleness is unknown', () => {
    const cluster = clusterAt(100, 100, 100)
    cluster.observe(cluster.node('r1'), answer('replica', undefined, 1, { incarnation: 'life 2' }))
    cluster.observe(cluster.node('r2'), answer('replica', 500, 1, { epoch: 0 }))
    expect(['p', 'r1', 'r2'].map(id => cluster.stalenessMs(cluster.node(id), 10))).toEqual([0, undefined, undefined])
  })

  test('is counted from when the primary was last known to be at the position of the replica, also while no node answers', () => {
    const cluster = clusterAt(100, 100)
    cluster.observe(cluster.node('p'), answer('primary', 100, 50))
    cluster.observe(cluster.node('p'), answer('primary', 200, 60))
    expect(cluster.stalenessMs(cluster.node('r1'), 70)).toBe(20)
    cluster.lose(cluster.node('p'), { reason: 'cut' })
    expect(cluster.stalenessMs(cluster.node('r1'), 1_050)).toBe(1_000)
  })

  test('an answer of the primary without a position makes no replica look fresher', () => {
    const cluster = clusterAt(100, 100)
    cluster.observe(cluster.node('p'), answer('primary', undefined, 500))
    expect(cluster.stalenessMs(cluster.node('r1'), 500)).toBe(500)
  })

  test('captured commits count, but only those of the present history', () => {
    const cluster = clusterAt(100, 100)
    cluster.primaryAt(T1, 150n, 40)
    cluster.primaryAt(T2, 900n, 41)
    expect(cluster.log.newest).toBe(150n)
    cluster.observe(cluster.node('r1'), answer('replica', 150, 45))
    expect(cluster.stalenessMs(cluster.node('r1'), 50)).toBe(10)
  })

  test('begins anew after a promotion: offsets of two histories are never compared', () => {
    const cluster = clusterAt(100, 100, 100)
    promote(cluster, 'r1', answer('primary', 60, 10, { epoch: 2 }))
    expect(cluster.stalenessMs(cluster.node('r2'), 20)).toBeUndefined()
    cluster.observe(cluster.node('r2'), answer('replica', 60, 15, { epoch: 2 }))
    expect(cluster.stalenessMs(cluster.node('r2'), 20)).toBe(10)
  })

  test('is never too small, whatever the schedule', async () => {
    const event = fc.record({
      // Two things at one instant have no order, and the primary is then at two positions.
      afterMs: fc.integer({ min: 1, max: 20 }),
      bytes: fc.integer({ min: 0, max: 30 }),
      who: fc.constantFrom('p', 'r1', 'commit'),
      delayMs: fc.integer({ min: 0, max: 10 }),
      lagMs: fc.integer({ min: 0, max: 60 }),
    })
    let checked = 0
    await fc.assert(
      fc.property(fc.array(event, { minLength: 5, maxLength: 100 }), events => {
        const cluster = newCluster(1)
        const [primary, replica] = [cluster.node('p'), cluster.node('r1')]
        const history = [{ at: 0, offset: 0 }]
        const offsetAt = (time: number) => BigInt(history.findLast(step => step.at <= Math.max(0, time))!.offset)
        let [now, shown] = [0, 0]
        cluster.observe(primary, answer('primary', 0, 0))
        for (const { afterMs, bytes, who, delayMs, lagMs } of events) {
          const sentAt = now + afterMs
          now = sentAt + delayMs
          // The write happens while the query is under way; the answer tells where things are then.
          history.push({ at: now, offset: history.at(-1)!.offset + bytes })
          if (who === 'p') cluster.observe(primary, answer('primary', offsetAt(now), sentAt, { receivedAt: now }))
          if (who === 'commit') cluster.primaryAt(T1, offsetAt(now), sentAt)
          if (who !== 'r1') continue
          shown = Math.max(shown, now - lagMs)
          cluster.observe(replica, answer('replica', offsetAt(shown), sentAt, { receivedAt: now }))
          const staleMs = cluster.stalenessMs(replica, now)
          if (staleMs === undefined) continue
          checked++
          // Everything that the primary had then is shown by the replica now.
          expect(offsetAt(now - staleMs) <= replica.position.applied!).toBe(true)
        }
      }),
      { numRuns: 500 },
    )
    expect(checked).toBeGreaterThan(1_000)
  })
})

describe('expected waits', () => {
  /** Writes every 7 ms, the replica shows them `delayMs` later, both are asked every 5 ms. */
  function replicate(until: number, delayMs: number, from = 0, cluster = clusterAt(0, 0)) {
    const [primary, replica] = [cluster.node('p'), cluster.node('r1')]
    const offsetAt = (time: number) => BigInt(Math.floor(Math.max(0, time) / 7) * 100)
    for (let now = from + 5; now <= until; now += 5) {
      cluster.observe(primary, answer('primary', offsetAt(now), now))
      cluster.observe(replica, answer('replica', offsetAt(now - delayMs), now))
    }
    const commit = offsetAt(until) + 100n
    cluster.primaryAt(T1, commit, until + 3)
    return { cluster, replica, commit, now: until + 3, waitMs: cluster.expectedWaitMs(replica, T1, commit, until + 3) }
  }

  test('are zero if the offset has been applied, and infinite on another history', () => {
    const cluster = clusterAt(100, 80)
    expect(cluster.expectedWaitMs(cluster.node('r1'), T1, 80n, 0)).toBe(0)
    expect(cluster.expectedWaitMs(cluster.node('r1'), T2, 1n, 0)).toBe(Number.POSITIVE_INFINITY)
  })

  test.each([10, 30, 100, 400])('a replica with a constant delay of %i ms takes about that', delayMs => {
    const { waitMs } = replicate(2_000, delayMs)
    expect(waitMs).toBeGreaterThanOrEqual(delayMs * 0.5)
    expect(waitMs).toBeLessThan(delayMs * 1.5 + 15)
  })

  test('the time that has passed since the write is subtracted', () => {
    const cluster = clusterAt(100, 100)
    const replica = cluster.node('r1')
    Object.assign(replica.replay, { lagMs: 400 })
    cluster.primaryAt(T1, 200n, 1_000)
    expect([1_000, 1_100, 1_500].map(now => cluster.expectedWaitMs(replica, T1, 200n, now))).toEqual([400, 300, 0])
  })

  test('frequent queries do not make a slow replica look stuck', () => {
    const cluster = clusterAt(0, 0)
    // A write every 20 ms is shown after 10, the replica is asked every millisecond.
    for (let now = 1; now <= 200; now++) {
      if (now % 20 === 0) cluster.primaryAt(T1, BigInt(now) * 100n, now)
      const shown = Math.max(0, Math.floor((now - 10) / 20) * 20)
      cluster.observe(cluster.node('r1'), answer('replica', shown * 100, now))
      const newest = cluster.log.newest!
      expect(cluster.expectedWaitMs(cluster.node('r1'), T1, newest, now)).toBeLessThan(30)
    }
  })

  test('the wait for a paused replica grows, and is short again soon after it has resumed', () => {
    const cluster = clusterAt(0, 0)
    replicate(1_000, 10, 0, cluster)
    const frozen = cluster.node('r1').position.applied!
    const waits: number[] = []
    for (let now = 1_010; now <= 3_000; now += 10) {
      cluster.observe(cluster.node('p'), answer('primary', Math.floor(now / 7) * 100, now))
      cluster.observe(cluster.node('r1'), answer('replica', frozen, now))
      waits.push(cluster.expectedWaitMs(cluster.node('r1'), T1, BigInt(Math.floor(now / 7) * 100), now))
    }
    expect(waits.at(-1)).toBeGreaterThan(1_500)
    expect(waits.at(-1)!).toBeGreaterThan(waits[waits.length >> 1]! + 500)
    expect(replicate(3_200, 10, 3_000, cluster).waitMs).toBeLessThan(40)
  })

  test('the wait for a backlog follows the replay rate', () => {
    const cluster = clusterAt(0, 0)
    cluster.observe(cluster.node('p'), answer('primary', 1_000_000, 10))
    // 100 bytes a millisecond: the backlog of a million takes 10 s.
    for (let now = 20; now <= 200; now += 10) {
      cluster.observe(cluster.node('r1'), answer('replica', (now - 10) * 100, now))
    }
    const waitMs = cluster.expectedWaitMs(cluster.node('r1'), T1, 1_000_000n, 200)
    expect(waitMs).toBeGreaterThan(8_000)
    expect(waitMs).toBeLessThan(12_000)
  })
})

test('answers of a node that has left change nothing, and it cannot become the primary again', () => {
  const cluster = newCluster(1)
  const primary = cluster.node('p')
  cluster.observe(primary, answer('primary', 100, 0))
  cluster.remove(primary)
  cluster.observe(primary, answer('primary', 200, 5))
  cluster.lose(primary, { reason: 'late' })
  expect(cluster.primary).toBeUndefined()
  expect(primary.problem?.reason).toBe('was removed')
})

test.each([
  [2, 'preserved'],
  [3, 'unknown'],
])('the end of replay counts only if no timeline lies between: timeline %i, %s', (epoch, verdict) => {
  const cluster = clusterAt(100, 80)
  promote(cluster, 'r1', answer('primary', 130, 10, { epoch, promotedAt: 120n }))
  expect([80n, 120n, 121n].map(offset => cluster.verdict(T1, offset))).toEqual(['preserved', verdict, 'unknown'])
})
