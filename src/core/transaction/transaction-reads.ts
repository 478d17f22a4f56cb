/** Gives each read on a kept connection an outcome, and counts it on the server that has answered. */

import { fenceOf } from '../../modes/sessions/fences/fence-of.ts'
import { optInOf } from '../../modes/sessions/session/request-needs.ts'
import type { Session } from '../../modes/sessions/session/session.ts'
import { publish } from '../events/events.ts'
import type { FallbackReason, Outcome } from '../events/outcome.ts'
import type { PrimaryReason } from '../events/primary-reason.ts'
import type { EngineNode, Lease } from '../execution/engine.ts'
import type { ExecutionContext } from '../execution/execution-context.ts'
import type { Node } from '../node/node.ts'
import { isTokenless } from '../position/guarantee.ts'
import type { ReadFacts } from '../read/read-needs.ts'
import { needsWithoutSession } from '../read/read-needs.ts'
import { noteRead } from '../read/read-on-primary.ts'
import { type Fence, NO_FENCE, opens } from '../routing/fence.ts'
import type { Step } from './transaction-steps.ts'

/** With these reasons a replica should have served. The others are no fallbacks, so no alert counts them. */
const FALLBACK_OF: Partial<Record<PrimaryReason, FallbackReason>> = { behind: 'behind', 'replica-failed': 'no-replica' }

export class TransactionReads<L extends Lease> {
  readonly #context: ExecutionContext<L, EngineNode<L>>
  readonly #node: Node
  /** How the ladder has chosen the node. `undefined`: the transaction needed the primary. */
  #routed: Outcome | undefined
  readonly #routedAt: number
  #reason: PrimaryReason | undefined

  constructor(context: ExecutionContext<L, EngineNode<L>>, node: Node, routed: Outcome | undefined) {
    this.#context = context
    this.#node = node
    this.#routed = routed
    this.#routedAt = context.clock.now()
  }

  /** How the ladder has chosen the node, until {@link clear}. */
  get outcome(): Outcome | undefined {
    return this.#routed
  }

  /** Why the statement runs on the primary. `undefined`: it runs on a replica. */
  reasonOf(step: Step): PrimaryReason | undefined {
    return this.#routed === undefined ? (step.reason ?? this.#reason ?? 'transaction') : this.#routed.reason
  }

  /** Whether the replica may lack a write that the session has made since the transaction began, on another connection. */
  lacksWritesOf(session: Session | undefined, read?: ReadFacts): boolean {
    const routed = this.#routed?.guarantee
    if (session === undefined || routed === 'eventual') return false

    // The session may have become `latest` since the transaction began.
    if (isTokenless(session.needsOf(optInOf(read)).guarantee)) return routed !== undefined && !isTokenless(routed)
    return !opens(fenceOf(session.causal.here, 'read-your-writes', this.#context.cluster), this.#node)
  }

  /** To be called when a statement has succeeded. Returns the outcome of a read of the application. */
  count(step: Step): Outcome | undefined {
    const { statement, isOwn } = step
    if (statement.kind === 'begin') this.#reason ??= step.reason
    if (statement.kind !== 'read' || isOwn) return undefined

    const routed = this.#routed
    // The session may have learned of a write in another region since the transaction began.
    const isOutdated =
      routed?.reason !== undefined && routed.guarantee !== 'eventual' && step.session?.causal.lacksAbroad === true
    return routed === undefined || isOutdated ? this.#countOnPrimary(step) : this.#countRouted(step, routed)
  }

  /** For single reads that share the ladder's choice: each is a transaction of its own, whose end calls {@link clear}. */
  routeBy(outcome: Outcome): void {
    this.#routed = outcome
  }

  /** No transaction is open any more, or the open one needs the primary from now on. */
  clear(): void {
    this.#routed = undefined
    this.#reason = undefined
  }

  #countRouted({ session }: Step, routed: Outcome): Outcome {
    const { clock, cluster } = this.#context
    const { stalenessMs, reason } = routed
    // The snapshot may be as old as the transaction.
    const ageMs = reason === undefined ? clock.now() - this.#routedAt : 0
    const outcome = { ...routed, stalenessMs: stalenessMs === undefined ? undefined : stalenessMs + ageMs }

    // Only the first read reports the wait for the node.
    const reportsWait = routed.wait !== undefined || routed.waitedMs + routed.reroutes > 0
    if (reportsWait) this.#routed = { ...routed, wait: undefined, waitedMs: 0, reroutes: 0 }

    if (session !== undefined) session.lastOutcome = outcome
    if (session?.quiet !== true) publish('tidemark:read', () => ({ db: cluster.name, ...outcome }))
    return outcome
  }

  /**
   * The servers are not asked what a failover has kept, since the transaction may hold locks. So a write whose fate is
   * not known counts as possibly lost. The session keeps its position, and its next read outside a transaction settles it.
   */
  #countOnPrimary({ session, guarantee, reason = this.#reason ?? 'transaction' }: Step): Outcome {
    const { cluster } = this.#context
    const own = session && fenceOf(session.causal.here, session.guarantee, cluster)
    const plain: Fence = session?.causal.lacksAbroad ? { kind: 'none', lacksAbroad: true } : NO_FENCE
    const fence = own?.kind === 'possibly-lost' ? own : plain

    const needs = session?.needsOf({ guarantee }) ?? needsWithoutSession('eventual', { guarantee })
    const read = { session, node: this.#node, fence, doubts: 0, fallback: FALLBACK_OF[reason], reroutes: 0, reason, needs }
    return noteRead(read, undefined, cluster)
  }
}
