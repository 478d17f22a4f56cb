import { expect, test } from 'vitest'
import { Cluster } from '../cluster/cluster.ts'
import { timelineIn } from '../position/executed.ts'
import type { Observation } from '../position/timeline.ts'

type Numbers = Record<string, number>
const vector = (numbers: Numbers) => new Map(Object.entries(numbers).map(([uuid, number]) => [uuid, BigInt(number)]))

/** Three servers. Each answer is later than all earlier ones. */
function servers({ hidesGaps = false } = {}) {
  const cluster = new Cluster([{ id: 'a', definesCluster: true }, { id: 'b' }, { id: 'c' }])
  let now = 0
  /** Without `source`, the server takes writes. `beyondGaps`: numbers that it has without all smaller ones. */
  const says = (id: string, numbers: Numbers, source?: string, incarnation = 1, beyondGaps: Numbers = {}): Observation => {
    const seen: Observation = {
      sentAt: ++now,
      receivedAt: ++now,
      role: source === undefined ? 'primary' : 'replica',
      system: 'mysql',
      epoch: undefined,
      applied: undefined,
      incarnation: `${id}${incarnation}`,
      executed: {
        hidesGaps,
        server: id,
        source,
        own: [id],
        applied: vector(numbers),
        highest: vector({ ...numbers, ...beyondGaps }),
      },
    }
    cluster.observe(cluster.node(id), seen)
    return seen
  }
  const dies = (id: string) => {
    for (let i = 0; i < 3; i++) cluster.lose(cluster.node(id), { reason: 'is silent' }, true)
  }
  return { cluster, says, dies, now: () => ++now }
}

test('a position leaves out 200 old source UUIDs, but not one that a replica lacks', () => {
  const { cluster, says } = servers()
  const old = Object.fromEntries(Array.from({ length: 200 }, (_, i) => [`old-${i}`, 5]))
  const primary = says('a', { ...old, a: 7 })
  says('b', { ...old, a: 6 }, 'a')
  expect(cluster.positionOf(primary)?.entries).toEqual([{ lineage: cluster.timeline, offset: 7n }])
  says('c', { ...old, 'old-9': 4, a: 7 }, 'a')
  expect(cluster.positionOf(primary)?.entries).toHaveLength(2)
  expect(cluster.node('c').position.hasApplied(cluster.timeline!, 7n)).toBe(false)
})

test('a replica counts only while it has what the primary has inherited', () => {
  const { cluster, says } = servers()
  says('a', { old: 5, a: 7 })
  /** By the replica's remembered position, and by this answer alone, as behind a balanced address. */
  const counts = (old: number, beyondGaps?: Numbers) => {
    const seen = says('b', { old, a: 7 }, 'a', 1, beyondGaps)
    return [cluster.node('b').position.hasApplied(cluster.timeline!, 7n), cluster.proves(seen, cluster.reached.entries)]
  }
  expect(counts(3, { old: 5 })).toEqual([false, false])
  expect(counts(5)).toEqual([true, true])
  expect(counts(4)).toEqual([false, false])
  // Of two answers that overlap in time, only the new incarnation shows that commits are lost.
  const seen = says('b', { old: 5, a: 7 }, 'a')
  const executed = { ...seen.executed!, applied: vector({ old: 4, a: 7 }) }
  cluster.observe(cluster.node('b'), { ...seen, incarnation: 'b2', executed })
  expect(cluster.node('b').position.hasApplied(cluster.timeline!, 7n)).toBe(false)
})

test.each(['a', 'b'])('after a failover, a replica counts only when it has the inherited commits of %s', uuid => {
  const { cluster, says, dies } = servers()
  // The successor has been a primary before, so the old primary has inherited its source UUID.
  const all = { a: 5, b: 5 }
  says('a', all)
  says('b', all, 'a')
  says('c', { a: 4, b: uuid === 'a' ? 5 : 4 }, 'a')
  dies('a')
  says('b', all)
  says('c', { ...all, [uuid]: 4 }, 'b')
  expect([cluster.primary?.id, cluster.node('c').position.timeline]).toEqual(['b', undefined])
  says('c', all, 'b')
  expect(cluster.node('c').position.timeline).toBe(cluster.timeline)
})

test('a replica has diverged only if a later snapshot of the primary lacks its GTIDs', () => {
  const { cluster, says, dies } = servers()
  says('a', { a: 5 })
  says('b', { a: 5 }, 'a')
  says('c', { a: 8 }, 'a')
  expect(cluster.node('c').usable).toBe(true)
  dies('a')
  says('b', { a: 5 })
  expect(cluster.node('c').problem?.reason).toContain(
    'has diverged: it has transactions that the primary lacks (a after number 5)',
  )
  expect([5n, 6n].map(number => cluster.verdict(timelineIn('a', 'a1'), number))).toEqual(['preserved', 'possibly-lost'])
  says('c', { a: 5 }, 'b', 2)
  expect(cluster.node('c').usable).toBe(true)
})

test('a number that its server uses again after two failovers stays lost', () => {
  const { cluster, says, dies } = servers()
  says('a', { a: 8 })
  says('c', { a: 5 }, 'a')
  dies('a')
  says('c', { a: 5, c: 2 })
  says('a', { a: 5, c: 2 }, 'c', 2)
  dies('c')
  says('a', { a: 9, c: 2 }, undefined, 2)
  expect(cluster.primary?.id).toBe('a')
  expect(cluster.verdict(timelineIn('a', 'a1'), 6n)).toBe('possibly-lost')
  expect(cluster.verdict(timelineIn('a', 'a2'), 6n)).toBe('preserved')
})

