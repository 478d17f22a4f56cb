import type { PrimaryReason } from '../events/primary-reason.ts'
import type { Node } from '../node/node.ts'
import type { WaitAllowance } from '../routing/wait-allowance.ts'

/** What all reads of one request share, so that they wait and move together: a session with its forks, or a client of the proxy. */
export class Requester {
  /** The unhealthy replicas that the request has left (`moves.ts`). */
  departure: { readonly replicas: Set<Node>; readonly reason: PrimaryReason; readonly until: number } | undefined
  /** The request has found no free slot, and stays on stuck replicas until this time. */
  staysUntil = Number.NEGATIVE_INFINITY
  /** Set by the request's first read with the guarantee `latest`. */
  waitAllowance: WaitAllowance | undefined
}
