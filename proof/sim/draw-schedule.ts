/** Draws a whole schedule: the requests of all devices, and the faults. */

import { drawFailoverWait } from './draw-failover-wait.ts'
import { drawFaults } from './draw-faults.ts'
import { drawLatest } from './draw-latest.ts'
import { drawNumbered } from './draw-numbered.ts'
import { drawSituations, firstRaces, RACES_MS } from './draw-situations.ts'
import { drawStuck } from './draw-stuck.ts'
import { drawWorld } from './draw-world.ts'
import { drawModel, fitFaults } from './fault-model.ts'
import { FINAL_ROUNDS } from './final-rounds.ts'
import { Random } from './random.ts'
import type { ActionPlan, DevicePlan, Fate, RequestStep, Schedule, Step, World } from './schedule.ts'
import { drawLadder } from './strategies.ts'

/** The quiet time before the first fault, so that there are writes to lose, and after the last request. */
const QUIET_MS = 200
/** Of so many seeds, one begins with {@link firstRaces}. */
const RACES_EVERY = 8
/** Of so many seeds, one ends with stuck replicas. It has no world with commit wait, which would fill that time with writes. */
const STUCK_EVERY = 16

/**
 * Draws at least `ops` actions, including those that never arrive. The same arguments give the same schedule on every machine.
 */
export function drawSchedule(seed: number, ops: number): Schedule {
  const random = new Random(Math.imul(seed, 0x9e3779b1))
  const modelled = drawModel(seed, drawWorld(random))
  const world = { ...modelled, routers: drawFailoverWait(seed, modelled.routers) }
  const requests = new RequestDrawer(random, world).draw(ops - FINAL_ROUNDS * world.devices.length)
  const endMs = requests.reduce((last, { at }) => Math.max(last, at), 0) + QUIET_MS
  const drawn: Step[] = [...requests, ...fitFaults(random, world, drawFaults(random, world, QUIET_MS, endMs))]
  const harder = drawSituations(new Random(Math.imul(seed, 0x85ebca6b)), world, drawn)
  const withLatest = drawLatest(new Random(Math.imul(seed, 0xc2b2ae35)), harder, endMs)
  const { steps, ...more } = drawNumbered(seed, new Random(Math.imul(seed, 0x27d4eb2f)), withLatest)
  const byTime = (a: Step, b: Step) => a.at - b.at
  if (seed % STUCK_EVERY === 11) {
    const stuck = drawStuck(random, world, requests, endMs)
    return { seed, ...more, steps: [...steps, ...stuck.steps].sort(byTime), endMs: stuck.endMs }
  }
  if (seed % RACES_EVERY !== 1 || requests[0] === undefined) return { seed, ...more, steps: steps.sort(byTime), endMs }
  const later = steps.map(step => ({ ...step, at: step.at + RACES_MS }))
  return { seed, ...more, steps: [...firstRaces(requests[0], world), ...later].sort(byTime), endMs: endMs + RACES_MS }
}

/** Draws requests in episodes: a user writes, and then reads, from the same or another device, at once or later. */
export class RequestDrawer {
  readonly #random: Random
  readonly #world: World
  readonly #steps: RequestStep[] = []
  #actions = 0
  #now = 0

  constructor(random: Random, world: World) {
    this.#random = random
    this.#world = world
  }

  draw(ops: number): RequestStep[] {
    const random = this.#random
    while (this.#actions < ops) {
      this.#now += random.around(25)
      const device = random.pick(this.#world.devices)
      const keys = random.some(this.#world.keys, random.chance(0.7) ? 1 : random.int(2, 3))
      switch (random.weighted({ writeAndLook: 50, look: 15, race: 15, within: 15, cached: 5 })) {
        case 'writeAndLook':
          this.#request(device, this.#now, [this.#write(keys)])
          this.#look(device, this.#now, keys)
          break
        case 'look':
          this.#look(device, this.#now, keys)
          break
        case 'race':
          for (let i = random.int(2, 3); i > 0; i--) {
            const action = random.chance(0.6) ? this.#write(random.some(this.#world.keys, 1)) : this.#read(keys)
            this.#request(device, this.#now + random.int(0, 5), [action], true)
          }
          this.#look(device, this.#now + 10, keys)
          break
        case 'within':
          this.#request(device, this.#now, [
            this.#write(keys),
            this.#read(keys),
            ...(random.chance(0.3) ? [this.#write(keys)] : []),
          ])
          break
        case 'cached':
          this.#request(device, this.#now, [this.#action('cached', keys.slice(0, 1))])
          break
      }
    }
    return this.#steps
  }

  /** Draws one to three requests that read, from this device or another one of the same user. */
  #look(device: DevicePlan, from: number, keys: readonly string[]): void {
    const random = this.#random
    let at = from
    for (let i = random.int(1, 3); i > 0; i--) {
      at += random.chance(0.7) ? random.int(0, 8) : random.around(120)
      const others = this.#world.devices.filter(({ user }) => user !== undefined && user === device.user)
      const reader = random.chance(0.75) || others.length === 0 ? device : random.pick(others)
      const first = random.chance(0.08) ? this.#action('cached', keys.slice(0, 1)) : this.#read(keys)
      this.#request(
        reader,
        at,
        random.chance(0.5) ? [first] : [first, this.#read(random.some(this.#world.keys, 2)), this.#read(keys)],
      )
    }
  }

  #request(device: DevicePlan, at: number, actions: readonly ActionPlan[], parallel = false): void {
    const random = this.#random
    this.#actions += actions.length
    this.#steps.push({
      kind: 'request',
      at,
      device: device.id,
      newDevice: false,
      router: random.int(0, this.#world.routers.length - 1),
      // Several actions of one request have an order of their own, so no other request of the device may run at the same time.
      parallel: parallel && actions.length === 1,
      actions,
      requestMs: random.int(0, 2),
      responseMs: random.chance(0.9) ? random.int(0, 3) : random.around(60),
      fate: random.weighted<Fate>({ delivered: 92, 'request-lost': 1, 'response-lost': 4, 'response-doubled': 3 }),
      forged: random.chance(0.02) ? random.pick(['altered', 'cut', 'of-another-user'] as const) : undefined,
    })
  }

  #write(keys: readonly string[]): ActionPlan {
    return this.#action(this.#random.chance(keys.length > 1 ? 0.5 : 0.15) ? 'transaction' : 'write', keys)
  }

  #read(keys: readonly string[]): ActionPlan {
    return this.#action(this.#random.chance(0.1) ? 'snapshot' : 'read', keys)
  }

  #action(action: ActionPlan['action'], keys: readonly string[]): ActionPlan {
    const random = this.#random
    return {
      action,
      keys,
      scoped: random.chance(0.3),
      cache: keys.length === 1 && random.chance(0.3),
      asyncCommit: this.#world.asyncCommit && random.chance(0.6),
      withNext: false,
      ladder: action === 'read' && random.chance(0.15) ? drawLadder(random, this.#world.quorums) : undefined,
      abortMs: action !== 'cached' && random.chance(0.04) ? random.pick([1, 20, 200]) : undefined,
    }
  }
}
