/** Keeps the token store's floor (`session/store-mark.ts`) from failing a read. The floor is only Tidemark's own precaution. */
import type { Cluster } from '../cluster/cluster.js'
import { type Fence, fenceOf, opens } from '../routing/fence.js'
import type { Session } from '../session/session.js'
import type { ScopeId } from '../token/scope.js'

/** Sets `Fence.floor` if a replica has the user's known writes, but none has the floor. */
export function withStoreFloor(fence: Fence, session: Session, cluster: Cluster, scopes: readonly ScopeId[] | undefined): Fence {
  const { causal, guarantee } = session
  const { withoutFloor } = causal
  if (withoutFloor === undefined || fence.kind === 'possibly-lost' || opensOnReplica(fence, cluster)) return fence

  const known = fenceOf(causal.inThisRegion(withoutFloor), guarantee, cluster, scopes)
  if (!cluster.writable) return known.kind === 'at' ? { ...known, floor: 'dropped' } : fence
  return opensOnReplica(known, cluster) ? { ...fence, floor: 'blocks' } : fence
}

function opensOnReplica(fence: Fence, { nodes }: Cluster): boolean {
  return nodes.some(node => node.usable && node.role === 'replica' && opens(fence, node))
}
