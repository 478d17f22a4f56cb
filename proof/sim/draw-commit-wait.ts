/**
 * Draws a world in which all routers have commit wait. It has the servers, devices and faults of an ordinary world, and
 * episodes that aim at the rules of commit wait. Each ends with a write, and a read by any router as soon as that is answered.
 */

import { CLOCK_MARGIN } from '../../src/modes/commit-wait/entry.ts'
import { drawInSyncFaults, IN_SYNC_MS } from './draw-in-sync.ts'
import { drawSchedule } from './draw-schedule.ts'
import { REPLICA_FIRST } from './final-reads.ts'
import { drawPages } from './pages.ts'
import { Random } from './random.ts'
import type { Fault, HeldWriteStep, Schedule, Step, World } from './schedule.ts'
import { drawLadder } from './strategies.ts'

/** The fastest clock runs just within the margin of the slowest one. */
const FASTEST = Math.sqrt(1 + 0.95 * CLOCK_MARGIN)
const RATES = [1 / FASTEST, 1, FASTEST]
/** After this time a router has given up a server that does not answer. */
const GIVEN_UP_MS = 1_700

/** By then most faults of the world are repaired. */
const QUIET_AFTER_MS = 2_500

type Kind = 'plain' | 'lag' | 'stopped' | 'rebuilt' | 'unreached' | 'slow' | 'givesUp'
const ALONE: readonly Kind[] = ['lag', 'rebuilt', 'stopped', 'lag', 'slow', 'rebuilt', 'givesUp', 'lag', 'unreached']

export function drawCommitWait(seed: number, ops: number): Schedule {
  const random = new Random(Math.imul(seed, 0x165667b1))
  const ordinary = drawSchedule(seed, Math.ceil(ops / 2))
  const world = withCommitWait(random, ordinary.world)
  const left: readonly Fault['name'][] = world.quorums ? ['join', 'leave'] : []
  const steps = ordinary.steps.flatMap((step): Step[] => {
    if (step.kind !== 'fault') return [step]
    if (step.fault.name === 'clock-drift') return [{ ...step, fault: { ...step.fault, rate: random.pick(RATES) } }]
    return left.includes(step.fault.name) ? [] : [step]
  })
  const episodes = new Episodes(random, world)
  for (let at = random.around(100); at < ordinary.endMs; at += random.around(200)) episodes.draw(at)
  for (const step of steps) if (step.kind === 'fault') episodes.during(step.at, step.fault)
  steps.push(...drawPages(seed, episodes.steps))
  if (random.chance(0.5)) episodes.drawAlone(ordinary.endMs + QUIET_AFTER_MS)
  else episodes.drawInSync(ordinary.endMs + QUIET_AFTER_MS)
  const all = [...steps, ...episodes.steps].sort((a, b) => a.at - b.at)
  return { seed, world, steps: all, endMs: Math.max(ordinary.endMs, all.at(-1)?.at ?? 0) + 1 }
}

function withCommitWait(random: Random, world: World): World {
  const boundMs = random.pick([30, 100, 300])
  const hasExtremes = random.chance(0.6)
  const rateOf = (index: number) => (hasExtremes ? [FASTEST, 1 / FASTEST][index % 2]! : random.pick(RATES))
  const differ = random.chance(0.4)
  const isBalanced = world.routers.every(router => router.balanced)
  return {
    ...world,
    summary: `${world.summary}; commit wait of ${boundMs} ms`,
    latest: world.latest ?? { byTable: false },
    commitWait: { boundMs, seenAfterMs: boundMs * FASTEST },
    routers: world.routers.map((router, i) => ({
      ...router,
      balanced: differ ? router.balanced : isBalanced,
      commitWaitMs: differ && random.chance(0.5) ? Math.ceil(boundMs / 3) : boundMs,
      rate: rateOf(i),
    })),
    devices: world.devices.map(device => (random.chance(0.6) ? { ...device, guarantee: 'commit-wait' } : device)),
  }
}

class Episodes {
  readonly steps: Step[] = []
  readonly #random: Random
  readonly #world: World
  readonly #boundMs: number

  constructor(random: Random, world: World) {
    this.#random = random
    this.#world = world
    this.#boundMs = world.commitWait!.boundMs
  }

  /** An episode among others, and among the faults of the world. */
  draw(at: number): void {
    const weights = { plain: 6, lag: 8, stopped: 3, rebuilt: 3, unreached: 1, slow: 2, givesUp: 3 }
    this.#episode(at, this.#random.weighted(weights), this.#write(), [this.#random.int(0, 3)])
  }

