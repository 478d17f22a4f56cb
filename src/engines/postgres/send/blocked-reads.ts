/**
 * Moves reads on that wait for a lock on a replica that is behind.
 *
 * A replica replays the lock of a migration or a REFRESH at once, and releases it with the commit. If the replica is
 * delayed, a read waits there for the whole delay, while other servers have long been free. No error ever comes. So
 * Tidemark asks a replica that is behind, and has reads in progress, which of them wait for a lock.
 */

import type { Node } from '../../../core/node/node.ts'
import type { Executor } from '../../../database/executor.ts'
import type { Lease } from '../connections/application/lease.ts'
import type { PostgresNode } from '../connections/postgres-node.ts'
import { BlockedReadError } from '../driver/driver-errors.ts'

/** A replica that is less behind releases a lock about when the primary does. */
const BEHIND_MS = 1_000
const QUERY_EVERY_MS = 500
export const WAITING_FOR_LOCKS =
  "SELECT pid FROM pg_catalog.pg_locks WHERE NOT granted AND locktype OPERATOR(pg_catalog.=) 'relation'"

export function moveBlockedReads({ context, inFlight }: Executor<Lease, PostgresNode>): void {
  const { cluster, clock, nodes } = context
  const queriedAt = new WeakMap<Node, number>()

  const look = async (node: Node, target: PostgresNode) => {
    const before = new Set(inFlight.readsOn(node))
    if (before.size === 0) return
    const waiting = await target.queryBehindMonitor<{ readonly pid: number }>(WAITING_FOR_LOCKS).catch(() => [])
    for (const { lease } of inFlight.readsOn(node).filter(use => before.has(use))) {
      // Through a pooler, the process of a read is not known.
      if (!waiting.some(({ pid }) => pid === lease.identity.pid || lease.pooler !== undefined)) continue
      // A server that waits for a lock does not notice that its client has gone.
      void target.terminate(lease)
      target.cut(lease, new BlockedReadError(node.id))
    }
  }

  cluster.onChange(node => {
    const now = clock.now()
    if (node.role !== 'replica' || node.balanced || node.load.inFlight === 0 || cluster.primary?.health.reachable !== true) return
    if (now - (queriedAt.get(node) ?? Number.NEGATIVE_INFINITY) < QUERY_EVERY_MS) return
    if ((cluster.stalenessMs(node, now) ?? 0) < BEHIND_MS) return
    queriedAt.set(node, now)
    void look(node, nodes.get(node)!)
  })
}
