/** The errors that tell a caller what a failover, or another region's delay, means for its write. */

import type { Cluster } from '../cluster/cluster.ts'
import type { Verdict } from '../position/failover-verdict.ts'
import { readablePosition, readableTimeline } from '../position/readable-position.ts'
import { TidemarkError } from '../support/errors.ts'

/**
 * How a session reports that a failover may have lost its writes. With `error`, the next read rejects, once. With `reissue`,
 * the read succeeds, and its outcome and an event report the loss.
 */
export type LostWrites = 'error' | 'reissue'

/**
 * One of this session's writes is lost, or Tidemark cannot verify that it survived, usually after a failover. The error is
 * thrown only once, because the session then forgets the write: its next read returns the primary's data, and its next token
 * no longer includes the write.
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
    const timeline = lineage === undefined ? undefined : readableTimeline(lineage)
    const current = timeline === undefined ? '' : `. The primary is on ${timeline}`
    super('TIDEMARK_LOST_WRITE', `a write of this session at ${readablePosition(position)} ${MEANING[verdict]}${current}`)
    this.verdict = verdict
    this.position = position
    this.lineage = lineage
    this.includedUpTo = includedUpTo
  }
}

const MEANING: Readonly<Record<Verdict, string>> = {
  preserved: 'is preserved',
  'possibly-lost':
    'is possibly lost in a failover, because it was made after the switch point from its timeline to the current one. (Timeline 0 means WAL that was lost in a restore or a crash.) Check whether the write exists, and redo it if not',
  foreign: 'belongs to another system, or to an abandoned timeline that is not an ancestor of the current one',
  unknown:
    'belongs to another timeline, and Tidemark cannot verify that the current one includes it. If it is an older timeline, check whether the write exists. (On PostgreSQL, only a superuser can let Tidemark read the timeline history: npx --no tidemark grants.) If it is a later one, its primary cannot be reached',
}

/** There is no primary to write to. The statement was not sent. */
export class NoPrimaryError extends TidemarkError {
  declare readonly code: 'TIDEMARK_NO_PRIMARY'
  constructor({ nodes, dispute, isRenumbering }: Pick<Cluster, 'nodes' | 'dispute'> & { readonly isRenumbering?: boolean }) {
    const said = nodes.map(node => `${node.id}: ${node.problem?.reason ?? node.role ?? 'has not responded yet'}`).join('; ')
    const advice = isRenumbering ? 'Retry in a moment.' : adviceWithoutPrimary(nodes)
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
 * A write was not sent, because an earlier write that the session made in another region has not arrived here and the two
 * might conflict. Thrown only with several regions and `lostWrites: 'error'`.
 */
export class NotArrivedError extends TidemarkError {
  declare readonly code: 'TIDEMARK_NOT_ARRIVED'
  constructor() {
    super(
      'TIDEMARK_NOT_ARRIVED',
      "this write was not sent: an earlier write of this session, made in another region, has not arrived here. Retry later, and check the replication between the regions if this persists. With lostWrites: 'reissue', such writes proceed and set session.lastWrite.lacksEarlier",
    )
  }
}

/**
 * Another server became the primary before the old one responded, so the statement's outcome is unknown. A write or a COMMIT
 * may have succeeded on the old server, and the new primary may or may not have it. A transaction whose COMMIT had not been
 * sent has written nothing.
 *
 * A read that does not see the write is no proof that it failed, because the COMMIT may still be running. Retry the write
 * only if it is idempotent, for example through a unique key.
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
      `${change} before this statement got a response: whether it was done is not known. Retry it only if it is idempotent, for example through a unique key.`,
    )
    this.node = node
    this.successor = successor
  }
}
