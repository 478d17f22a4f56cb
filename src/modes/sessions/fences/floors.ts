/**
 * Keeps a floor from failing a read, because it is only Tidemark's own precaution. `floors/floors.ts` lists the floors.
 */
import type { Cluster } from '../../../core/cluster/cluster.ts'
import type { Node } from '../../../core/node/node.ts'
import { originPart, timelineIn } from '../../../core/position/executed.ts'
import type { Guarantee } from '../../../core/position/guarantee.ts'
import type { Position, PositionEntry } from '../../../core/position/position.ts'
import type { ScopeId } from '../../../core/position/scope-id.ts'
import { splitTimeline } from '../../../core/position/timeline.ts'
import { type Fence, NO_FENCE, opens } from '../../../core/routing/fence.ts'
import { isReadable } from '../../../core/routing/pick-replica.ts'
import type { CausalHistory } from '../state/causal-history.ts'
import { neededBy } from '../token/history.ts'
import { fenceOf } from './fence-of.ts'

/** A floor and a replica's lag both come from polls, so each is a little out of date. */
const LAG_MARGIN_MS = 5_000

/** The part of a session that is used here. */
interface Reader {
  readonly causal: CausalHistory
  readonly guarantee: Guarantee
}

/** Sets `Fence.floor` if no replica has the floor, and that is only a precaution, or the user's tokens may have expired. */
export function withFloor(fence: Fence, reader: Reader, cluster: Cluster, scopes: readonly ScopeId[] | undefined): Fence {
  const { causal, guarantee } = reader
  if (causal.floors.isEmpty || opensOnReplica(fence, cluster)) return fence

  // In 0.6.0 the primary serves the first read after a pause, and applications whose ladder omits it rely on that.
  // Without any replica the ladder decides, or everybody who has ever written would bypass it.
  const isAfterPause = causal.floors.timed?.withoutObjects !== undefined && cluster.writable && opensOnReplica(NO_FENCE, cluster)
  const unproven: Fence = isAfterPause ? { ...fence, floor: 'expired' } : fence
  if (fence.kind === 'possibly-lost') return unproven

  const history = causal.inThisRegion(causal.own)
  const known = fenceOf(history, guarantee, cluster, scopes)
  const isProven = opensOnReplica(known, cluster)
  if (cluster.writable) return isProven ? { ...fence, floor: 'blocks' } : unproven

  const dropped = { floor: 'dropped', withFloor: fence } as const
  const mayGuess = !isProven && causal.floors.timed !== undefined && !history.uncertain
  if (mayGuess && allReplicasSeemToHave(neededBy(history, guarantee, scopes), cluster)) return { kind: 'none', ...dropped }
  return known.kind === 'at' || known.kind === 'none' ? { ...known, ...dropped } : fence
}

/**
 * A process that starts or wakes during an outage cannot learn the replicas' timeline, so their present positions prove nothing.
 * The outcome says `eventual` anyway, so it is enough that their numbers have reached the position.
 */
function allReplicasSeemToHave({ entries }: Position, { nodes, system }: Cluster): boolean {
  const replicas = nodes.filter(node => isReadable(node, undefined))
  return replicas.length > 0 && replicas.every(node => entries.every(entry => seemsToHave(node, entry, system)))
}

/**
 * Whether each replica that can serve reads has a floor that is `ageMs` old. One that is down must not keep a floor alive. A
 * balanced address has no position, so its lag decides. That estimate only chooses the form in which a token carries the floor.
 */
export function isAppliedByReadable({ entries }: Position, ageMs: number, { nodes }: Cluster): boolean {
  const hasFloor = (node: Node) =>
    node.balanced
      ? node.servers.behindMs + LAG_MARGIN_MS < ageMs
      : entries.every(({ lineage, offset }) => node.position.hasApplied(lineage, offset))

  const replicas = nodes.filter(node => isReadable(node, undefined))
  return replicas.length > 0 && replicas.every(hasFloor)
}

function seemsToHave(node: Node, { lineage, offset }: PositionEntry, system: string | undefined): boolean {
  if (node.position.executed !== undefined) {
    const isOrigin = (uuid: string) => originPart(timelineIn(uuid, '')) === originPart(lineage)
    return [...node.position.executed.applied].some(([uuid, number]) => isOrigin(uuid) && number >= offset)
  }

  const mayFollow =
    node.position.timeline === undefined ? splitTimeline(lineage)?.system === system : node.position.timeline === lineage
  return mayFollow && !node.balanced && (node.position.reported ?? -1n) >= offset
}

function opensOnReplica(fence: Fence, { nodes }: Cluster): boolean {
  return nodes.some(node => isReadable(node, undefined) && opens(fence, node))
}
