/**
 * A deadline for a server's answer. It leaves out the time in which this process stood still.
 *
 * After a blocked event loop, Node runs the overdue timers before it reads its sockets. So a plain timer would call a
 * server late whose answer has long arrived. Here the time passes in steps, and each begins when the last has ended. A
 * block uses up one step, however long it is. And the sockets are read between two steps.
 */
import type { Clock, Timer } from './clock.ts'

const STEPS = 10
/** A step that is this late shows a frozen process. A gateway may have forgotten the connection, so waiting gains nothing. */
const FROZEN_MS = 60_000

/** Calls `onLate` when this process has run for `timeoutMs`. Keeps the process alive, unless `options` say otherwise. */
export function setDeadline(clock: Clock, onLate: () => void, timeoutMs: number, options = { keepAlive: true }): Timer {
  let leftMs = timeoutMs
  let timer: Timer
  const step = () => {
    const stepMs = Math.min(leftMs, Math.ceil(timeoutMs / STEPS))
    const frozenAt = clock.now() + stepMs + FROZEN_MS
    leftMs -= stepMs
    timer = clock.setTimer(() => (leftMs > 0 && clock.now() < frozenAt ? step() : onLate()), stepMs, options)
  }
  step()
  return { cancel: () => timer.cancel() }
}
