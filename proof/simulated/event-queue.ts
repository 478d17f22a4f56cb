/** The simulation's events, ordered by virtual time. Events of the same time keep the order of their scheduling. */
import type { Timer } from '../../src/core/time/clock.ts'

export class SimulatedEvent implements Timer {
  readonly at: number
  readonly order: number
  /** `undefined` once the event is cancelled. */
  run: (() => void) | undefined

  constructor(at: number, order: number, run: () => void) {
    this.at = at
    this.order = order
    this.run = run
  }

  cancel(): void {
    this.run = undefined
  }
}

export class EventQueue {
  readonly #heap: SimulatedEvent[] = []

  get length(): number {
    return this.#heap.length
  }

  peek(): SimulatedEvent | undefined {
    return this.#heap[0]
  }

  push(event: SimulatedEvent): void {
    this.#rise(this.#heap.push(event) - 1, event)
  }

  pop(): SimulatedEvent | undefined {
    const heap = this.#heap
    const first = heap[0]
    const last = heap.pop()
    if (last === undefined || heap.length === 0) return first

    // First moves the gap down to a leaf, and then the last event up from there. That event was a leaf itself, so it
    // seldom moves far. This takes half as many comparisons as the usual way, which compares it with both children on
    // the way down.
    let gap = 0
    for (let child = 1; child < heap.length; child = 2 * gap + 1) {
      if (child + 1 < heap.length && isBefore(heap[child + 1]!, heap[child]!)) child++
      heap[gap] = heap[child]!
      gap = child
    }

    this.#rise(gap, last)
    return first
  }

  /** Puts the event into the heap's free place `at`, or nearer to the top if it is due before the events there. */
  #rise(at: number, event: SimulatedEvent): void {
    const heap = this.#heap
    let gap = at
    while (gap > 0) {
      const parent = (gap - 1) >> 1
      const above = heap[parent]!
      if (!isBefore(event, above)) break
      heap[gap] = above
      gap = parent
    }
    heap[gap] = event
  }
}

function isBefore(a: SimulatedEvent, b: SimulatedEvent): boolean {
  return a.at < b.at || (a.at === b.at && a.order < b.order)
}
