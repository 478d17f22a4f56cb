/**
 * Turns the token of a redirect (`http/response/redirect-token.ts`) into a floor. The client's reads then need a position that
 * the primary reported after the redirect. That position stands still, and never counts as a write (`timed-floor.ts`).
 *
 * **Why the issue time is not enough.** It is by another host's clock. If ours is ahead, a position that seems later than the
 * redirect may lack its row. A fixed margin would keep the client on the primary for that long.
 *
 * **What is sound.** A token was issued before this process first saw it, whatever the clocks say. That costs each process one
 * position query. For an older token, its issue time plus {@link MAX_CLOCK_SKEW_MS} is the earlier bound.
 *
 * **When it ends.** A token that replaces the redirect's inherits its flag and issue time, until the client's own positions
 * include the floor, or all replicas have it.
 *
 * **Known limit.** Two hosts can issue the same token, if their clocks show the same millisecond. The earlier one's floor counts.
 */
import type { Cluster } from '../../../core/cluster/cluster.ts'
import type { Guarantee } from '../../../core/position/guarantee.ts'
import type { Position } from '../../../core/position/position.ts'
import type { TokenCodec } from '../token/codec.ts'
import { type History, neededBy } from '../token/history.ts'

const MAX_CLOCK_SKEW_MS = 60_000

/** Times are milliseconds since 1970. */
export interface Redirect {
  /** By the clock of the host that redirected. */
  readonly issuedAt: number
  /** The redirect happened before this time, by this host's clock. */
  readonly before: number
}

/** The part of a session's floors that is used here. */
interface RedirectFloors {
  readonly redirect: Redirect | undefined
  readonly timed: { readonly floor: Position | undefined } | undefined
  endRedirect(): void
}

/** `seenAt`: when this process first saw the redirect's token. */
export function redirectOf(issuedAt: number, seenAt: number): Redirect {
  return { issuedAt, before: issuedBefore(issuedAt, seenAt) }
}

/** A time before which a token was issued, by this host's clock. */
export function issuedBefore(issuedAt: number, seenAt: number): number {
  return Math.min(seenAt, issuedAt + MAX_CLOCK_SKEW_MS)
}

/** A redirect whose floor covers both. */
export function joinRedirects(a: Redirect | undefined, b: Redirect | undefined): Redirect | undefined {
  if (a === undefined || b === undefined || a === b) return a ?? b
  return { issuedAt: Math.max(a.issuedAt, b.issuedAt), before: Math.max(a.before, b.before) }
}

/** The redirect that a token with this history must pass on. `undefined`: its reader sees as much anyway. */
export function inheritedRedirect(floors: RedirectFloors, history: History, guarantee: Guarantee): Redirect | undefined {
  if (floors.redirect === undefined) return undefined

  const isUncertain = history.uncertain || history.lateUntil !== undefined
  const floor = floors.timed?.floor
  const hasFloor = floor !== undefined && neededBy(history, guarantee, []).includes(floor)
  return isUncertain || hasFloor ? undefined : floors.redirect
}

/** Ends the session's redirect once all replicas have its floor. A recent one stays, since other processes may use other replicas. */
export function endAppliedRedirect(floors: RedirectFloors, codec: TokenCodec, { nodes, primary }: Cluster): void {
  if (floors.redirect === undefined || codec.now() - floors.redirect.before < MAX_CLOCK_SKEW_MS) return

  const floor = floors.timed?.floor
  const replicas = nodes.filter(node => node !== primary)
  if (floor === undefined || replicas.length === 0 || replicas.some(node => node.balanced)) return

  const isApplied = replicas.every(node =>
    floor.entries.every(({ lineage, offset }) => node.position.hasApplied(lineage, offset)),
  )
  if (isApplied) floors.endRedirect()
}
