/** Compares a replica's clock with the primary's. `read/clock-check.ts` says what that means for a read. */
import { isUnfit, type KnownServer } from './known-servers.ts'
import type { Node } from './node.ts'
import type { ServerClock } from './server-clock.ts'

/** A read waits this long for a slow clock. Milliseconds. */
export const MAX_CLOCK_BEHIND_MS = 10
/** A clock that is further ahead would end logins, and publish scheduled rows, noticeably early. Milliseconds. */
const MAX_CLOCK_AHEAD_MS = 100

/** The connection that a read is about to use. */
export interface Reached {
  readonly incarnation: string
  readonly pooler?: object | undefined
}

/** The clock of the server at an address that is not balanced. `undefined`: it has not answered. */
export function clockOf({ servers, incarnation }: Node): ServerClock | undefined {
  return incarnation === undefined ? undefined : servers.get(incarnation)?.clock
}

/**
 * By how many milliseconds the replica's clock is certainly ahead of the primary's. Negative: behind. 0: they may agree.
 * Behind a balanced address, the server of `connection` counts. If any server may get the read, the worst one counts.
 */
export function clockSkewOf(replica: Node, primary: Node, now: number, connection?: Reached): number {
  const ofPrimary = clockOf(primary)
  if (ofPrimary === undefined) return 0
  if (!replica.balanced) return clockOf(replica)?.skewFrom(ofPrimary, now) ?? 0

  const reached = connection && serverOf(replica, connection)
  const skews = (reached ? [reached] : replica.servers.present(now)).map(({ clock }) => clock.skewFrom(ofPrimary, now))
  const slowest = Math.min(0, ...skews)
  const fastest = Math.max(0, ...skews)
  return slowest < 0 && !isTooSkewed(fastest) ? slowest : fastest
}

/** Whether a replica with this skew cannot serve reads that use the time. */
export function isTooSkewed(skewMs: number): boolean {
  return skewMs < -MAX_CLOCK_BEHIND_MS || skewMs > MAX_CLOCK_AHEAD_MS
}

/** Whether a connection through a balanced address stays with a server whose clock is too skewed. */
export function reachesSkewedServer(replica: Node, primary: Node | undefined, now: number, connection: Reached): boolean {
  const server = serverOf(replica, connection)
  return server !== undefined && isSkewed(server, primary, now)
}

/** Whether a balanced address has lately led to a replica that can serve reads that use the time. */
export function hasServerOnTime(replica: Node, primary: Node | undefined, now: number, maxLagMs: number): boolean {
  return replica.servers.present(now).some(server => !isUnfit(server, maxLagMs) && !isSkewed(server, primary, now))
}

function isSkewed({ clock }: KnownServer, primary: Node | undefined, now: number): boolean {
  const ofPrimary = primary && clockOf(primary)
  return ofPrimary !== undefined && isTooSkewed(clock.skewFrom(ofPrimary, now))
}

/** Without a pooler, a connection stays with the server that has answered its check. */
function serverOf({ servers }: Node, { incarnation, pooler }: Reached): KnownServer | undefined {
  return pooler === undefined ? servers.get(incarnation) : undefined
}
