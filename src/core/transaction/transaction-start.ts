/** What a `Transaction` is made from: its connection, and how the ladder has routed it. */

import type { EngineNode, Lease } from '../engine/engine.ts'
import type { Outcome } from '../events/outcome.ts'
import type { ExecutionContext, NodeLease } from '../execution/execution-context.ts'
import type { InFlight, Use } from '../execution/in-flight.ts'
import { checkPrimary } from '../execution/node-errors.ts'
import type { WantedRead } from '../read/read-request.ts'
import { Reroute } from '../routing/reroute.ts'
import type { TransactionLink } from './transaction-steps.ts'

export interface KeptLease<L extends Lease, K extends L> extends NodeLease<L> {
  readonly kept: K
  readonly use: Use<L>
}

/** Only a read-only transaction has a route. Any other needs the primary. */
export interface TransactionRoute {
  readonly outcome: Outcome
  /** What the ladder was asked for. */
  readonly read: WantedRead
  /** Whether the application has asked to keep its reads off the primary: see `replica-errors.ts`. */
  readonly isForReplicasOnly: boolean
  /** See `RouteOptions.onMoved`. */
  readonly releaseSlot: (() => void) | undefined
}

/** Counts a connection as in use until `Transaction.release`. This cannot wait for the route, or a failover could miss it. */
export function keepLease<L extends Lease, K extends L>(
  { node, lease }: NodeLease<L>,
  link: TransactionLink<L, K>,
  inFlight: InFlight<L>,
): KeptLease<L, K> {
  const kept = link.keep(lease)
  node.load.noteWorkStarted()
  return { node, lease, kept, use: inFlight.enter(node, kept, false) }
}

/**
 * Checks that the primary answers, before a read-only transaction begins there only for a floor that is not worth waiting for
 * (`Floors.leavesSilentPrimary`). A single read is cut when the next poll fails, and moves to a replica. A transaction cannot leave
 * the primary, so it waits for that poll first. If this rejects, it has released the connection.
 */
export async function confirmPrimary<L extends Lease, K extends L>(
  connection: KeptLease<L, K>,
  { context, inFlight }: { readonly context: ExecutionContext<L, EngineNode<L>>; readonly inFlight: InFlight<L> },
  signal: AbortSignal | undefined,
): Promise<KeptLease<L, K>> {
  const { node, lease, use } = connection
  try {
    await checkPrimary(context, signal)
    if (context.cluster.writable && use.successor === undefined) return connection
    throw new Reroute('unreachable')
  } catch (error) {
    node.load.noteWorkEnded()
    inFlight.leave(use)
    lease.release()
    throw error
  }
}
