import type { Cluster } from '../../src/core/cluster/cluster.js'
import type { Node } from '../../src/core/cluster/node.js'
import { isLater, parseLineage } from '../../src/core/position/lineage.js'
import type { Clock } from '../../src/core/support/clock.js'

/**
 * Checks each change of a router's primary against rule 8, using only what this router knows. A change needs one of these
 * reasons:
 *
 * - The old primary is silent, has restarted, or has become a standby.
 * - A standby follows the new primary.
 * - Another router has decided so later.
 *
 * A stray must never take over: a server that took writes while the primary still answered.
 */
export function watchPrimary(cluster: Cluster, clock: Clock, broken: (how: string) => void): void {
  let primary: Node | undefined
  /** Servers that take writes but are not the router's primary, with the time when the router first saw that. */
  const beside = new Map<string, number>()
  const strays = new Set<string>()
  /** When each server last reported that it is a standby. */
  const standbyUntil = new Map<Node, number>()
  /** The life in which each server was last seen, and since when. */
  const lives = new Map<Node, { readonly life: string | undefined; readonly since: number }>()
  const isFollowed = (node: Node) =>
    cluster.nodes.some(other => other !== node && other.role === 'replica' && follows(other, node))

  /** Whether the primary has restarted since the other server was last known to be a standby. */
  const hasRestartedSince = (previous: Node, other: Node) => lives.get(previous)!.since > standbyUntil.get(other)!

  const noteStrays = () => {
    for (const node of cluster.nodes) {
      if (node === primary || node.role !== 'primary' || !node.reachable) continue
      const since = beside.get(nameOf(node)) ?? clock.now()
      beside.set(nameOf(node), since)
      // A primary that has restarted does not speak for itself: the other one may have been promoted while it was gone.
      const speaks = primary?.role === 'primary' && primary.reachable && !hasRestartedSince(primary, node)
      if (speaks && primary!.observedAt > since) strays.add(nameOf(node))
    }
  }

  const look = () => {
    const chosen = cluster.primary
    for (const node of cluster.nodes) {
      const known = lives.get(node)
      const since = known === undefined ? Number.NEGATIVE_INFINITY : clock.now()
      if (known?.life !== node.incarnation) lives.set(node, { life: node.incarnation, since })
      if (node.role === 'replica' || (node.role === 'primary' && !standbyUntil.has(node))) standbyUntil.set(node, node.observedAt)
      // The server is a standby now, so its earlier role no longer counts.
      if (node.role === 'replica') {
        for (const names of [beside, strays])
          for (const name of names.keys()) if (name.startsWith(`${node.id} `)) names.delete(name)
      }
    }
    if (chosen === undefined || chosen === primary) return noteStrays()
    const decidedBefore = primary?.decided ?? 0
    // A removed server no longer counts.
    const previous = cluster.nodes.find(node => node === primary)
    primary = chosen
    if (isFollowed(chosen) || (chosen.decided > 0 && chosen.decided >= decidedBefore)) return
    const writers = cluster.nodes.filter(({ reachable, role, balanced }) => reachable && role === 'primary' && !balanced)
    if (strays.has(nameOf(chosen)) && previous?.role === 'primary')
      broken(`${chosen.id} was a stray when ${previous.id} fell silent`)
    else if (previous?.role === 'primary' && isLater(previous.lineage!, chosen.lineage!))
      broken(`${chosen.id} took over with an older history than that of ${previous.id}`)
    else if (previous === undefined && writers.length > 1)
      broken(`${chosen.id} was one of several primaries, and no standby followed it`)
    else if (previous?.reachable && previous.role === 'primary' && !hasRestartedSince(previous, chosen))
      broken(`${chosen.id} took over while ${previous.id} answered`)
    const newer = cluster.nodes.find(
      ({ reachable, role, record = 0 }) =>
        reachable && role === 'replica' && record > (parseLineage(chosen.lineage!)?.epoch ?? 0),
    )
    if (previous === undefined && newer) broken(`${chosen.id} was taken although ${newer.id} knows a newer history`)
  }
  // The router has already chosen its first primary.
  look()
  cluster.onChange(look)
}

/**
 * Names one promotion of a server. With numbered commits, no history does that. But a server that takes writes gets no commits
 * of other servers. If it has more of them than before, it has been a replica in between, and was promoted again.
 */
function nameOf({ id, lineage, executed }: Node): string {
  if (executed === undefined) return `${id} ${lineage}`
  const inherited = [...executed.applied].filter(([origin]) => !executed.own.includes(origin))
  return `${id} ${executed.server} ${inherited.sort().join()}`
}

function follows(standby: Node, { executed, lineage }: Node): boolean {
  return executed === undefined ? standby.lineage === lineage : standby.executed?.source === executed.server
}
