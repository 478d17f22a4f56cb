/** What a `Transaction` is made from: its connection, and how the ladder has routed it. */
import type { Outcome } from '../events/outcome.js'
import type { Lease } from '../execution/engine.js'
import type { NodeLease } from '../execution/execution-context.js'
import type { InFlight, Use } from '../execution/in-flight.js'
import type { Bookmark } from '../session/bookmark.js'
import type { ScopeId } from '../token/scope.js'
import type { TransactionLink } from './transaction-steps.js'

export interface KeptLease<L extends Lease, K extends L> extends NodeLease<L> {
  readonly kept: K
  readonly use: Use<L>
}

/** Only a read-only transaction has a route. Any other needs the primary. */
export interface TransactionRoute {
  readonly outcome: Outcome
  /** The only scopes that the transaction reads. */
  readonly scopes: readonly ScopeId[] | undefined
  readonly bookmark: Bookmark | undefined
  /** Whether the application has asked to keep its reads off the primary: see `replica-errors.ts`. */
  readonly isForReplicasOnly: boolean
  /** Whether its reads must see what their HTTP request has seen elsewhere (`read/request-order.ts`). */
  readonly isBoundToRequest: boolean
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
  node.noteWorkStarted()
  return { node, lease, kept, use: inFlight.enter(node, kept, false) }
}
