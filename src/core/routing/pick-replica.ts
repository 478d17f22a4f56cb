/** Chooses the replica that serves a read. */

import type { Cluster } from '../cluster/cluster.ts'
import type { Node } from '../node/node.ts'
import { number } from '../support/kinds.ts'
import type { Kinds } from '../support/options.ts'
import { type Fence, opens } from './fence.ts'
import type { Situation } from './ladder.ts'

export interface ReplicaOptions {
  /**
   * The replication lag, in milliseconds, above which a replica counts as too stale. Such a replica serves only if all
   * others are too stale as well and the primary has no free slot. The freshest one then serves, and the outcome has
   * `tooOld: true`. Default: too stale after 10 000, and the primary takes over reads after 30 000.
   */
  readonly maxLagMs?: number
}

export const REPLICA_OPTIONS: Kinds<ReplicaOptions> = { maxLagMs: number({ min: 0 }) }

/** Limits the choice of a replica. */
export interface Choice {
  /** Choose only replicas of this region. Default: any region. */
  readonly region?: string
  /**
   * A replica with more replication lag than this, in milliseconds, serves only if all other replicas have too. Default: no
   * limit.
   */
  readonly maxLagMs?: number
}

/** The best replica that satisfies the fence now, or `undefined`. */
export function pickReplica(
  { cluster, excluded, turn, preferred }: Situation,
  fence: Fence,
  { region, maxLagMs = Number.POSITIVE_INFINITY }: Choice = {},
): Node | undefined {
  if (fence.kind === 'primary' || fence.kind === 'possibly-lost') return undefined

  const { nodes } = cluster
  let best: Node | undefined
  let unproven: Node | undefined
  let freshest: Node | undefined

  // Each read starts at another node, so reads are spread over nodes that are otherwise equal.
  for (let i = 0; i < nodes.length; i++) {
    const node = nodes[(i + turn) % nodes.length]!
    if (!isReadable(node, excluded) || (region !== undefined && node.region !== region)) continue
    // Several servers share a balanced address, so no position is known in advance. The engine checks the server on
    // the connection that carries the read.
    if (!node.balanced && !opens(fence, node)) continue

    if (isTooOld(node, maxLagMs, cluster)) {
      freshest = fresherOf(node, freshest)
    } else if (node.balanced) {
      if (unproven === undefined || node === preferred) unproven = node
    } else if (best === undefined || isBetter(node, best, cluster.region, preferred)) best = node
  }

  return best ?? unproven ?? freshest
}

function fresherOf(node: Node, other: Node | undefined): Node {
  return other === undefined || node.servers.behindMs < other.servers.behindMs ? node : other
}

/** Whether the node is a working replica that has not failed this read. */
export function isReadable(node: Node, excluded: ReadonlySet<Node> | undefined): boolean {
  return node.usable && node.role === 'replica' && !excluded?.has(node)
}

/** Whether the node lacks a write that is older than `maxLagMs`. */
export function isTooOld(node: Node, maxLagMs: number, cluster: Cluster): boolean {
  return node.servers.behindMs > maxLagMs || (node.replay.lagMs > maxLagMs && cluster.isBehind(node))
}

/**
 * Whether `a` should serve rather than `b`, when both can. The criteria, in this order:
 *
 * 1. It is in the router's own region.
 * 2. The caller stays with it.
 * 3. It is less busy, relative to its weight.
 * 4. It is nearer, by the measured round trip.
 */
export function isBetter(a: Node, b: Node, region: string | undefined, preferred?: Node): boolean {
  if (region !== undefined && (a.region === region) !== (b.region === region)) return a.region === region
  if (a === preferred || b === preferred) return a === preferred
  const loadA = (a.load.inFlight + 1) / a.weight
  const loadB = (b.load.inFlight + 1) / b.weight
  if (loadA !== loadB) return loadA < loadB
  // Round trips that differ by less than a quarter count as equal. Smaller differences are noise, and following
  // them would leave a node without reads.
  return a.health.latencyMs < b.health.latencyMs * 0.75 - 0.25
}

export const isFull = (node: Node): boolean => (node.freeConnections() ?? 1) <= 0
