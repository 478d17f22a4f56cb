/** Builds the outcome of a read: what the caller learns about where and how the read was served. */

import type { Cluster } from '../cluster/cluster.ts'
import type { Events } from '../events/events.ts'
import type { FallbackReason, Outcome } from '../events/outcome.ts'
import type { Precaution, PrimaryReason } from '../events/primary-reason.ts'
import type { Node } from '../node/node.ts'
import { type Fence, isLeftMeanwhile } from '../routing/fence.ts'
import { type Rung, rulesOf } from '../routing/ladder.ts'
import { isTooOld } from '../routing/pick-replica.ts'
import { usesOnlyPrimary } from '../routing/primary.ts'
import type { Walk } from './walk.ts'

/** The `node` of an outcome when the value came from the session cache. */
export const SESSION_CACHE = 'session-cache'

/**
 * The outcome of a read that `node` served, or the session cache when `node` is `undefined`. `now` is on the
 * router's monotonic clock.
 */
export function outcomeOf(walk: Walk, node: Node | undefined, rung: Rung, cluster: Cluster, now: number): Outcome {
  const { guarantee, fence } = walk.request
  // A failover during the read can also mean a loss, because the fence was computed for the history before it.
  const possiblyLost = fence.kind === 'possibly-lost' || isLeftMeanwhile(fence, cluster, node)
  const fallback = fallbackReason(walk, node, rung, cluster)
  const { maxLagMs = Number.POSITIVE_INFINITY, standsInForPrimary } = rulesOf(rung)
  const lacksPrimary = fence.acceptsQuorum && standsInForPrimary
  const mayLackWrites = possiblyLost || lacksPrimary || fence.lacksAbroad || fence.floor === 'dropped'

  const outcome: Outcome = {
    node: node?.id ?? SESSION_CACHE,
    rung: reportedRungName(walk, node, rung, cluster),
    fallback,
    reason: node?.role === 'primary' ? (walk.primaryReason ?? reasonIn(cluster, fence, fallback)) : undefined,
    wait: walk.wait,
    waitedMs: walk.waitedMs,
    guarantee: rung.fenced && !mayLackWrites && guarantee !== undefined ? guarantee : 'eventual',
    possiblyLost,
    stalenessMs: node && cluster.stalenessMs(node, now),
    tooOld: node !== undefined && (walk.behindMsOn(node) > maxLagMs || isTooOld(node, maxLagMs, cluster)),
    reroutes: walk.reroutes,
  }
  return node === cluster.primary ? withPrecaution(outcome, walk.request.precaution) : outcome
}

/**
 * Names the request's precaution as the reason of a read on the primary. Any lag sends such a read there, so it is no
 * fallback.
 */
export function withPrecaution(outcome: Outcome, precaution: Precaution | undefined): Outcome {
  const { reason, fallback } = outcome
  if (precaution === undefined || reason !== 'behind') return outcome
  return fallback === 'possibly-lost' || fallback === 'other-region'
    ? outcome
    : { ...outcome, reason: precaution, fallback: undefined }
}

/** Names each field, since a spread behind `db` would cost more than the choice of the node. */
export function readEventOf(db: string, outcome: Outcome): Required<Omit<Events['tidemark:read'], 'region'>> {
  const { node, rung, fallback, reason, wait, waitedMs, guarantee, possiblyLost, stalenessMs, tooOld, reroutes } = outcome
  return { db, node, rung, fallback, reason, wait, waitedMs, guarantee, possiblyLost, stalenessMs, tooOld, reroutes }
}

/** Why the primary has served a read with this `fallback`. Without one, the ladder has chosen the primary. */
export function primaryReasonFor(fallback: FallbackReason | undefined): PrimaryReason {
  if (fallback === undefined) return 'requested'
  return fallback === 'needs-primary' ? 'primary-only' : fallback === 'no-replica' ? fallback : 'behind'
}

function reasonIn({ nodes }: Cluster, fence: Fence, fallback: FallbackReason | undefined): PrimaryReason {
  if (fallback === undefined && fence.kind === 'primary' && fence.because === 'quicker') return 'long-chain'

  const isMisled =
    fallback === 'no-replica' && nodes.some(({ balanced, usable, role }) => balanced && usable && role === 'primary')
  return isMisled ? 'replica-promoted' : primaryReasonFor(fallback)
}

/** The name of the rung that served. For a rung that combines several ways, the name of the way that the read took. */
function reportedRungName({ servedByWait }: Walk, node: Node | undefined, rung: Rung, cluster: Cluster): string {
  const name = rulesOf(rung).isAnyWay !== true ? rung.name : node === cluster.primary ? 'primary' : 'replica'
  if (name !== 'replica' || servedByWait === undefined) return name
  return rulesOf(servedByWait).isAnyWay === true ? 'wait' : servedByWait.name
}

/**
 * Why the read was served by the primary, or with a weaker guarantee, although a rung before it on the ladder spares
 * the primary. `undefined` when the read did not fall back like this.
 */
function fallbackReason(walk: Walk, node: Node | undefined, rung: Rung, cluster: Cluster): FallbackReason | undefined {
  const { index, excluded, needsPrimary } = walk
  const { ladder, fence } = walk.request
  if (fence.lacksAbroad) return 'other-region'

  const isAnyWay = rulesOf(rung).isAnyWay === true && node === cluster.primary
  if (rung.fenced && !usesOnlyPrimary(rung) && !isAnyWay) return undefined

  let spared = isAnyWay
  for (let before = 0; before < index; before++) spared ||= !usesOnlyPrimary(ladder[before]!)
  if (!spared) return undefined
  if (needsPrimary) return 'needs-primary'
  if (fence.kind === 'primary' && fence.because !== 'behind')
    return fence.because === 'quicker' ? undefined : (fence.because ?? 'uncertain')
  if (fence.kind === 'possibly-lost') return 'possibly-lost'

  const isLeft = (node: Node) => node.usable && node.role !== 'primary' && excluded?.has(node) !== true
  return cluster.nodes.some(isLeft) ? 'behind' : 'no-replica'
}
