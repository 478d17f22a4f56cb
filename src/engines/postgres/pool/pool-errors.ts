/**
 * Decides which broken idle connections the application hears of. Applications take the pool's `error` event to mean that the
 * database is gone, and answer 503 or exit. So it is emitted only for a failure that Tidemark does not absorb.
 */
import type pg from 'pg'
import type { Node } from '../../../core/node/node.ts'
import type { Executor } from '../../../database/executor.ts'

/** `node`: the connection's server. Default: the primary. */
export function emitPoolError(
  pool: pg.Pool,
  { cluster, failover }: Pick<Executor, 'cluster' | 'failover'>,
  error: Error,
  client: pg.PoolClient,
  node?: Node,
): void {
  // No primary is known before the first poll, and while the last one is gone.
  const mayBePrimary = cluster.primary === undefined && node?.role !== 'replica' && !node?.balanced
  const isPrimary = node === undefined || node === cluster.primary || mayBePrimary

  // An "error" event without a listener would throw.
  if (isPrimary && failover.limitMs === 0 && pool.listenerCount('error') > 0) pool.emit('error', error, client)
}
