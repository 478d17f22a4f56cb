/** Waits until replicas have applied everything that the primary had written before the call. */

import type { ClusterNodes } from '../cluster-nodes.ts'
import type { AdminConnection } from '../test-server.ts'
import { until } from '../until.ts'
import { lastRecordEnd } from './last-record-end.ts'
import { hasReplayed, type LogPosition } from './replay-control.ts'

export async function catchUp(nodes: ClusterNodes, replicas: readonly string[], timeoutMs: number): Promise<void> {
  const deadline = performance.now() + timeoutMs
  const primary = nodes.runningServer(nodes.primary)
  const target = await nodes.connected(primary, timeoutMs, endOfLog)
  for (const name of replicas) await reach(nodes, name, target, deadline)
}

async function endOfLog(primary: AdminConnection): Promise<LogPosition> {
  // Do not ask the control file: after a promotion it has the old timeline until the first checkpoint.
  const sql = `select lsn, ('x' || left(pg_walfile_name(lsn), 8))::bit(32)::int as timeline from pg_current_wal_insert_lsn() as lsn`
  const [row] = await primary.query<{ lsn: string; timeline: number }>(sql)
  return { lsn: lastRecordEnd(row!.lsn), timeline: row!.timeline }
}

/**
 * Waits until the replica has applied the log up to `target`.
 *
 * If the replica streams from another replica, this function first waits until that other replica follows the
 * primary. Otherwise both replicas could still follow a former primary, whose log has a different history.
 */
async function reach(nodes: ClusterNodes, name: string, target: LogPosition, deadline: number): Promise<void> {
  const replica = nodes.replica(name)
  const { upstream } = nodes.replication(name)
  const cascades = nodes.replicas.has(upstream.name)
  // A standby passes on log that it has received but not applied. So the upstream only has to follow, not to reach the target.
  if (cascades) await reach(nodes, upstream.name, { ...target, lsn: 0n }, deadline)
  // A replica that still follows a former primary must not count. So ask the current primary whether the replica streams from it.
  const source = cascades ? upstream : nodes.runningServer(nodes.primary)
  const remainingMs = () => Math.max(1, deadline - performance.now())
  await nodes.connected(source, remainingMs(), onSource =>
    nodes.connected(replica, remainingMs(), async onReplica => {
      const condition = () => hasReplayed(onSource, onReplica, name, target)
      const describe = () => `"${name}" had applied what "${nodes.primary}" had written, by way of "${upstream.name}"`
      await until(condition, { timeoutMs: deadline - performance.now(), describe })
    }),
  )
}
