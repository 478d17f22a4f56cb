import { parseLsn } from '../engines/postgres/server/lsn.js'
import type { Cluster } from '../testing/index.js'
import { despiteConflicts } from './despite-conflicts.js'

/**
 * Finds the running replica that has received the most of the primary's log. A failover must promote this replica. Otherwise
 * the writes that only this replica has would be lost, and it could not follow the new primary.
 */
export async function mostAdvancedReplica(cluster: Cluster): Promise<string> {
  const sql = 'select greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn())::text as lsn'
  const received = await Promise.all(
    cluster.replicas
      .filter(node => cluster.isRunning(node))
      .map(async node => {
        const [row] = await despiteConflicts(() => cluster.query<{ lsn: string }>(node, sql))
        return { node, lsn: parseLsn(row!.lsn) }
      }),
  )
  return received.reduce((best, each) => (each.lsn > best.lsn ? each : best)).node
}
