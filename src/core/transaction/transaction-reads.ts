/** Gives each read on a kept connection an outcome, and counts it on the server that has answered. */

import type { EngineNode, Lease } from '../engine/engine.ts'
import { publish } from '../events/events.ts'
import type { FallbackReason, Outcome } from '../events/outcome.ts'
import type { PrimaryReason } from '../events/primary-reason.ts'
import type { ExecutionContext } from '../execution/execution-context.ts'
import type { Node } from '../node/node.ts'
import { noteRead, type PrimaryRead } from '../read/read-on-primary.ts'
import { needsWithoutSession } from '../seam/read-needs.ts'
import type { Step } from './transaction-steps.ts'
import type { StepTracker } from './transaction-tracker.ts'

/** With these reasons a replica should have served. The others are no fallbacks, so no alert counts them. */
const FALLBACK_OF: Partial<Record<PrimaryReason, FallbackReason>> = { behind: 'behind', 'replica-failed': 'no-replica' }

type Context = Pick<ExecutionContext<Lease, EngineNode>, 'clock' | 'cluster'>

export class TransactionReads {
  readonly #context: Context
  readonly #node: Node
  /** How the ladder has chosen the node. `undefined`: the transaction needed the primary. */
  #routed: Outcome | undefined
  readonly #routedAt: number
  #reason: PrimaryReason | undefined

  constructor(context: Context, node: Node, routed: Outcome | undefined) {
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

  /** To be called when a statement has succeeded. Returns the outcome of a read of the application. */
  count(step: Step, tracker: StepTracker | undefined): Outcome | undefined {
    const { statement, isOwn } = step
    if (statement.kind === 'begin') this.#reason ??= step.reason
    if (statement.kind !== 'read' || isOwn) return undefined

    return tracker?.countRead() ?? this.#countRead(step)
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

  /** The outcome of the next read on the node that the ladder has chosen, given the present {@link outcome}. */
  nextOutcome(routed: Outcome): Outcome {
    const { stalenessMs, reason } = routed
    // The snapshot may be as old as the transaction.
    const ageMs = reason === undefined ? this.#context.clock.now() - this.#routedAt : 0

    // Only the first read reports the wait for the node.
    const reportsWait = routed.wait !== undefined || routed.waitedMs + routed.reroutes > 0
    if (reportsWait) this.#routed = { ...routed, wait: undefined, waitedMs: 0, reroutes: 0 }

    return { ...routed, stalenessMs: stalenessMs === undefined ? undefined : stalenessMs + ageMs }
  }

  /** Describes a read of a transaction that needed the primary. */
  primaryReadOf({ guarantee, reason = this.#reason ?? 'transaction' }: Step): PrimaryRead {
    const needs = needsWithoutSession('eventual', { guarantee })
    const fallback = FALLBACK_OF[reason]
    return { node: this.#node, fallback, reroutes: 0, reason, needs }
  }

  #countRead(step: Step): Outcome {
    const { cluster } = this.#context
    if (this.#routed === undefined) return noteRead(this.primaryReadOf(step), cluster)

    const outcome = this.nextOutcome(this.#routed)
    publish('tidemark:read', () => ({ db: cluster.name, ...outcome }))
    return outcome
  }
}
