/**
 * Brings the guarantee `latest` into some schedules: for whole databases, for sessions and for single reads, with writers that
 * use no router. It has its own random generator, so the other schedules do not change.
 */
import type { Random } from './random.ts'
import type { ActionPlan, Fault, FaultStep, OutsideWriteStep, SessionlessReadStep, Step, World } from './schedule.ts'
import { drawLadder } from './strategies.ts'

const SHARE_OF_SEEDS = 0.3
/** Longer than a write takes. */
const SLOW_MS = 20

interface Drawn {
  readonly world: World
  readonly steps: Step[]
}

/** The steps of the result are not sorted. */
export function drawLatest(random: Random, drawn: Drawn, endMs: number): Drawn {
  if (!random.chance(SHARE_OF_SEEDS)) return drawn
  const world = withLatest(random, drawn.world)
  const outsiders = new Outsiders(random, world)
  for (let at = random.around(200); at < endMs; at += random.around(200)) outsiders.episode(at)
  for (const step of drawn.steps) if (step.kind === 'fault') outsiders.during(step)
  const choose = (plan: ActionPlan): ActionPlan =>
    plan.action === 'read' && random.chance(0.2) ? { ...plan, latest: true } : plan
  const steps = drawn.steps.map(step => (step.kind === 'request' ? { ...step, actions: step.actions.map(choose) } : step))
  return { world, steps: [...steps, ...outsiders.steps] }
}

function withLatest(random: Random, world: World): World {
  const isWhole = random.chance(0.4)
  const byTable = random.chance(0.5)
  const latestByTable = byTable && (random.chance(0.6) ? 'on demand' : true)
  return {
    ...world,
    summary: `${world.summary}; latest${isWhole ? ' for whole databases' : ''}${byTable ? ', by table' : ''}${latestByTable === 'on demand' ? ' on demand' : ''}`,
    latest: { byTable },
    routers: world.routers.map(router => ({ ...router, isLatest: isWhole, latestByTable })),
    devices: world.devices.map(device => (random.chance(isWhole ? 0.8 : 0.3) ? { ...device, guarantee: 'latest' } : device)),
  }
}

/** Draws the steps of clients that have no session. */
class Outsiders {
  readonly steps: Step[] = []
  readonly #random: Random
  readonly #world: World

  constructor(random: Random, world: World) {
    this.#random = random
    this.#world = world
  }

  /** Somebody writes, and others read at about the same time, through one router. So their reads meet each other's queries. */
  episode(at: number): void {
    const random = this.#random
    const router = random.below(this.#world.routers.length)
    const keys = random.some(this.#world.keys, random.int(1, 3))
    if (random.chance(0.25)) this.#commitDuringQuery(at, router, keys)
    else this.#readsAroundWrite(at, router, keys)
  }

  #readsAroundWrite(at: number, router: number, keys: readonly string[]): void {
    const random = this.#random
    const openMs = random.chance(0.25) ? random.int(1, 100) : undefined
    if (random.chance(0.4)) this.#fault(at, { name: 'delay-replay', target: random.int(0, 3), delayMs: 100, ms: 200 })
    this.#write(at, keys, { openMs, rollsBack: openMs !== undefined && random.chance(0.3) })
    for (let i = random.int(2, 5); i > 0; i--) {
      this.#read(at + random.int(0, 15 + (openMs ?? 0)), router, random.some(keys, random.int(1, 2)))
    }
  }

  /**
   * 1. The primary answers the query of a first read. The answer is slow.
   * 2. It acknowledges a commit, which no replica gets.
   * 3. A second read begins, before the answer arrives.
   */
  #commitDuringQuery(at: number, router: number, keys: readonly string[]): void {
    this.#fault(at, { name: 'slow-link', router, target: 'primary', delayMs: SLOW_MS, ms: 3 * SLOW_MS })
    this.#read(at, router, keys)
    this.#fault(at + SLOW_MS, { name: 'cut-replication', target: 'primary', ms: 2 * SLOW_MS })
    this.#write(at + SLOW_MS, keys)
    this.#read(at + 2 * SLOW_MS - 2, router, keys)
  }

  /**
   * Writes and reads all through a change of the primary. One router's link to the old primary is slow, so the router learns of
   * the new one while its queries and reads are under way.
   */
  during({ at, fault }: FaultStep): void {
    if (fault.name !== 'split' && fault.name !== 'failover') return
    const random = this.#random
    const router = random.below(this.#world.routers.length)
    const keys = random.some(this.#world.keys, 1)
    const ms = Math.min(2 * fault.ms, 1_500)
    this.#fault(Math.max(0, at - 1), { name: 'slow-link', router, target: 'primary', delayMs: 40, ms })
    for (let passed = 0; passed < ms; passed += 60) {
      this.#write(at + passed, keys)
      this.#read(at + passed + random.int(0, 60), router, keys)
    }
  }

  #write(at: number, keys: readonly string[], open: Pick<OutsideWriteStep, 'openMs' | 'rollsBack'> = {}): void {
    const asyncCommit = this.#world.asyncCommit && this.#random.chance(0.6)
    this.steps.push({ kind: 'outside-write', at, keys, asyncCommit, ...open })
  }

  #read(at: number, router: number, keys: SessionlessReadStep['keys']): void {
    const ladder = this.#random.chance(0.3) ? drawLadder(this.#random, this.#world.quorums) : undefined
    this.steps.push({ kind: 'sessionless-read', at, router, keys, ladder })
  }

  #fault(at: number, fault: Fault): void {
    this.steps.push({ kind: 'fault', at, fault })
  }
}
