/**
 * Decides whether a replica's clock lets it serve a read that uses the current time.
 *
 * **The problem.** A login is ended with `expires_at = now()`. A replica has that commit, but its clock is 20 ms slow, so
 * `expires_at > now()` still holds there.
 *
 * **The rule.** The replica's clock must have passed the time that the primary's showed when the read arrived. Every commit that
 * the read must see took its time before that. The clocks come with polls and position queries, as bounds (`node/server-clock.ts`).
 *
 * - With `latest`, the least favorable bounds count. The position query has taken about as long as they are wide, so synchronized
 *   clocks need no wait. If the replica's answers were all slow, one more poll settles it: that is sent after the primary's
 *   answer, so it shows a later time.
 * - Other reads have not asked the primary, and a distant one would make the bounds too wide. For them, only skew that is certain
 *   counts. Skew that the bounds cannot show is less than the quickest trip of an acknowledgement from the primary plus that of
 *   a read to the replica, and a read that follows a write has taken both.
 *
 * **Known limit.** A clock that is set back is noticed by the next poll.
 */

import type { EngineNode, Lease } from '../engine/engine.ts'
import type { OperatorLog } from '../events/operator-log.ts'
import type { ExecutionContext } from '../execution/execution-context.ts'
import { clockOf, clockSkewOf, isTooSkewed, MAX_CLOCK_BEHIND_MS, type Reached } from '../node/clock-skew.ts'
import type { Node } from '../node/node.ts'

type Context = Pick<ExecutionContext<Lease, EngineNode<Lease>>, 'cluster' | 'clock' | 'monitor' | 'log'>

const LOG_EVERY_MS = 600_000

export class ClockCheck {
  readonly #context: Context
  readonly #isLatest: boolean
  readonly #arrivedAt: number
  #polled: Node | undefined

  /** Create it when the read arrives, before its position query is sent. */
  constructor(context: Context, isLatest: boolean) {
    this.#context = context
    this.#isLatest = isLatest
    this.#arrivedAt = context.clock.now()
  }

  /** Whether the read may be sent to `replica` now. After a promise, which never rejects, the caller must ask again. */
  allows(replica: Node, connection?: Reached): boolean | Promise<void> {
    const { cluster, clock, monitor, log } = this.#context
    const { primary } = cluster
    if (primary === undefined) return true

    const now = clock.now()
    const skewMs = clockSkewOf(replica, primary, now, connection)
    if (isTooSkewed(skewMs)) {
      logSkew(log, replica)
      return false
    }

    const behindMs = this.#isLatest && !replica.balanced ? mostBehindMs(replica, primary, now) : -skewMs
    const waitMs = behindMs - (now - this.#arrivedAt)
    if (waitMs <= 0) return true
    if (waitMs <= MAX_CLOCK_BEHIND_MS) return new Promise(resolve => clock.setTimer(resolve, waitMs, { keepAlive: true }))
    if (this.#polled === replica) return false

    this.#polled = replica
    return monitor.poll(replica)
  }

  /** As {@link allows}, but does the waiting itself. */
  async untilAllowed(replica: Node, connection: Reached): Promise<boolean> {
    for (;;) {
      const verdict = this.allows(replica, connection)
      if (typeof verdict === 'boolean') return verdict
      await verdict
    }
  }
}

export function logSkew(log: OperatorLog, { id, balanced }: Node): void {
  const server = balanced ? `a server behind ${id}` : id
  const message = `the clock of ${server} differs from the primary's, so it serves no transactions and no reads that use the current time. Synchronize the servers' clocks. \`tidemark status\` shows the difference`
  log.every(LOG_EVERY_MS, { kind: 'clock-skew', subject: id }, message)
}

/** An upper bound on how far the replica's clock is behind. 0 for an engine that reports no clocks. */
function mostBehindMs(replica: Node, primary: Node, now: number): number {
  const own = clockOf(replica)
  const ofPrimary = clockOf(primary)
  const behindMs = own && ofPrimary ? ofPrimary.mostOffset(now) - own.leastOffset(now) : 0
  return Number.isFinite(behindMs) ? behindMs : 0
}
