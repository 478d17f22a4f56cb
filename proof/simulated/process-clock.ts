/** The clocks of a simulated process. They may run too fast or too slowly, and its wall clock may be wrong or jump. */
import type { Clock, Timer } from '../../src/core/time/clock.ts'
import type { Random } from './random.ts'

export interface ProcessClockOptions {
  /** How far the host's wall clock is ahead of the true time, in ms. Default 0. */
  readonly wallOffsetMs?: number
  /** How fast the process's clocks run. 1.0001 gains 0.1 ms a second. Default 1. */
  readonly rate?: number
}

const ROUNDING_MS = 1e-6

/** The parts of the simulation that a process clock uses. */
interface World {
  now(): number
  at(time: number, run: () => void): Timer
}

/** The date and time at which every simulation begins: 14 November 2023. */
const EPOCH_MS = 1_700_000_000_000

/**
 * The clock of one process. Its monotonic clock may run too fast or too slowly, but never goes back. Its wall clock
 * has the same error, and may also jump.
 *
 * Timers use the monotonic clock, and never fire too early by that clock. A timer fires too late if the clock has
 * become faster since the timer was set.
 */
export class ProcessClock implements Clock {
  readonly #world: World
  readonly #random: Random
  #rate: number
  #wallOffsetMs: number
  /** The simulation's time when the clock's speed last changed. `#base` is the process's own time at that moment. */
  #since = 0
  #base = 0
  /** The first value of the monotonic clock. */
  readonly #zero: number
  /** The latest time that `now()` has returned. Rounding must not make the clock go back. */
  #shown = 0
  /** No timer fires before this time of the simulation. */
  #stalledUntil = 0

  constructor(world: World, random: Random, { wallOffsetMs = 0, rate = 1 }: ProcessClockOptions) {
    this.#world = world
    this.#random = random
    this.#wallOffsetMs = wallOffsetMs
    this.#rate = checkedRate(rate)
    this.#since = world.now()
    // The monotonic clocks of two processes begin at different values.
    this.#base = Math.floor(random.fork('zero').next() * 1e6)
    this.#zero = this.#base - this.#since
  }

  now(): number {
    const now = this.#base + (this.#world.now() - this.#since) * this.#rate
    if (now > this.#shown) this.#shown = now
    return this.#shown
  }

  wallNow(): number {
    return Math.floor(EPOCH_MS + this.#wallOffsetMs + this.now() - this.#zero)
  }

  setTimer(callback: () => void, delayMs: number): Timer {
    const timer = new ProcessTimer(this.now() + Math.max(0, delayMs), callback)
    this.#arm(timer)
    return timer
  }

  afterTurn(callback: () => void): void {
    this.setTimer(callback, 0)
  }

  random(): number {
    return this.#random.next()
  }

  /** Moves the host's wall clock forward, or back if `ms` is negative. The monotonic clock stays as it is. */
  jumpWall(ms: number): void {
    this.#wallOffsetMs += ms
  }

  /** Changes the speed of this process's clocks. */
  setRate(rate: number): void {
    this.#base = this.now()
    this.#since = this.#world.now()
    this.#rate = checkedRate(rate)
  }

  /** No timer fires for `ms` of the simulation's time, as in a process that was stopped. The clocks keep running. */
  stallTimers(ms: number): void {
    this.#stalledUntil = Math.max(this.#stalledUntil, this.#world.now() + ms)
  }

  #arm(timer: ProcessTimer): void {
    timer.event = this.#world.at(this.#since + (timer.due - this.#base) / this.#rate, () => this.#expire(timer))
  }

  #expire(timer: ProcessTimer): void {
    if (this.#world.now() < this.#stalledUntil) {
      timer.event = this.#world.at(this.#stalledUntil, () => this.#expire(timer))
      return
    }
    if (timer.due - this.now() > ROUNDING_MS) {
      // The rate has fallen since the timer was set, so it is too early.
      this.#arm(timer)
      return
    }
    this.#shown = Math.max(this.#shown, timer.due)
    timer.callback()
  }
}

class ProcessTimer implements Timer {
  /** When the timer fires, by the monotonic clock of its process. */
  readonly due: number
  readonly callback: () => void
  /** The simulation's event that fires this timer. It comes at the right time only if the clock keeps its speed. */
  event: Timer | undefined

  constructor(due: number, callback: () => void) {
    this.due = due
    this.callback = callback
  }

  cancel(): void {
    this.event?.cancel()
  }
}

function checkedRate(rate: number): number {
  if (!(rate > 0.1 && rate < 10)) throw new RangeError(`a clock's rate is between 0.1 and 10, not ${rate}`)
  return rate
}
