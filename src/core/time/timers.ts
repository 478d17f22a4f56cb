/**
 * Node's real timers. An application's tests may replace the global ones, and those of `node:timers`, by timers that
 * never fire. A plain pool needs no timer for a statement, so Tidemark's own waits must go on then.
 */
import * as timers from 'node:timers'

export const { setTimeout, clearTimeout, setImmediate } = timers

/** Jest can install its fakes before any module loads. They have the property `clock`, and hide the real function. */
export const nextTick: typeof process.nextTick = 'clock' in process.nextTick ? (setImmediate as never) : process.nextTick

/** Like the global `queueMicrotask`, which Jest's fake timers replace too. */
export function queueMicrotask(callback: () => void): void {
  void Promise.resolve().then(callback)
}
