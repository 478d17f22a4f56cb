/**
 * Failovers after which the other replicas of a PostgreSQL cluster can follow the promoted one.
 *
 * A replica that has received more of the log than the promoted server never follows it. `caughtUp` before the failover
 * does not prevent that. The primary keeps logging by itself, for example when a read prunes a page, and such a record may
 * reach only one replica in time. So the other replicas stop receiving first, and the successor then gets all that they have.
 */
import type { Cluster } from '../../src/testing/index.ts'
import { postgres } from '../../src/verify/engines/postgres.ts'
import { until } from './until.ts'

/** Kills the primary. Afterwards `successor` has all the log that any running replica has. */
export function killPrimary(cluster: Cluster, { successor }: { readonly successor: string }): Promise<void> {
  return whileLeading(cluster, successor, () => cluster.kill(cluster.primary))
}

/** Promotes `successor` while the primary keeps running. */
export function promoteBesidePrimary(cluster: Cluster, successor: string): Promise<void> {
  return whileLeading(cluster, successor, () => cluster.promote(successor))
}

/** Waits until `successor` has all the log that any running replica has. The others must have stopped receiving. */
export async function untilLeading(cluster: Cluster, successor: string): Promise<void> {
  for (const other of runningReplicasExcept(cluster, successor)) {
    const target = await postgres.received(cluster, other)
    await until(async () => (await postgres.received(cluster, successor)) >= target, `${successor} has the log of ${other}`)
  }
}

/** Afterwards all running replicas receive, also those whose receiver was paused before. */
async function whileLeading(cluster: Cluster, successor: string, replacePrimary: () => Promise<void>): Promise<void> {
  const others = runningReplicasExcept(cluster, successor)
  for (const other of others) await cluster.pauseReceiver(other)
  await untilLeading(cluster, successor)

  await replacePrimary()
  for (const other of others) await cluster.resumeReceiver(other)
}

function runningReplicasExcept(cluster: Cluster, successor: string): string[] {
  return cluster.replicas.filter(node => node !== successor && cluster.isRunning(node))
}