  /** One episode after the other, in which nothing else happens, and all replicas fall behind. */
  drawAlone(from: number): void {
    let at = from
    for (const kind of ALONE) {
      const write = { ...this.#write(), abortMs: undefined, asyncCommit: false, ladder: REPLICA_FIRST }
      const reader = (write.router + 1) % this.#world.routers.length
      this.#episode(at, kind, { ...write, reader }, kind === 'unreached' ? [0] : [0, 1, 2])
      at += 4 * this.#boundMs + 300 + (kind === 'unreached' ? GIVEN_UP_MS : 0)
    }
  }

  /** Writes and reads, while replicas leave the in-sync set and return. */
  drawInSync(from: number): void {
    this.steps.push(...drawInSyncFaults(this.#random, this.#world, from))
    for (let at = from; at < from + IN_SYNC_MS; at += this.#random.around(150))
      this.#readThenWrite(at, { ...this.#write(), ladder: REPLICA_FIRST })
  }

  #episode(at: number, kind: Kind, write: HeldWriteStep, targets: readonly number[]): void {
    const boundMs = this.#boundMs
    const { router, reader } = write
    const target = targets[0]!
    const falls = (from: number, ms: number) => {
      for (const target of targets) this.#fault(from, { name: 'pause-replay', target, ms })
    }
    switch (kind === 'rebuilt' && this.#world.quorums ? 'plain' : kind) {
      case 'plain':
        this.#readThenWrite(at, write)
        break
      case 'lag':
        falls(at + 3, 2 * boundMs)
        this.#readThenWrite(at, write)
        break
      // The reader's timers are late, and its next read comes before them.
      case 'stopped':
        falls(at + 3, 3 * boundMs)
        this.#fault(at + 8, { name: 'stop-process', router: reader, ms: 2 * boundMs })
        this.#readThenWrite(at, write)
        break
      case 'rebuilt':
        this.#readThenWrite(at, { ...write, how: 'single', rebuilds: target })
        break
      // The writer has given the replica up, and the reader still reaches it.
      case 'unreached':
        this.#fault(at, { name: 'cut', router, target, oneWay: false, ms: GIVEN_UP_MS + 2 * boundMs })
        falls(at + GIVEN_UP_MS + 3, 2 * boundMs)
        this.#readThenWrite(at + GIVEN_UP_MS, write)
        break
      // The caller gives up when the write is committed, and its answer is still under way.
      case 'givesUp':
        this.#fault(at + 4, { name: 'slow-link', router, target: 'primary', delayMs: 10, ms: 30 })
        falls(at + 5, 2 * boundMs)
        this.#read(at, reader)
        this.steps.push({ ...write, at: at + 5, how: 'single', abortMs: 19 })
        break
      // The primary has answered the reader before the commit, and that answer arrives after it.
      case 'slow':
        this.#fault(at, { name: 'slow-link', router: reader, target: 'primary', delayMs: boundMs / 3, ms: 2 * boundMs })
        falls(at + boundMs / 3, 2 * boundMs)
        this.#read(at, reader)
        this.steps.push({ ...write, at: at + boundMs / 3 + 3 })
    }
  }

  /** Writes and reads all through a change of the primary. */
  during(at: number, fault: Fault): void {
    if (fault.name !== 'split' && fault.name !== 'failover') return
    for (let passed = 0; passed < Math.min(2 * fault.ms, 1_500); passed += 100) this.#readThenWrite(at + passed, this.#write())
  }

  /** The first read gives the reader a position from just before the write. */
  #readThenWrite(at: number, write: HeldWriteStep): void {
    this.#read(at, write.reader)
    const { keys, asyncCommit, how } = write
    if (how === 'rollback') this.steps.push({ kind: 'outside-write', at: at + 2, keys, asyncCommit })
    this.steps.push({ ...write, at: at + (how === 'rollback' ? 12 : this.#random.int(1, 10)) })
  }

  #write(): HeldWriteStep {
    const random = this.#random
    const { keys, routers, quorums, asyncCommit } = this.#world
    return {
      kind: 'held-write',
      at: 0,
      router: random.below(routers.length),
      reader: random.below(routers.length),
      keys: random.some(keys, 1),
      how: random.weighted({ single: 10, transaction: 5, rollback: 3, skipped: quorums ? 0 : 1 }),
      asyncCommit: asyncCommit && random.chance(0.3),
      abortMs: random.chance(0.2) ? random.pick([3, 4, 5, 20]) : undefined,
      ladder: random.chance(0.2) ? drawLadder(random, quorums) : undefined,
    }
  }

  #read(at: number, router: number): void {
    const keys = this.#random.some(this.#world.keys, 2)
    this.steps.push({ kind: 'sessionless-read', at, router, keys, ladder: undefined, hasCommitWait: true })
  }

  #fault(at: number, fault: Fault): void {
    this.steps.push({ kind: 'fault', at, fault })
  }
}
