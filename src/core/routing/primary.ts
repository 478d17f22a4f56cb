/**
 * The rung `primary()`, which reads from the primary within limits, and helpers for other rungs that use the primary.
 *
 * A read on the primary has a slot in the router's `FairQueue`. No caller can take all slots (`hasFairShare`).
 *
 * **Writes do not wait behind reads.** So there is a second limit: one slot fewer than the pool has connections. A pool
 * with a single connection cannot spare one. Then reads use it one at a time, and a write waits for one read at most.
 *
 * **Without tokens, reads queue as in a plain pool,** unless the user has set a limit. Only a session's own share of the slots
 * applies to them (`slots.ts`).
 *
 * **No read waits here for a transaction.** The application may wait for a read before it ends its transaction. If that
 * read waited for the transaction's slot, neither would ever end. So a transaction that may write takes no slot, and
 * one that only reads gives its slot back as soon as it has its connection. A single read may wait on the server for a
 * transaction's lock. Then the reads behind it wait, too, but no longer than `turnMs`.
 *
 * **The last resort.** A silent or full primary passes a read to the next rung. At the end of the ladder the read would
 * fail, where a plain pool waits. So the router asks these rungs again, and the read goes the way of a write:
 *
 * - It goes to a silent primary. Silence deposes no primary, and `execution/in-flight.ts` moves the read if a successor
 *   takes over. To wait for the monitor instead would starve on a primary that answers every poll too late.
 * - It needs no slot, unless the user has set a limit. It queues fairly with other callers for the pool's connections.
 */

import { hasFairShare } from '../fairness/fair-queue.ts'
import type { Node } from '../node/node.ts'
import { isLater } from '../position/timeline.ts'
import { MAX_TIMER_MS, number } from '../support/kinds.ts'
import { checkOptions, type Kinds } from '../support/options.ts'
import { defineRung, type Rung, rulesOf, type Situation, type Step } from './ladder.ts'

export interface PrimaryOptions {
  /**
   * The maximum number of this database's concurrent reads on the primary. Further reads wait for a slot. Default 64.
   *
   * Reads also leave one connection for writes if the pool has at least two. With `latest` or commit wait, both limits apply
   * only if you set this option or `turnMs`, or if another rung follows. Otherwise reads and writes queue as in a plain pool.
   */
  readonly maxInFlight?: number
  /**
   * How long a read waits for a slot before it tries the next rung, in milliseconds. If there is no next rung, and neither
   * this option nor `maxInFlight` is set, the read waits for a connection as a write does. Default 10 000.
   */
  readonly turnMs?: number
}

export const PRIMARY_OPTIONS: Kinds<PrimaryOptions> = { maxInFlight: number({ min: 1 }), turnMs: number({ min: 0 }) }

/**
 * Serves from the primary, which has every write. Up to `maxInFlight` reads run concurrently, and the rest wait for a slot.
 * No single user, or client address if the user is unknown, gets more than half of the slots.
 */
export function primary(options: PrimaryOptions = {}): Rung {
  checkOptions('primary()', options, PRIMARY_OPTIONS)
  const limit = slotLimits(options)
  return defineRung({
    name: 'primary',
    fenced: true,
    fallback: true,
    hasDefaultLimits: hasDefaultLimits(options),
    hasOwnTurnMs: options.turnMs !== undefined,
    step: situation => serveOrWaitForSlot(situation, usablePrimary(situation), limit),
  })
}

/** Whether the rung may send a read to the primary. */
export function usesPrimary(rung: Rung): boolean {
  return usesOnlyPrimary(rung) || rulesOf(rung).isAnyWay === true
}

export function usesOnlyPrimary(rung: Rung): boolean {
  return rulesOf(rung).fallback === true
}

/** Whether the rung sends any read to the primary that no replica can serve. `sticky()` takes only a share. */
export function fallsBackToPrimary(rung: Rung): boolean {
  return usesPrimary(rung) && !rulesOf(rung).pins
}

/** Whether the user has limited the rung's reads on the primary, so that a read may fail for lack of a slot. */
export function limitsPrimary(rung: Rung): boolean {
  return rulesOf(rung).hasDefaultLimits === false
}

export function hasDefaultLimits({ maxInFlight, turnMs }: PrimaryOptions): boolean {
  return maxInFlight === undefined && turnMs === undefined
}

/** The options with their defaults. */
export function slotLimits({ maxInFlight = 64, turnMs = 10_000 }: PrimaryOptions): Required<PrimaryOptions> {
  return { maxInFlight, turnMs: Math.min(MAX_TIMER_MS, turnMs) }
}

/**
 * Returns the primary `node` if it has room for this read. Otherwise the read waits for a slot there. With
 * `turnMs: 0` it does not wait: the result is `undefined`, and the next rung is tried.
 */
export function serveOrWaitForSlot(
  situation: Situation,
  node: Node | undefined,
  { maxInFlight, turnMs }: Required<PrimaryOptions>,
): Step {
  const taken = situation.queuesInPool ? situation.ownInFlight : situation.fallbacksInFlight
  if (node === undefined || hasRoomOnPrimary(situation, maxInFlight, taken)) return node
  return turnMs === 0 ? undefined : { kind: 'turn', maxInFlight, budgetMs: turnMs }
}

/** Whether this read may go to the primary now. `taken`: the slots that count against `maxInFlight`. */
export function hasRoomOnPrimary(situation: Situation, maxInFlight: number, taken = situation.fallbacksInFlight): boolean {
  const { hasTurn, lacksConnection, ownInFlight } = situation
  return hasTurn === true || (lacksConnection !== true && hasFairShare(taken, ownInFlight, maxInFlight))
}

/**
 * The primary, if this read may use it. If the fence names a later log history than this router knows, a newer
 * primary exists. Then the known one is outdated and must not serve.
 */
export function usablePrimary(situation: Situation): Node | undefined {
  const { cluster, excluded, fence, isLastResort } = situation
  const node = cluster.primary
  if (node === undefined || node.role !== 'primary' || excluded?.has(node)) return undefined
  if (!node.usable) {
    if (node.health.reachable || !isLastResort) return undefined
    // The session may have written on a successor. Only a poll's answer could rule that out.
    if (fence.kind === 'primary' && fence.position?.entries.some(({ lineage }) => !cluster.isWritten(lineage))) return undefined
  }
  return fence.kind === 'at' && isLater(fence.lineage, cluster.timeline) ? undefined : node
}
