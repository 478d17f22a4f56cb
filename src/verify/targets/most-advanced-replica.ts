import type { Cluster } from '../../testing/index.ts'
import { engineOf } from '../engines/index.ts'

/**
 * Finds the running replica that has received the most of the primary's log. A failover must promote this replica. Otherwise
 * the writes that only this replica has would be lost, and it could not follow the new primary.
 */
export async function mostAdvancedReplica(cluster: Cluster): Promise<string> {
  return (await receivedByReplicas(cluster)).reduce((best, each) => (each.received > best.received ? each : best)).node
}

/** How much of the primary's log each running replica has received. */
export function receivedByReplicas(cluster: Cluster): Promise<{ readonly node: string; readonly received: bigint }[]> {
  const engine = engineOf(cluster.url(cluster.primary))
  const running = cluster.replicas.filter(node => cluster.isRunning(node))
  return Promise.all(running.map(async node => ({ node, received: await engine.received(cluster, node) })))
}
