/**
 * Tells a slow address of the primary from a dead one, while a replica's address leads to the same server.
 *
 * **The problem.** Both miss their polls. Leaving a slow address, such as a busy pooler, fails every write if the replica's
 * address has a read-only user. Staying with a dead one that refuses nothing would block every request for good.
 *
 * **The rule.** An address whose polls are only late stays in use for as long as anything else is answered there: a statement,
 * or the position query that this class sends on the application's pool. An engine may also count a login. Either choice is safe
 * for the data, because both addresses lead to one incarnation. A failover to another server does not depend on this rule.
 *
 * The kernel completes TCP handshakes for a busy server, unless its listen queue is full. So a silent address that completes
 * none gets no extra time.
 */

import { inBackground } from '../context/in-background.ts'
import { SILENT_AFTER } from '../failover/choose-primary.ts'
import type { Node } from '../node/node.ts'
import { MAX_TIMER_MS } from '../support/kinds.ts'
import { settleWithin } from '../time/settle-within.ts'
import type { FailoverWait, PrimaryCheck } from './failover-wait.ts'

/** After this many polls without any answer, the address is dead. A slow login and a query must fit into them. */
const DEAD_AFTER_POLLS = 8

/** Whether the primary's address has been silent for so long that a stall or a busy pooler does not explain it. */
export function isLongSilent({ health }: Node): boolean {
  return health.silentPolls >= (health.lacksHandshake ? SILENT_AFTER : DEAD_AFTER_POLLS)
}

export class SlowAddress {
  readonly #failover: FailoverWait
  readonly #isAnswering: PrimaryCheck
  /** The primary's `unanswered` at the last decision. */
  #unanswered = 0
  #isChecking = false

  constructor(failover: FailoverWait, isAnswering: PrimaryCheck) {
    this.#failover = failover
    this.#isAnswering = isAnswering
  }

  /** Updates `NodeHealth.isOnlySlow`. Only a poll decides, because the application's own connection timeout looks like a refusal. */
  onChange(node: Node): void {
    const { primary, nodes } = this.#failover.context.cluster
    if (node !== primary) node.health.setOnlySlow(false)
    if (node !== primary || node.health.unanswered === this.#unanswered) return

    this.#unanswered = node.health.unanswered
    node.health.noteSilentPoll()
    node.health.setOnlySlow(this.#failover.isPollLate && !isLongSilent(node))

    const hasOtherAddress = node.declaredPrimary && nodes.some(({ twinOf }) => twinOf === node)
    if (node.health.isOnlySlow && hasOtherAddress && !this.#isChecking) void inBackground(() => this.#check(node))
  }

  /** Without this query, an application that pauses would lose the address. */
  async #check(node: Node): Promise<void> {
    const { clock, pollTimeoutMs } = this.#failover.context
    const stop = new AbortController()
    const limitMs = Math.min(DEAD_AFTER_POLLS * pollTimeoutMs, MAX_TIMER_MS)

    this.#isChecking = true
    const answer = await settleWithin(clock, limitMs, () => this.#isAnswering(stop.signal), { keepAlive: false })
    this.#isChecking = false
    stop.abort()

    if ('value' in answer && answer.value) node.health.noteSignOfLife()
  }
}
