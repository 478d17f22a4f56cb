import { expect, onTestFinished, test } from 'vitest'
import { answer, clusterAt, newCluster } from '../../../test/core/fixtures.ts'
import { VirtualClock } from '../time/virtual-clock.ts'
import { type Authority, AuthorityFollower } from './authority.ts'
import type { Cluster } from './cluster.ts'

/** An authority whose answer the test sets. */
class World implements Authority {
  readonly name = 'the authority'
  readonly clock = new VirtualClock()
  readonly cluster: Cluster
  readonly follower: AuthorityFollower
  readonly warnings: string[] = []
  /** The times of its queries. */
  readonly queriedAt: number[] = []
  answerMs = 10
  refreshed = 0
  isIdle = false
  /** The name of a node; an error; `undefined`: it never answers. */
  says: string | Error | undefined = 'p'

  constructor(cluster = clusterAt(100, 100, 100)) {
    this.cluster = cluster
    this.follower = new AuthorityFollower(this, {
      cluster,
      clock: this.clock,
      timeoutMs: 1_000,
      refresh: async () => void this.refreshed++,
      warn: message => void this.warnings.push(message),
      isIdle: () => this.isIdle,
    })
    onTestFinished(() => this.follower.stop())
  }

  ask() {
    this.queriedAt.push(this.clock.now())
    return new Promise<Awaited<ReturnType<Authority['ask']>>>((resolve, reject) => {
      const { says } = this
      if (says === undefined) return
      this.clock.setTimer(() => {
        if (says instanceof Error) reject(says)
        else resolve({ name: says, isAt: ({ id }) => id === says })
      }, this.answerMs)
    })
  }

  async start(): Promise<void> {
    const started = this.follower.start()
    await this.clock.advance(this.says === undefined ? 5_000 : 1_000)
    await started
  }

  async queriesWithin(ms: number): Promise<number> {
    const before = this.queriedAt.length
    await this.clock.advance(ms)
    return this.queriedAt.length - before
  }
}

const MINUTE_MS = 60_000

test('while nothing changes, the authority is queried about every ten seconds, and two processes do not query it at the same moments', async () => {
  const world = new World()
  await world.start()
  await world.queriesWithin(MINUTE_MS)
  const count = await world.queriesWithin(10 * MINUTE_MS)
  expect(count).toBeGreaterThanOrEqual(48)
  expect(count).toBeLessThanOrEqual(80)
  const pauses = world.queriedAt.slice(-10).map((at, i, all) => at - (all[i - 1] ?? 0))
  expect(new Set(pauses.slice(1)).size).toBe(9)
})

test('when the primary falls silent, the authority is queried at once, then at most about once a second; its own silence causes one warning', async () => {
  const world = new World()
  await world.start()
  await world.queriesWithin(MINUTE_MS)
  world.says = new Error('no leader')
  world.cluster.lose(world.cluster.node('p'), { reason: 'cut' })
  expect(await world.queriesWithin(1)).toBe(1)
  const count = await world.queriesWithin(MINUTE_MS)
  expect(count).toBeGreaterThanOrEqual(45)
  expect(count).toBeLessThanOrEqual(90)
  expect(world.warnings).toEqual(['the authority did not name a usable primary: no leader. Its last response still applies: p.'])
})

test.each([10, 3_000])('a server whose role keeps changing causes no flood of queries that take %i ms', async answerMs => {
  const world = new World()
  await world.start()
  world.answerMs = answerMs
  const before = world.queriedAt.length
  for (let i = 0; i < 1_000; i++) {
    const at = world.clock.now()
    world.cluster.observe(world.cluster.node('r1'), answer(i % 2 ? 'replica' : 'primary', 100, at, { epoch: 2 }))
    await world.clock.advance(1)
  }
  expect(world.queriedAt.length - before).toBeLessThanOrEqual(11)
})

test('if servers change during a query, the authority is queried again before that query times out', async () => {
  const world = new World()
  await world.start()
  await world.queriesWithin(MINUTE_MS)
  world.says = undefined
  world.cluster.lose(world.cluster.node('p'), { reason: 'cut' })
  await world.clock.advance(1)
  world.says = 'r1'
  world.cluster.observe(world.cluster.node('r1'), answer('primary', 100, world.clock.now(), { epoch: 2 }))
  await world.clock.advance(200)
  expect(world.cluster.primary?.id).toBe('r1')
})

test('before the first answer of the authority, no node is the primary', async () => {
  const world = new World(newCluster(1))
  world.says = undefined
  world.cluster.observe(world.cluster.node('p'), answer('primary', 100, 0))
  await world.start()
  expect(world.cluster.primary).toBeUndefined()
  expect(world.cluster.node('p').problem?.reason).toMatch(/the authority names \(it has not responded yet/)
  world.says = 'p'
  await world.clock.advance(2_500)
  expect(world.cluster.primary?.id).toBe('p')
})

test('when the named node leaves, none is chosen until the authority names another', async () => {
  const world = new World()
  await world.start()
  world.cluster.observe(world.cluster.node('r1'), answer('primary', 100, 1, { epoch: 2 }))
  world.cluster.remove(world.cluster.node('p'))
  expect(world.cluster.primary).toBeUndefined()
  world.says = 'r1'
  await world.clock.advance(2_000)
  expect(world.cluster.primary?.id).toBe('r1')
})

test('if the named server is not among the nodes, every node is polled, and the server is looked for once more', async () => {
  const world = new World()
  await world.start()
  expect(world.refreshed).toBe(0)
  world.says = 'db-9'
  await world.queriesWithin(MINUTE_MS)
  expect(world.refreshed).toBeGreaterThan(0)
  expect(world.warnings).toHaveLength(1)
  expect(world.follower.status).toMatchObject({ primary: undefined, problem: expect.stringContaining('db-9') })
})

test('an idle process does not query the authority; its next request waits for an answer', async () => {
  const world = new World()
  await world.start()
  world.isIdle = true
  expect(await world.queriesWithin(MINUTE_MS)).toBe(0)
  world.isIdle = false
  world.says = 'r1'
  await world.start()
  expect(world.follower.status.primary).toBe('r1')
  expect(await world.queriesWithin(MINUTE_MS)).toBeGreaterThan(3)
  expect(world.warnings).toEqual([])
})

test('a start waits for a slow authority, and nobody blames it', async () => {
  const world = new World()
  world.answerMs = 3_500
  const primaryAtStart = world.follower.start().then(() => world.cluster.primary?.id)
  await world.clock.advance(MINUTE_MS)
  expect([await primaryAtStart, world.warnings]).toEqual(['p', []])
})

test('a late answer does not replace the answer to a later query', async () => {
  const world = new World()
  world.answerMs = 1_050
  void world.follower.start()
  Object.assign(world, { says: 'r1', answerMs: 10 })
  await world.clock.advance(1_060)
  expect([world.queriedAt.length, world.follower.status.primary]).toEqual([2, 'r1'])
})

test('after an idle time, a silent authority delays requests only for one time-out while its primary takes writes', async () => {
  const world = new World()
  await world.start()
  world.says = undefined
  const from = world.clock.now()
  const waited = world.follower.start().then(() => world.clock.now() - from)
  await world.clock.advance(MINUTE_MS)
  expect(await waited).toBe(1_000)
  expect(world.warnings).toEqual([expect.stringContaining('no answer within 5000 ms. Its last response still applies: p')])
})
