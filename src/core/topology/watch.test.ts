import { expect, test } from 'vitest'
import { VirtualClock } from '../time/virtual-clock.ts'
import { Watch } from './watch.ts'

const LOOK_MS = 5

/** It can stop for a while, together with all its timers, as a process in a frozen container does. */
class FreezableClock extends VirtualClock {
  frozenMs = 0
  override now(): number {
    return super.now() + this.frozenMs
  }
}

/** One server that is asked every 100 ms while it is watched. */
class World {
  readonly clock = new FreezableClock()
  readonly watch: Watch
  /** When all servers were asked after a time without watching. */
  readonly looks: number[] = []
  isNeeded = false

  constructor(idleAfterMs = 1_000) {
    const look = () => {
      this.looks.push(this.clock.now())
      return new Promise<void>(resolve => this.clock.setTimer(resolve, LOOK_MS)).then(() => this.#poll())
    }
    this.watch = new Watch({ clock: this.clock, idleAfterMs, polledEveryMs: 100, look, isNeeded: () => this.isNeeded })
    this.#poll()
  }

  /** Another server than the one that is asked goes on as before. */
  #poll(): void {
    if (this.watch.goesOn()) this.clock.setTimer(() => this.#poll(), 100)
  }
}

test('requests do not wait while the servers are watched: until some time after the last request', async () => {
  const { clock, watch, looks } = new World()
  for (let i = 0; i < 10; i++) {
    expect([watch.begin(), watch.ageMs]).toEqual([undefined, 0])
    await clock.advance(900)
  }
  await clock.advance(10_000)
  expect([clock.pendingTimers, looks]).toEqual([0, []])
  expect(watch.ageMs).toBeGreaterThan(9_000)
})

test('after that, the first request waits until all servers were polled, and so do requests that come meanwhile', async () => {
  const { clock, watch, looks } = new World()
  await clock.advance(10_000)
  const ended: string[] = []
  const begin = (name: string) => void watch.begin()!.then(() => ended.push(name))
  begin('first')
  await clock.advance(LOOK_MS - 1)
  begin('second')
  expect(ended).toEqual([])
  await clock.advance(1)
  expect([ended, looks.length]).toEqual([['first', 'second'], 1])
  expect([watch.begin(), watch.ageMs]).toEqual([undefined, 0])
})

test('watching does not stop while all servers are being polled, however long that takes', async () => {
  const { clock, watch } = new World(LOOK_MS / 2)
  await clock.advance(10_000)
  void watch.begin()
  await clock.advance(LOOK_MS - 1)
  expect([watch.goesOn(), watch.ageMs > 0]).toEqual([true, true])
  await clock.advance(1)
  expect(watch.ageMs).toBe(0)
})

test('watching goes on while something else than requests needs it', async () => {
  const world = new World()
  world.isNeeded = true
  await world.clock.advance(10_000)
  expect(world.watch.ageMs).toBe(0)
  world.isNeeded = false
  await world.clock.advance(10_000)
  expect(world.watch.ageMs).toBeGreaterThan(0)
})

test('a process that was frozen polls all servers first; the answer of one is not enough', async () => {
  const { clock, watch, looks } = new World()
  await clock.advance(500)
  clock.frozenMs = 3_600_000
  await clock.advance(100)
  let isDone = false
  void watch.begin()!.then(() => {
    isDone = true
  })
  await clock.advance(LOOK_MS)
  expect([isDone, looks.length, watch.begin()]).toEqual([true, 1, undefined])
})
