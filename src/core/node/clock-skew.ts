/** Compares a replica's clock with the primary's. `read/clock-check.ts` says what that means for a read. */
import type { Node } from './node.ts'
import type { ServerClock } from './server-clock.ts'

/** A read waits this long for a slow clock. Milliseconds. */
export const MAX_CLOCK_BEHIND_MS = 10
/** A clock that is further ahead would end logins, and publish scheduled rows, noticeably early. Milliseconds. */
const MAX_CLOCK_AHEAD_MS = 100

/** The clock of the server at an address that is not balanced. `undefined`: it has not answered. */
export function clockOf({ servers, incarnation }: Node): ServerClock | undefined {
  return incarnation === undefined ? undefined : servers.get(incarnation)?.clock
}

/**
 * By how many milliseconds the replica's clock is certainly ahead of the primary's. Negative: behind. 0: they may agree.
 * Behind a balanced address the worst server counts, because any of them may get the next read.
 */
export function clockSkewOf(replica: Node, primary: Node, now: number): number {
  const ofPrimary = clockOf(primary)
  if (ofPrimary === undefined) return 0
  if (!replica.balanced) return clockOf(replica)?.skewFrom(ofPrimary, now) ?? 0

  const skews = replica.servers.present(now).map(({ clock }) => clock.skewFrom(ofPrimary, now))
  const slowest = Math.min(0, ...skews)
  const fastest = Math.max(0, ...skews)
  return slowest < 0 && !isTooSkewed(fastest) ? slowest : fastest
}

/** Whether a replica with this skew cannot serve reads that use the time. */
export function isTooSkewed(skewMs: number): boolean {
  return skewMs < -MAX_CLOCK_BEHIND_MS || skewMs > MAX_CLOCK_AHEAD_MS
}
