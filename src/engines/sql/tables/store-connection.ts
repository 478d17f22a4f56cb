/** Finds the connection for a statement on Tidemark's own tables, such as those of a token store. */

import type { EngineNode, Lease } from '../../../core/engine/engine.ts'
import { NoPrimaryError } from '../../../core/execution/errors.ts'
import type { NodeLease } from '../../../core/execution/execution-context.ts'
import type { Executor } from '../../../database/executor.ts'

/** The time limit for such a statement. A lock may hold it up, for example. */
const LIMIT_MS = 5_000

/**
 * Gives `work` one of the store's own connections to the present primary, and a signal that aborts at the time limit.
 * `work` must release the lease.
 *
 * An earlier primary has older positions, so it must not answer. Therefore the connection is checked like any other.
 * `work` must have it cut when another server becomes the primary.
 */
export async function onPrimaryForStore<L extends Lease, N extends EngineNode<L> & { acquiredForStore(): Promise<L> }, R>(
  executor: Executor<L, N>,
  ready: () => Promise<unknown>,
  work: (on: NodeLease<L>, signal: AbortSignal) => Promise<R>,
  acquire = (target: N) => target.acquiredForStore(),
): Promise<R> {
  const { cluster, clock } = executor
  await ready()
  const node = cluster.primary
  if (node === undefined) throw new NoPrimaryError(cluster)

  const lease = await acquire(executor.targetOf(node))
  if (node !== cluster.primary || lease.writes === undefined || lease.writes !== cluster.timeline) {
    lease.release()
    throw new NoPrimaryError(cluster)
  }

  const limit = new AbortController()
  const timer = clock.setTimer(() => limit.abort(new Error(`no answer within ${LIMIT_MS} ms`)), LIMIT_MS, { keepAlive: true })
  try {
    return await work({ lease, node }, limit.signal)
  } finally {
    timer.cancel()
  }
}
