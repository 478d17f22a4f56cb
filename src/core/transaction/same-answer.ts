/** The checks of `read/same-answer.ts`, for one statement of a transaction on a replica. */
import type { EngineNode, Lease } from '../engine/engine.ts'
import type { ExecutionContext } from '../execution/execution-context.ts'
import type { HeldCommits } from '../latest/held-commits.ts'
import { ClockCheck } from '../read/clock-check.ts'
import type { Transaction } from './transaction.ts'

type Routed = Pick<Transaction<Lease>, 'route' | 'onPrimary'>

/** For a statement that uses the time. Call it before its position query is sent. `undefined`: any clock will do. */
export function clockCheckFor<L extends Lease>(
  transaction: Routed,
  context: ExecutionContext<L, EngineNode<L>>,
): ClockCheck | undefined {
  const guarantee = checkedGuaranteeOf(transaction)
  return guarantee === 'eventual' ? undefined : new ClockCheck(context, guarantee === 'latest')
}

/** Whether the transaction's answers count only when `HeldCommits.confirm` has confirmed them. */
export function mayBeAhead(transaction: Routed, heldCommits: Pick<HeldCommits<Lease, never>, 'concerns'>): boolean {
  return heldCommits.concerns(checkedGuaranteeOf(transaction))
}

function checkedGuaranteeOf({ route, onPrimary }: Routed) {
  return route === undefined || route.isForReplicasOnly || onPrimary ? 'eventual' : route.outcome.guarantee
}
