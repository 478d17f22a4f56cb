/** Collects many callers' requests into one call, for example one SQL statement for the positions of all users. */

import { inBackground } from '../context/in-background.ts'
import { setImmediate } from './timers.ts'

/** The most items that one call of `work` gets. Further items wait for the next call. */
const MAX_TOGETHER = 1_000

interface Batch<T, R> {
  readonly items: T[]
  readonly result: Promise<R>
}

/**
 * Returns a function that passes each caller's item to `work` together with the items of other callers.
 *
 * One call of `work` runs at a time. Items that arrive during a call, or in the same turn of the event loop, go
 * into the next call together. Each caller gets the result of the call that contained the item.
 */
export function batched<T, R>(work: (items: readonly T[]) => Promise<R>): (item: T) => Promise<R> {
  let next: Batch<T, R> | undefined
  let last: Promise<unknown> = Promise.resolve()

  function begin(): Batch<T, R> {
    const items: T[] = []
    const before = last

    const start = async () => {
      await before
      await new Promise(resolve => setImmediate(resolve))
      // `work` begins now, so later items must wait for the next call. The answer to this one may be older than
      // their request.
      if (next?.items === items) next = undefined
      return work(items)
    }

    const result = inBackground(start)
    last = result.catch(() => {})
    return { items, result }
  }

  return item => {
    if (next === undefined || next.items.length === MAX_TOGETHER) next = begin()
    next.items.push(item)
    return next.result
  }
}
