/** The error of a read that no rung of its ladder could serve. */

import type { Cluster } from '../cluster/cluster.ts'
import { Position } from '../position/position.ts'
import { readablePosition } from '../position/readable-position.ts'
import { isLater } from '../position/timeline.ts'
import { entriesOf, type Fence } from '../routing/fence.ts'
import { rulesOf } from '../routing/ladder.ts'
import { fallsBackToPrimary } from '../routing/primary.ts'
import { TidemarkError } from '../support/errors.ts'
import type { Walk } from './walk.ts'

/** No server could serve the read. The message says what the read needed, and why each server could not provide it. */
export class NotServedError extends TidemarkError {
  declare readonly code: 'TIDEMARK_NOT_SERVED'
  /** What a server must have applied to serve the read: a position, or a description. */
  readonly required: string
  /** A description of each server: its role and position, or the reason why it is not used. */
  readonly nodes: readonly string[]
  readonly waitedMs: number
  constructor(required: string, nodes: readonly string[], waitedMs: number, options?: ErrorOptions & { readonly why?: string }) {
    const why = options?.why === undefined ? '' : `: ${options.why}`
    super(
      'TIDEMARK_NOT_SERVED',
      `no server could serve this read${why}. The read needs ${readablePosition(required)}. ${nodes.join('; ')}.`,
      options,
    )
    this.required = required
    this.nodes = nodes
    this.waitedMs = waitedMs
  }
}

/** The error for a read that has reached the end of its ladder. */
export function notServed(walk: Walk, cluster: Cluster): NotServedError {
  const ofRung = whyNotByRung(walk)
  const why = whyNotPrimary(walk, cluster) + (ofRung === undefined ? '' : `, and ${ofRung}`)
  const required = requiredBy(walk.request.fence)
  const nodes = cluster.nodes.map(node => {
    const where =
      node.position.timeline === undefined
        ? 'position not known'
        : `at ${readablePosition(`${node.position.timeline}@${node.position.applied}`)}`
    return `${node.id}: ${node.usable ? `${node.role}, ${where}` : node.problem?.reason}`
  })
  return new NotServedError(required, nodes, walk.waitedMs, { cause: walk.lastCause, why })
}

function whyNotPrimary({ request, excluded, primaryCause, reroutes, isLastResort }: Walk, cluster: Cluster): string {
  const { primary, dispute } = cluster
  const { fence, ladder } = request
  if (!isLastResort) return `servers have failed or restarted ${reroutes} times during this read`
  if (!ladder.some(fallsBackToPrimary)) return 'no replica is ready, and the option "ladder" has no fallback to the primary'
  if (primary === undefined) return dispute === undefined ? 'no primary is known' : 'it is not clear which server is the primary'

  const subject = `the primary (${primary.id})`
  const failure = primaryCause instanceof Error ? ` (${primaryCause.message})` : ''
  if (excluded?.has(primary)) return `${subject} failed to run it${failure}`
  if (fence.kind === 'at' && isLater(fence.lineage, cluster.timeline))
    return `${subject} was replaced, and its successor cannot be reached`
  if (!primary.usable) return `${subject} ${primary.health.reachable ? 'cannot be used' : 'does not respond'}`
  return `${subject} is busy, and had no free slot within the limits maxInFlight and turnMs`
}

function whyNotByRung({ request: { fence, ladder }, whyRungFailed }: Walk): string | undefined {
  return ladder.map(rung => rulesOf(rung).whyNotFor?.(fence)).find(why => why !== undefined) ?? whyRungFailed
}

function requiredBy(fence: Fence): string {
  if (fence.kind === 'none') return 'any healthy server'
  if (fence.kind === 'primary' && fence.isLatest) return 'the primary, because no other server is known to have the latest commit'
  return fence.kind === 'at' ? Position.of(entriesOf(fence)).toString() : 'the primary'
}
