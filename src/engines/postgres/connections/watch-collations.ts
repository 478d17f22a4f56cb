/** Warns of replicas whose collations have another version than the primary's: see `server/collations.ts`. */
import type { Cluster } from '../../../core/cluster/cluster.js'
import type { Node } from '../../../core/node/node.js'
import { inBackground } from '../../../core/support/in-background.js'
import { RecentMap } from '../../../core/support/recent-map.js'
import { isServerError } from '../driver/driver-errors.js'
import {
  type CollationRow,
  type CollationVersions,
  collationDifference,
  collationsQuery,
  versionsIn,
} from '../server/collations.js'
import type { PostgresNode } from './postgres-node.js'

const MAX_INCARNATIONS = 200

/**
 * A server loads its libraries when it starts, so each incarnation is asked once. Each difference is logged once per replica.
 * `targetOf` returns `undefined` for a node that was removed.
 */
export function watchCollations(
  cluster: Cluster,
  targetOf: (node: Node) => PostgresNode | undefined,
  warn: (message: string) => void,
): void {
  const versions = new RecentMap<string, CollationVersions>(MAX_INCARNATIONS)
  const logged = new WeakMap<Node, string>()
  const versionsOf = (node: Node | undefined) => versions.peek(node?.incarnation ?? '') ?? {}

  function compare(): void {
    for (const node of cluster.nodes) {
      const difference = node.role === 'replica' ? collationDifference(versionsOf(node), versionsOf(cluster.primary)) : undefined
      if (difference === undefined || logged.get(node) === difference) continue

      logged.set(node, difference)
      warn(
        `${node.id} may sort text differently than the primary, and then its index lookups miss rows: it has ${difference}. It still serves reads. Run both on the same operating system and ICU versions, or remove the replica`,
      )
    }
  }

  function checkIfNew(node: Node): void {
    const target = cluster.nodes.length > 1 && node.usable ? targetOf(node) : undefined
    const server = target?.monitoredServer
    if (target === undefined || server === undefined || versions.get(server.incarnation) !== undefined) return

    // A server that refuses the query counts as having no versions, and is not asked again.
    versions.set(server.incarnation, {})
    inBackground(() => target.queryBehindMonitor<CollationRow>(collationsQuery(server.version))).then(
      rows => {
        versions.set(server.incarnation, versionsIn(rows))
        compare()
      },
      error => isServerError(error) || versions.delete(server.incarnation),
    )
  }

  for (const node of cluster.nodes) checkIfNew(node)

  let { primary } = cluster
  cluster.onChange(node => {
    checkIfNew(node)
    if (cluster.primary === primary) return
    primary = cluster.primary
    compare()
  })
}
