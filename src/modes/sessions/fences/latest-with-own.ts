/** Joins the fence of `latest` with a session's own. A WebSocket, for one, becomes `latest` in `needs/request-needs.ts`. */

import type { Cluster } from '../../../core/cluster/cluster.ts'
import type { DefaultModeParts } from '../../../core/latest/default-mode.ts'
import { fenceAt, onPrimary } from '../../../core/latest/latest-fences.ts'
import { Position } from '../../../core/position/position.ts'
import { entriesOf, type Fence, positionOf, splitPosition } from '../../../core/routing/fence.ts'
import type { Ladder } from '../../../core/routing/ladder.ts'
import type { ModeRead } from '../../../core/seam/mode.ts'

export interface OwnFence {
  readonly fence: Fence
  /** Whether a server must satisfy this fence as well as that of `latest`. */
  readonly isKept: boolean
}

interface Parts extends Pick<DefaultModeParts, 'latest'> {
  readonly context: { readonly cluster: Cluster }
}

export function latestWithOwn(read: ModeRead, ladder: Ladder, own: OwnFence, { latest, context }: Parts): Fence | Promise<Fence> {
  const { kind } = own.fence
  if (kind === 'possibly-lost' || (own.isKept && kind === 'primary')) return own.fence

  return latest.of(read, ladder, fence => {
    const joined = withOwnPosition(fence, own, context.cluster)
    return own.fence.lacksAbroad ? { ...joined, lacksAbroad: true } : joined
  })
}

/** On the primary, the session's position stays in the fence, so that a failover before or during the read is noticed. */
function withOwnPosition(latest: Fence, own: OwnFence, cluster: Cluster): Fence {
  const position = positionOf(own.fence)
  if (position === undefined) return latest
  if (latest.kind !== 'at') return latest.kind === 'primary' ? { ...latest, position } : latest

  const isOfOther = (timeline: string) =>
    timeline !== latest.lineage && !(cluster.isWritten(timeline) && cluster.isWritten(latest.lineage))
  if (position.entries.some(({ lineage }) => isOfOther(lineage))) return withOwnPosition(onPrimary('uncertain'), own, cluster)

  return own.isKept ? fenceAt(splitPosition(Position.of([...entriesOf(latest), ...position.entries]))) : latest
}
