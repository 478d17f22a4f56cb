import type { Cluster } from '../../../testing/index.ts'

/** The name that the demo shows for a node, such as `db-1`. The cluster's own names state a role, which a failover changes. */
export function serverName(cluster: Cluster, node: string): string {
  return `db-${cluster.nodes.indexOf(node) + 1}`
}
