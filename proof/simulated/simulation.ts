/**
 * The time and the randomness of one simulated world. Everything that happens is an event at a virtual time. Between
 * two events all promises go on as far as they can. There is no wall clock, no real timer and no other randomness, so
 * one seed always gives the same world.
 *
 * **Speed.** Promises settle in microtasks, and only Node knows when the last of them has run. In one turn of its
 * event loop, Node runs several immediates, with all microtasks of each before the next one. So the simulation
 * schedules its events as a batch of immediates. An event then costs 0.1 microseconds. With a turn for each event it
 * would cost ten times as much.
 */

import { ANYTHING, CALLBACK, number } from '../../src/core/support/kinds.ts'
import { checkOptions } from '../../src/core/support/options.ts'
import type { Timer } from '../../src/core/time/clock.ts'
import { EventQueue, SimulatedEvent } from './event-queue.ts'
import { ProcessClock, type ProcessClockOptions } from './process-clock.ts'
import { Random } from './random.ts'

export interface RunOptions {
  /** Stops at this virtual time, in ms since the beginning. Events at that very time still happen. Default: no limit. */
  readonly until?: number
  /** Called before every event. The run stops when this returns true. */
  readonly isDone?: () => boolean
  /** Throws after this many events, because a simulation that never ends has a bug. Default 50 million. */
  readonly maxEvents?: number
}

const BATCH = 64

export class Simulation {
  readonly seed: number
  readonly #random: Random
  readonly #queue = new EventQueue()
  #now = 0
  #order = 0
  #events = 0
  #digest = 0x811c9dc5
  readonly #bits = new Float64Array(1)
  readonly #words = new Uint32Array(this.#bits.buffer)

  constructor(seed: number) {
    if (!Number.isSafeInteger(seed)) throw new RangeError(`a seed is a whole number, not ${seed}`)
    this.seed = seed
    this.#random = new Random(seed ^ Math.floor(seed / 2 ** 32)).fork('simulation')
  }

  /** Virtual milliseconds since the beginning. */
  now(): number {
    return this.#now
  }

  /** Random numbers for one part of the simulation. The same name gives the same numbers, whatever others draw. */
  random(name: string): Random {
    return this.#random.fork(name)
  }

  /** How many events have happened so far. */
  get events(): number {
    return this.#events
  }

  /**
   * A hash of the times of all events and of all {@link note}s. If two runs of a seed differ anywhere, their digests
   * differ.
   */
  get digest(): string {
    return (this.#digest >>> 0).toString(16).padStart(8, '0')
  }

  /** Adds a text to the digest. */
  note(text: string): void {
    for (let i = 0; i < text.length; i++) this.#digest = Math.imul(this.#digest ^ text.charCodeAt(i), 0x01000193)
  }

  /** Runs `run` after `ms` virtual milliseconds. With 0, it runs after the events that are already scheduled for now. */
  after(ms: number, run: () => void): Timer {
    return this.at(this.#now + Math.max(0, ms), run)
  }

  /** Runs `run` at a virtual time, or now if that time has passed. */
  at(time: number, run: () => void): Timer {
    const event = new SimulatedEvent(Math.max(time, this.#now), this.#order++, run)
    if (!Number.isFinite(event.at)) throw new RangeError(`cannot wait until ${time}`)
    this.#queue.push(event)
    return event
  }

  /** Resolves after `ms` virtual milliseconds. */
  sleep(ms: number): Promise<void> {
    return new Promise(resolve => void this.after(ms, resolve))
  }

  /** Makes the clock of one process, with its own random numbers. */
  clock(name: string, options: ProcessClockOptions = {}): ProcessClock {
    checkOptions('clock()', options, { wallOffsetMs: ANYTHING, rate: ANYTHING })
    return new ProcessClock(this, this.random(`clock of ${name}`), options)
  }

  /** Runs events until the time is `until`, `isDone` returns true, or no event is left. Only one run at a time. */
  async run(options: RunOptions = {}): Promise<void> {
    checkOptions('run()', options, { until: number({ min: 0 }), isDone: CALLBACK, maxEvents: number({ min: 1 }) })
    const { until, isDone, maxEvents = 50_000_000 } = options
    let left = maxEvents
    let failure: { readonly error: unknown } | undefined

    let over = false
    const step = () => {
      if (over) return
      try {
        const next = isDone?.() ? undefined : this.#next(until)
        if (next === undefined) over = true
        else if (left-- <= 0) throw new Error(`more than ${maxEvents} events: the simulation does not terminate`)
        else this.#happen(next)
      } catch (error) {
        over = true
        failure = { error }
      }
    }

    // First lets promises from before the run go on.
    await new Promise(resolve => setImmediate(resolve))
    while (!over) {
      for (let i = 1; i < BATCH; i++) setImmediate(step)
      await new Promise<void>(resolve => setImmediate(() => resolve(step())))
    }

    if (failure !== undefined) throw failure.error
    if (until !== undefined && !isDone?.()) this.#now = Math.max(this.#now, until)
  }

  #next(until: number | undefined): SimulatedEvent | undefined {
    for (;;) {
      const next = this.#queue.peek()
      if (next === undefined || (until !== undefined && next.at > until)) return undefined
      this.#queue.pop()
      if (next.run !== undefined) return next
    }
  }

  #happen(event: SimulatedEvent): void {
    this.#now = event.at
    this.#events++
    this.#bits[0] = event.at
    this.#digest = Math.imul(this.#digest ^ this.#words[0]!, 0x01000193)
    this.#digest = Math.imul(this.#digest ^ this.#words[1]! ^ event.order, 0x01000193)
    event.run!()
  }
}
