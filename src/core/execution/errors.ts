/** The errors that tell a caller what a failover, or another region's delay, means for its write. */

import type { Cluster } from '../cluster/cluster.js'
import type { Verdict } from '../position/failover-verdict.js'
import { TidemarkError } from '../support/errors.js'

/**
 * How a session learns that a failover may have lost its writes. `error`: a read throws an error, once. `reissue`: the
 * read succeeds, and its outcome and an event tell of the loss.
 */
export type LostWrites = 'error' | 'reissue'

/**
 * The cluster does not have a write of this session any more, or cannot tell whether it has. The usual reason is a
 * failover. The error is thrown once, because the session then forgets the write. Its next read shows the data that
 * the primary has, and its next token does not contain the write.
 */
export class LostWriteError extends TidemarkError {
  declare readonly code: 'TIDEMARK_LOST_WRITE'
  readonly verdict: Verdict
  /** The position of the write, in the timeline in which it was made. */
  readonly position: string
  /** The name of the timeline that the primary writes now. A promotion begins a new timeline. `undefined`: not known. */
  readonly lineage: string | undefined
  /** The present timeline includes the write's own timeline at least up to this offset. `undefined`: not known. */
  readonly includedUpTo: bigint | undefined
  constructor(verdict: Verdict, position: string, lineage: string | undefined, includedUpTo: bigint | undefined) {
    super(
      'TIDEMARK_LOST_WRITE',
      `a write of this session at ${position} ${MEANING[verdict]}${lineage === undefined ? '' : ` (the cluster now writes ${lineage})`}`,
    )
    this.verdict = verdict
    this.position = position
    this.lineage = lineage
    this.includedUpTo = includedUpTo
  }
}

const MEANING: Readonly<Record<Verdict, string>> = {
  preserved: 'is preserved',
  'possibly-lost':
    'was made after the switch point from its timeline to the present one: it is possibly lost in a failover. (Timeline 0 stands for WAL that a restore or a crash has cut off.) Check, and write it again',
  foreign: 'belongs to a timeline that is no ancestor of the present one: of another system, or abandoned',
  unknown:
    'belongs to another timeline, and it is not known how much of that the present one includes. If it is an older timeline, give the user the privileges to read the timeline history (for PostgreSQL: npx --no tidemark grants). If it is a later one, its primary cannot be reached',
}

/** There is no node to write to. */
export class NoPrimaryError extends TidemarkError {
  declare readonly code: 'TIDEMARK_NO_PRIMARY'
  constructor({ nodes, dispute, isRenumbering }: Pick<Cluster, 'nodes' | 'dispute'> & { readonly isRenumbering?: boolean }) {
    const said = nodes.map(node => `${node.id}: ${node.problem?.reason ?? node.role ?? 'not heard of yet'}`).join('; ')
    const advice = isRenumbering ? 'Try again in a moment.' : adviceWithoutPrimary(nodes)
    let message = `no primary is known, so there is nowhere to write. ${said}. ${advice}`
    if (dispute !== undefined) message = `no server is used as the primary, so there is nowhere to write. ${dispute}`
    super('TIDEMARK_NO_PRIMARY', message)
  }
}

/** Promotion comes last: if the primary is healthy and merely missing from the configuration, it causes a split brain. */
function adviceWithoutPrimary(nodes: Cluster['nodes']): string {
  const check = nodes.some(node => node.definesCluster && node.role !== 'replica')
    ? 'Check that the primary is running and reachable.'
    : "Check that the primary's URL is in the configuration (is its environment variable set?), and that the primary is reachable."
  return `${check} Promote a replica only if the primary has failed.`
}

/**
 * A write was not sent, because this region still lacks an earlier write that the session made in another region. The
 * new write would not have seen the earlier one, and might have conflicted with it. Thrown only with several regions
 * and `lostWrites: 'error'`.
 */
export class NotArrivedError extends TidemarkError {
  declare readonly code: 'TIDEMARK_NOT_ARRIVED'
  constructor() {
    super(
      'TIDEMARK_NOT_ARRIVED',
      "this write was not sent: an earlier write of this session, made in another region, has not arrived here. Try again later. If this lasts, look at the replication between the regions. With lostWrites: 'reissue' such writes go on, and session.lastWrite tells",
    )
  }
}

/**
 * It is not known whether a statement was done: another server became the primary before the old one answered. A write,
 * or the COMMIT of a transaction, may have been done on the old server. The new primary may have it or not. A
 * transaction whose COMMIT was not sent yet has written nothing.
 *
 * A read that lacks the write does not prove that it has failed: the COMMIT may still be running. Repeat the write
 * only if that is harmless, as with a unique key.
 */
export class OutcomeUnknownError extends TidemarkError {
  declare readonly code: 'TIDEMARK_OUTCOME_UNKNOWN'
  /** The node that was the primary. */
  readonly node: string
  /** The node that is the primary now, or is chosen to be. It equals `node` when another server has taken over the address. */
  readonly successor: string
  constructor(node: string, successor: string) {
    const change = node === successor ? `another server took over ${node}` : `${successor} took over from ${node} as the primary`
    super(
      'TIDEMARK_OUTCOME_UNKNOWN',
      `${change} before this was answered: whether it was done is not known. Repeat it only if doing it twice is harmless, as with a unique key.`,
    )
    this.node = node
    this.successor = successor
  }
}