test('an old primary that returns writable gets nothing, until the replicas are pointed at it', () => {
  const { cluster, says, dies } = servers()
  says('a', { a: 5 })
  for (const id of ['b', 'c']) says(id, { a: 5 }, 'a')
  dies('a')
  says('b', { a: 5 })
  says('c', { a: 5 }, 'b')
  says('a', { a: 5 }, undefined, 2)
  expect(cluster.primary?.id).toBe('b')
  expect(cluster.node('a').usable).toBe(false)
  says('c', { a: 5 }, 'a')
  expect(cluster.primary?.id).toBe('a')
})

test("a silent replica's source from an earlier term does not make a stray the primary", () => {
  const { cluster, says, dies } = servers()
  says('a', { a: 5 })
  for (const id of ['b', 'c']) says(id, { a: 5 }, 'a')
  dies('c')
  says('a', { a: 5 }, 'b', 2)
  says('b', { a: 5 })
  says('a', { a: 5 }, 'b', 2)
  says('a', { a: 5 }, undefined, 2)
  says('b', { a: 5, b: 1 })
  expect([cluster.primary?.id, cluster.node('a').problem?.reason]).toEqual(['b', expect.stringContaining('is a stray')])
})

test('a commit with too small a number suspends the replicas, until the next snapshot of the primary decides', () => {
  const { cluster, says, now } = servers()
  const counts = () => cluster.node('b').position.hasApplied(cluster.timeline!, 1n)
  const early = now()
  says('a', { a: 40 })
  const seen = says('b', { a: 40 }, 'a')
  // This commit was sent before the snapshot.
  cluster.primaryAt(cluster.timeline!, 39n, early)
  expect(counts()).toBe(true)
  cluster.primaryAt(cluster.timeline!, 1n, now())
  says('b', { a: 40 }, 'a')
  expect([counts(), cluster.proves(seen, []), cluster.numbering!.awaitsPrimary]).toEqual([false, false, true])
  says('a', { a: 40 })
  expect(counts()).toBe(true)
  cluster.primaryAt(cluster.timeline!, 1n, now())
  says('a', { a: 2 })
  expect([counts(), cluster.node('b').problem?.reason]).toEqual([false, expect.stringContaining('has diverged')])
})

/** A commits number 6 after a switchover to B, and then becomes the primary again. B goes on with number 9. */
function lateCommit(hidesGaps: boolean) {
  const all = servers({ hidesGaps })
  const { says } = all
  says('a', { a: 5 })
  says('b', { a: 5 }, 'a')
  says('a', { a: 6 }, 'b')
  says('b', { a: 5, b: 8 })
  says('a', { a: 6, b: 8 }, 'b')
  says('b', { a: 5, b: 8 }, 'a')
  says('a', { a: 9, b: 8 })
  says('b', { a: 9, b: 8 }, 'a')
  return all
}

test.each([false, true])('a replica that lacked a late commit serves only if its numbers show gaps (hidden: %s)', hidesGaps => {
  const { cluster, says } = lateCommit(hidesGaps)
  const b = cluster.node('b')
  expect([b.usable, b.position.hasApplied(cluster.timeline!, 6n)]).toEqual([!hidesGaps, !hidesGaps])
  says('b', { a: 9, b: 8 }, 'a', 2)
  expect(b.position.hasApplied(cluster.timeline!, 6n)).toBe(true)
})

test('if a server with a hidden gap is promoted, the commits from the gap on are possibly lost', () => {
  const { cluster, says, dies } = lateCommit(true)
  dies('a')
  says('b', { a: 9, b: 8 })
  expect([5n, 6n].map(number => cluster.verdict(timelineIn('a', 'a1'), number))).toEqual(['preserved', 'possibly-lost'])
})

test('a diverged server stays refused at another address', () => {
  const { cluster, says, now } = servers()
  says('a', { a: 8 })
  says('b', { a: 8 }, 'a')
  says('a', { a: 5 }, undefined, 2)
  says('a', { a: 9 }, undefined, 2)
  const seen = says('b', { a: 9 }, 'a')
  cluster.lose(cluster.node('b'), { reason: 'is gone' })
  cluster.observe(cluster.node('c'), { ...seen, sentAt: now(), receivedAt: now() })
  expect(cluster.node('c').problem?.reason).toContain('has diverged')
})

test('an in-doubt commit may be of a later primary while the former one runs, and not when it has died', () => {
  const { cluster, says, dies } = servers()
  says('a', { a: 7 })
  const inDoubt = { lineage: cluster.timeline!, offset: 0n }
  const mayBeLater = (offset = 0n) => cluster.numbering!.mayBeLater({ ...inDoubt, offset })
  expect(mayBeLater()).toBe(false)
  says('a', { a: 7 }, 'b')
  says('b', { a: 7 })
  expect([cluster.primary?.id, mayBeLater(), mayBeLater(7n), mayBeLater(8n)]).toEqual(['b', true, false, true])
  dies('a')
  expect(mayBeLater()).toBe(false)
})

test.each([
  ['before', 'a'],
  ['after', 'b'],
])('the last replica of a running primary is pointed at another %s its promotion: the primary is %s', (when, primary) => {
  const { cluster, says } = servers()
  says('a', { a: 5 })
  says('c', { a: 5 }, 'a')
  says('c', { a: 5 }, when === 'before' ? 'b' : 'a')
  says('b', { a: 5 }, 'a')

  says('b', { a: 5 })
  says('a', { a: 6 })
  says('c', { a: 5 }, 'b')
  expect(cluster.primary?.id).toBe(primary)
})
