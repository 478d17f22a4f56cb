/** Adapts the router's request to what a session's fence calls for. */

import type { Cluster } from '../../core/cluster/cluster.ts'
import { isTokenless } from '../../core/position/guarantee.ts'
import { type Ladders, ladderInUse } from '../../core/read/read-request.ts'
import type { ModeRead } from '../../core/seam/mode.ts'
import type { ReadRequest } from '../../core/walk/walk.ts'
import { needsPrimaryForFloor, withPrimaryBeforeDegrading } from '../strategies/with-primary.ts'
import type { Session } from './session/session.ts'

/** Returns `request` itself in the usual case. */
export function sessionRequest(
  request: ReadRequest,
  session: Session,
  read: ModeRead,
  context: Ladders & { readonly cluster: Cluster },
): ReadRequest {
  const { needs } = read
  let { fence, ladder } = request
  if (needsPrimaryForFloor(fence, ladder)) ladder = ladderInUse({ ...read, needs: { ...needs, primary: 'last-rung' } }, context)
  if (fence.kind === 'possibly-lost' && context.cluster.writable) ladder = withPrimaryBeforeDegrading(ladder)

  // The read needs the primary only because its session is uncertain. See `quorum/quorum.ts`.
  if (fence.kind === 'primary' && !isTokenless(needs.guarantee)) fence = { ...fence, acceptsQuorum: true }

  const { isUncounted } = session.served
  if (fence === request.fence && ladder === request.ladder && !isUncounted) return request
  return { ...request, fence, ladder, isUncounted: isUncounted || request.isUncounted }
}
