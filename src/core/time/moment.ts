/** The age of something that must expire. On Linux the monotonic clock stands still while the machine is suspended. */
import type { Clock } from './clock.ts'

export interface Moment {
  readonly at: number
  readonly wallAt: number
}

export const LONG_AGO: Moment = Object.freeze({ at: Number.NEGATIVE_INFINITY, wallAt: Number.NEGATIVE_INFINITY })

export function momentOf(clock: Clock): Moment {
  return { at: clock.now(), wallAt: clock.wallNow() }
}

/** Whether at most `ms` lie between two moments. The wall clock can only deny that. It counts whole milliseconds. */
export function isWithin(ms: number, from: Moment, to: Moment): boolean {
  return to.at - from.at <= ms && to.wallAt - from.wallAt <= ms + 1
}

/** Never settles early, as a timer may by the monotonic clock. */
export async function sleepUntil(clock: Clock, until: number): Promise<void> {
  while (clock.now() < until) {
    await new Promise<void>(resolve => clock.setTimer(resolve, Math.max(1, until - clock.now()), { keepAlive: true }))
  }
}
