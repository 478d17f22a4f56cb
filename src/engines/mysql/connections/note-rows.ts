/** Tells the cluster of the signs that a replica's rows differ: see `server/rows-view.ts`. */
import type { Cluster } from '../../../core/cluster/cluster.ts'
import type { Observation } from '../../../core/position/timeline.ts'
import { errantOrigins, RowsView } from '../server/rows-view.ts'
import type { MysqlNode } from './mysql-node.ts'

/** To be called after each answer of a node. */
export function noteRows(cluster: Cluster, { node, variables }: MysqlNode): void {
  const facts = { variables, executed: node.position.executed, isReplica: node.role === 'replica' || node.balanced }
  const known = node.views.rows
  if (!(known instanceof RowsView && known.isCurrent(facts))) cluster.noteView(node, 'rows', new RowsView(facts))
}

/**
 * Whether a connection to a balanced address has reached a server with errant transactions. The monitor sees only one of those
 * servers. The whole address then counts as differing until its variables are queried again.
 */
export function noteErrantServer(cluster: Cluster, { node, variables }: MysqlNode, { executed }: Observation): boolean {
  const ofPrimary = cluster.primary?.position.executed
  if (executed === undefined || ofPrimary === undefined || errantOrigins(executed, ofPrimary).length === 0) return false

  cluster.noteView(node, 'rows', new RowsView({ variables, executed, isReplica: true }))
  return true
}
