/**
 * Pauses and resumes the receiver of a replica (the process that gets the log). Meanwhile the replica answers queries, but
 * gets no new log.
 */
import type { ClusterNodes } from '../cluster-nodes.js'
import { sendSignal } from '../process-info.js'
import { until } from '../until.js'

/**
 * Stops a replica from receiving the log. Removes the address of the upstream server from the replica's settings, and
 * ends the receiver (the process that gets the log).
 *
 * PostgreSQL's replay process would end the receiver too, but not while replay is paused or delayed. So this function
 * sends the signal to the receiver itself. The replay process starts no new receiver, since it reads the new settings
 * before it starts one.
 */
export async function pauseReceiver(nodes: ClusterNodes, node: string, timeoutMs: number): Promise<void> {
  const replica = nodes.replica(node)
  nodes.replicate(node, { ...nodes.replication(node), receiving: false })
  // pg_stat_wal_receiver would not show a receiver that is just connecting.
  const receivers = `select current_setting('primary_conninfo') = '' as loaded,
    (select pid from pg_stat_activity where backend_type = 'walreceiver') as receiver`
  await nodes.connected(replica, timeoutMs, async connection => {
    const isDeaf = async () => {
      const [row] = await connection.query<{ loaded: boolean; receiver: number | null }>(receivers)
      if (!row?.loaded) return false
      if (row.receiver !== null) sendSignal(row.receiver, 'SIGTERM')
      return row.receiver === null
    }
    await until(isDeaf, { timeoutMs, describe: () => `"${node}" had stopped receiving` })
  })
}

export function resumeReceiver(nodes: ClusterNodes, node: string): void {
  nodes.replica(node)
  nodes.replicate(node, { ...nodes.replication(node), receiving: true })
}
