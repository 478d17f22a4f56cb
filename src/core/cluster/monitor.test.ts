import { describe, expect, onTestFinished, test } from 'vitest'
import { answer, ids, listen, newCluster, SYSTEM, T1 } from '../../../test/core/fixtures.ts'
import type { NodeConfig } from '../node/node.ts'
import type { Observation } from '../position/timeline.ts'
import { VirtualClock } from '../time/virtual-clock.ts'
import { Monitor, type MonitorOptions } from './monitor.ts'
import { WaitingRoom } from './waiting-room.ts'

const ROUND_TRIP_MS = 2

/** Nodes that answer a probe with where they are, after a round trip on the virtual clock. */
class World {
  readonly clock: VirtualClock
  readonly cluster
  readonly room: WaitingRoom
  readonly monitor: Monitor
  readonly positions = new Map<string, number>()
  readonly down = new Set<string>()
  /** These never answer. */
  readonly silent = new Set<string>()
  /** Those that take longer than {@link ROUND_TRIP_MS}. */
  readonly slowMs = new Map<string, number>()
  /** When each node was asked. */
  readonly polled = new Map<string, number[]>()
  readonly #underWay = new Map<string, number>()
  mostAtOnce = 0

  constructor(replicas: number | readonly NodeConfig[] = 1, options?: MonitorOptions, seed = 1) {
    this.clock = new VirtualClock(seed)
    this.cluster = newCluster(replicas)
    this.room = new WaitingRoom(this.cluster, this.clock)
    this.monitor = new Monitor(this.cluster, this.room, (id, timeoutMs) => this.#probe(id, timeoutMs), this.clock, options)
    for (const id of ids(this.cluster.nodes)) {
      this.positions.set(id, 100)
      this.polled.set(id, [])
    }
    onTestFinished(() => this.monitor.stop())
  }

  async start(): Promise<void> {
    const started = this.monitor.start()
    await this.clock.advance(ROUND_TRIP_MS)
    await started
  }

  /** When `id` was asked within the next `ms`, counted from now. */
  async pollsWithin(id: string, ms: number): Promise<number[]> {
    const from = this.clock.now()
    const before = this.polled.get(id)!.length
    await this.clock.advance(ms)
    return this.polled
      .get(id)!
      .slice(before)
      .map(at => at - from)
  }

  async #probe(id: string, timeoutMs: number): Promise<Observation> {
    const sentAt = this.clock.now()
    this.polled.get(id)!.push(sentAt)
    const underWay = (this.#underWay.get(id) ?? 0) + 1
    this.#underWay.set(id, underWay)
    this.mostAtOnce = Math.max(this.mostAtOnce, underWay)
    const takesMs = this.down.has(id) ? 50 : (this.slowMs.get(id) ?? ROUND_TRIP_MS)
    await new Promise<void>(resolve => {
      if (!this.silent.has(id)) this.clock.setTimer(resolve, Math.min(timeoutMs, takesMs))
    })
    this.#underWay.set(id, underWay - 1)
    if (this.down.has(id) || takesMs > timeoutMs) throw new Error(`${id} does not answer`)
    const role = id === 'p' ? 'primary' : 'replica'
    return answer(role, this.positions.get(id), sentAt, { receivedAt: this.clock.now() })
  }
}

describe('pace', () => {
  test('start polls each node once and resolves when all have answered or failed', async () => {
    const world = new World(2)
    world.down.add('r2')
    let started = false
    void world.monitor.start().then(() => {
      started = true
    })
    await world.clock.advance(49)
    expect(started).toBe(false)
    await world.clock.advance(1)
    expect(started).toBe(true)
    expect(world.cluster.nodes.map(node => node.usable)).toEqual([true, true, false])
    expect(world.cluster.node('r2').problem?.reason).toBe('r2 does not answer')
    expect(world.cluster.system).toBe(SYSTEM)
  })

  test('slow while no read waits', async () => {
    const world = new World()
    await world.start()
    expect(await world.pollsWithin('r1', 2_000)).toEqual([500, 1_002, 1_504])
    expect(await world.pollsWithin('p', 2_000)).toHaveLength(4)
  })

  test('the interval is the configured one', async () => {
    const world = new World(1, { pollIntervalMs: 100 })
    await world.start()
    expect(await world.pollsWithin('r1', 1_000)).toHaveLength(9)
  })

  test('without a primary, processes that polled at the same moments stop doing so, and poll no less often', async () => {
    const processes = [1, 2, 3, 4, 5].map(seed => new World(1, {}, seed))
    const polled: number[][] = []
    for (const world of processes) {
      await world.start()
      world.down.add('p')
      await world.clock.advance(1_100)
      expect(world.cluster.writable).toBe(false)
      polled.push(await world.pollsWithin('r1', 1_000))
    }
    for (const each of polled) expect(each.length).toBeGreaterThanOrEqual(9)
    expect(new Set(polled.flat()).size).toBe(polled.flat().length)
  })

  test('at the pace of the round trip while a read waits, and slow again afterwards', async () => {
    const world = new World()
    await world.start()
    const waited = world.room.wait(T1, 200n, 100)
    const polled = await world.pollsWithin('r1', 99)
    expect(polled.length).toBeGreaterThan(20)
    expect(polled.length).toBeLessThanOrEqual(25)
    await world.clock.advance(1)
    expect(await waited).toBe('timed-out')
    expect((await world.pollsWithin('r1', 1_000)).length).toBeLessThanOrEqual(4)
  })

  test('moderate for the primary: no read waits for it, but it shows how far the others are behind', async () => {
    const world = new World()
    await world.start()
    void world.room.wait(T1, 200n, 1_000)
    expect(await world.pollsWithin('p', 999)).toHaveLength(9)
  })

  test('slower for a replica with a long delay: reads hardly wait any longer for that', async () => {
    const world = new World()
    await world.start()
    world.cluster.primaryAt(T1, 200n, world.clock.now())
    const waited = world.room.wait(T1, 200n, 2_000)
    const early = await world.pollsWithin('r1', 100)
    expect(early.length).toBeGreaterThan(15)
    await world.clock.advance(400)
    const late = await world.pollsWithin('r1', 100)
    expect(late.length).toBeGreaterThanOrEqual(100 / (ROUND_TRIP_MS + 20))
    expect(late.length).toBeLessThan(early.length / 2)
    world.positions.set('r1', 200)
    await world.clock.advance(600 / 32 + ROUND_TRIP_MS)
    expect(await waited).toBe('caught-up')
    // The replica has applied the next write at once.
    world.cluster.primaryAt(T1, 300n, world.clock.now())
    world.positions.set('r1', 300)
    await world.clock.advance(200)
    void world.room.wait(T1, 400n, 100)
    expect((await world.pollsWithin('r1', 99)).length).toBeGreaterThan(20)
  })

  test('a wait ends within about two round trips after the replica has caught up', async () => {
    const world = new World()
    await world.start()
    const waited = world.room.wait(T1, 200n, 1_000)
    await world.clock.advance(20)
    world.positions.set('r1', 200)
    await world.clock.advance(3 * ROUND_TRIP_MS)
    expect(await waited).toBe('caught-up')
  })

  test('moderate while a replica lacks a known write and no read waits', async () => {
    const world = new World(2)
    await world.start()
    world.positions.set('r2', 200)
    world.cluster.primaryAt(T1, 200n, world.clock.now() + 10)
    world.monitor.nudge()
    await world.clock.advance(200)
    const polled = await world.pollsWithin('r1', 500)
    expect(polled.length).toBeGreaterThan(3)
    expect(polled.length).toBeLessThanOrEqual(5)
    // It has caught up meanwhile, and is left alone again.
    expect((await world.pollsWithin('r2', 500)).length).toBeLessThanOrEqual(1)
    world.positions.set('r1', 200)
    await world.clock.advance(200)
    expect((await world.pollsWithin('r1', 500)).length).toBeLessThanOrEqual(1)
  })

  test('slow for nodes that cannot serve the read: a balanced address, or a refused node', async () => {
    const world = new World([{ id: 'reader', balanced: true }, { id: 'r1' }])
    await world.start()
    world.cluster.observe(world.cluster.node('p'), answer('primary', 100, world.clock.now(), { system: '8' }))
    const waited = world.room.wait(T1, 200n, 400)
    expect((await world.pollsWithin('reader', 400)).length).toBeLessThanOrEqual(2)
    expect(await waited).toBe('timed-out')
    world.cluster.primaryAt(T1, 500n, world.clock.now())
    expect((await world.pollsWithin('reader', 2_000)).length).toBeLessThanOrEqual(5)
  })
})

describe('one poll at a time', () => {
  test('however many reads wait and nudge', async () => {
    const world = new World(2)
    await world.start()
    const waits = Array.from({ length: 1_000 }, (_, i) => world.room.wait(T1, BigInt(200 + i), 50))
    for (let i = 0; i < 50; i++) {
      for (let j = 0; j < 20; j++) world.monitor.nudge()
      await world.clock.advance(1)
    }
    await Promise.all(waits)
    expect(world.mostAtOnce).toBe(1)
    for (const id of ['p', 'r1', 'r2']) expect(world.polled.get(id)!.length).toBeLessThanOrEqual(20)
  })

  test('also while a node answers more slowly than before', async () => {
    const world = new World()
    await world.start()
    world.slowMs.set('r1', 40)
    const waited = world.room.wait(T1, 200n, 200)
    for (let i = 0; i < 200; i++) {
      world.monitor.nudge()
      await world.clock.advance(1)
    }
    expect(await waited).toBe('timed-out')
    expect(world.mostAtOnce).toBe(1)
    expect(world.polled.get('r1')!.length).toBeGreaterThan(3)
  })

  test('a stream of nudges makes a poll earlier, and never later', async () => {
    const world = new World()
    await world.start()
    world.cluster.primaryAt(T1, 200n, world.clock.now() + 5)
    const from = world.clock.now()
    for (let i = 0; i < 400; i++) {
      world.monitor.nudge()
      await world.clock.advance(1)
    }
    const polled = world.polled.get('r1')!.filter(at => at > from)
    expect(polled.length).toBeGreaterThanOrEqual(3)
    expect(polled.length).toBeLessThanOrEqual(5)
  })
})

describe('failures', () => {
  test('a failing node is lost, is polled indefinitely, and is used again after its first answer', async () => {
    const world = new World()
    await world.start()
    world.down.add('r1')
    await world.clock.advance(600)
    expect(world.cluster.node('r1').usable).toBe(false)
    const polled = await world.pollsWithin('r1', 10_000)
    expect(polled.length).toBeGreaterThan(15)
    expect(polled.length).toBeLessThan(25)
    world.down.delete('r1')
    await world.clock.advance(600)
    expect(world.cluster.node('r1').usable).toBe(true)
  })

  test('a node that is down is not polled faster while a read waits', async () => {
    const world = new World()
    world.down.add('r1')
    const started = world.monitor.start()
    await world.clock.advance(50)
    await started
    const waited = world.room.wait(T1, 200n, 2_000)
    expect((await world.pollsWithin('r1', 2_000)).length).toBeLessThanOrEqual(4)
    expect(await waited).toBe('timed-out')
  })

  test('a silent node does not delay the queries to the others', async () => {
    const world = new World(2)
    await world.start()
    world.silent.add('r1')
    const before = world.polled.get('r1')!.length
    await world.clock.advance(4_000)
    expect(world.polled.get('r1')!.length).toBe(before + 1)
    expect(world.polled.get('r2')!.length).toBeGreaterThan(before + 3)
  })

  test('a probe that throws instead of rejecting is a failure like any other', async () => {
    const clock = new VirtualClock()
    const cluster = newCluster(1)
    const probe = () => {
      throw new Error('at once')
    }
    const monitor = new Monitor(cluster, new WaitingRoom(cluster, clock), probe, clock)
    await monitor.start()
    expect(cluster.node('r1').problem?.reason).toBe('at once')
    monitor.stop()
  })

  test('a listener that throws causes a warning, and polling goes on', async () => {
    const world = new World()
    await world.start()
    const heard = listen('tidemark:warning')
    world.cluster.onChange(() => {
      throw new Error('of a listener')
    })
    await world.clock.advance(600)
    expect(heard.map(({ message }) => message)).toContain('the poller of r1 failed')
    expect((await world.pollsWithin('r1', 2_000)).length).toBeGreaterThan(2)
  })
})

describe('refresh', () => {
  test('polls every node after the call, and resolves when all have answered or failed', async () => {
    const world = new World(2)
    await world.start()
    world.down.add('r2')
    world.positions.set('r1', 200)
    const before = world.clock.now()
    let settled = false
    void world.monitor.refresh().then(() => {
      settled = true
    })
    await world.clock.advance(49)
    expect([settled, world.cluster.node('r1').position.applied]).toEqual([false, 200n])
    await world.clock.advance(1)
    expect([settled, world.cluster.node('r2').usable]).toEqual([true, false])
    for (const id of ['p', 'r1', 'r2']) expect(world.polled.get(id)!.at(-1), id).toBe(before)
  })

  test('does not count a query that was under way: its answer may be too old for the caller', async () => {
    const world = new World()
    await world.start()
    world.slowMs.set('r1', 30)
    // The poll that is due by itself is under way, and its answer is of now.
    await world.clock.advance(500)
    const called = world.clock.now()
    const refreshed = world.monitor.refresh().then(() => world.polled.get('r1')!.at(-1)!)
    await world.clock.advance(100)
    expect(await refreshed).toBeGreaterThan(called)
  })

  test('called many times at once, polls once more, after all those calls', async () => {
    const world = new World()
    await world.start()
    world.slowMs.set('r1', 30)
    const done: { readonly called: number; readonly polled: number }[] = []
    const refresh = () => {
      const called = world.clock.now()
      const before = world.polled.get('r1')!.length
      void world.monitor.refresh().then(() => {
        const polled = world.polled.get('r1')!.slice(before)
        done.push({ called, polled: polled[0] ?? Number.NaN })
      })
    }
    refresh()
    await world.clock.advance(10)
    for (let i = 0; i < 20; i++) refresh()
    await world.clock.advance(100)
    expect(done).toHaveLength(21)
    for (const { called, polled } of done) expect(polled).toBeGreaterThanOrEqual(called)
    // The first, and one for the twenty.
    expect(world.polled.get('r1')).toHaveLength(3)
  })

  test('polls no node after stop, and settles', async () => {
    const world = new World()
    await world.start()
    world.monitor.stop()
    await world.monitor.refresh()
    expect(world.polled.get('r1')).toHaveLength(1)
  })
})

test('a node is no longer polled when the process is idle, until the next start', async () => {
  let goesOn = true
  const rested: string[] = []
  const world = new World(1, { goesOn: () => goesOn, onRest: ({ id }) => void rested.push(id) })
  await world.start()
  goesOn = false
  await world.clock.advance(1_000)
  expect([rested.sort(), world.clock.pendingTimers]).toEqual([['p', 'r1'], 0])
  goesOn = true
  world.positions.set('r1', 200)
  await world.start()
  expect(world.cluster.node('r1').position.applied).toBe(200n)
  expect((await world.pollsWithin('r1', 2_000)).length).toBeGreaterThan(2)
})

test('all nodes rest together, also if the last poll of one finds a reason to go on', async () => {
  let isIdle = false
  const rested: string[] = []
  const goesOn = () => !isIdle || !world.cluster.node('r1').health.reachable
  const world = new World(2, { goesOn, onRest: ({ id }) => void rested.push(id) })
  await world.start()
  isIdle = true
  world.down.add('r1')
  await world.clock.advance(1_000)
  expect(world.cluster.node('r1').health.reachable).toBe(false)
  expect([rested.sort(), world.clock.pendingTimers]).toEqual([['p', 'r1', 'r2'], 0])
})

test('a nudge after a rest requests a new start, and polls no node', async () => {
  let wakes = 0
  const world = new World(1, { goesOn: () => false, wake: () => void wakes++ })
  await world.start()
  world.monitor.nudge()
  expect([wakes, world.clock.pendingTimers]).toEqual([1, 0])
})

test('start gives a server that answered before the full time-out, and a silent one a short one', async () => {
  const world = new World(2, { goesOn: () => false })
  await world.start()
  const startTakesMs = async () => {
    const before = world.clock.now()
    let tookMs = 0
    void world.monitor.start().then(() => {
      tookMs = world.clock.now() - before
    })
    await world.clock.advance(2_000)
    return tookMs
  }
  world.slowMs.set('r2', 10_000)
  expect(await startTakesMs()).toBe(1_000)
  expect(await startTakesMs()).toBeLessThan(500)
  // Except for the primary.
  world.slowMs.set('p', 10_000)
  expect([await startTakesMs(), await startTakesMs()]).toEqual([1_000, 1_000])
})

describe('stop', () => {
  test('ends all polls and leaves no timer; nudges do nothing then', async () => {
    const world = new World(2)
    await world.start()
    world.monitor.stop()
    world.monitor.nudge()
    expect(world.clock.pendingTimers).toBe(0)
    expect(await world.pollsWithin('r1', 5_000)).toEqual([])
  })

  test('a later answer or failure changes nothing', async () => {
    const world = new World(2)
    await world.start()
    await world.clock.advance(500)
    const before = world.cluster.nodes.map(node => [node.position.applied, node.usable, node.health.observedAt])
    world.positions.set('r1', 900)
    world.down.add('r2')
    world.monitor.stop()
    await world.clock.advance(100)
    expect(world.cluster.nodes.map(node => [node.position.applied, node.usable, node.health.observedAt])).toEqual(before)
    expect(world.clock.pendingTimers).toBe(0)
  })
})

test('a stray node of another system that answers first does not decide which system this is', async () => {
  const clock = new VirtualClock()
  const cluster = newCluster([{ id: 'stray' }, { id: 'r1' }])
  const probe = async (id: string) => {
    const sentAt = clock.now()
    if (id !== 'stray') await new Promise<void>(resolve => clock.setTimer(resolve, 20))
    return answer(id === 'p' ? 'primary' : 'replica', 100, sentAt, id === 'stray' ? { system: '8' } : {})
  }
  const monitor = new Monitor(cluster, new WaitingRoom(cluster, clock), probe, clock)
  const started = monitor.start()
  await clock.advance(20)
  await started
  monitor.stop()
  expect(cluster.system).toBe(SYSTEM)
  expect(cluster.nodes.filter(node => node.usable).map(node => node.id)).toEqual(['p', 'r1'])
})

test.each([
  [1, 1],
  [3, 9],
])(
  'with %i statements in progress, a replica that a read has passed by is polled once, after %i round trips',
  async (count, roundTrips) => {
    const world = new World()
    await world.start()
    Object.assign(world.cluster.primary!.load, { inFlight: count })
    world.room.passedBy()
    expect(await world.pollsWithin(world.cluster.nodes[1]!.id, 90)).toEqual([roundTrips * ROUND_TRIP_MS])
  },
)

test.each([
  [60, 30],
  [500, 100],
])(
  'a replica that is %i ms behind is polled after %i ms, if a read has passed it by and nobody waits',
  async (lagMs, afterMs) => {
    const world = new World()
    await world.start()
    Object.assign(world.cluster.node('r1').replay, { lagMs })
    world.room.passedBy()
    expect(await world.pollsWithin('r1', 150)).toEqual([afterMs])
  },
)
