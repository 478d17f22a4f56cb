/**
 * Node's real timers. An application's tests may replace the global ones, and those of `node:timers`, by timers that
 * never fire. A plain pool needs no timer for a statement, so Tidemark's own waits must go on then.
 */
import * as timers from 'node:timers'

export const { setTimeout, clearTimeout, setImmediate } = timers

/** Like the global `queueMicrotask`, which Jest's fake timers replace too. */
export function queueMicrotask(callback: () => void): void {
  void Promise.resolve().then(callback)
}
