/** Runs the statements for Tidemark's own tables: the tables of a token store, and the table for regions. */
import type { Database } from '../../core/database/database.js'
import { NoPrimaryError } from '../../core/execution/no-primary-error.js'
import { COMMITTED } from '../../core/routing/write-policy.js'
import type { PostgresNodeSpec } from './config.js'
import type { Lease } from './connections/lease.js'
import type { PostgresNode } from './connections/postgres-node.js'
import { OWN_TYPES } from './driver/driver.js'
import type { Statements } from './send/statements.js'
import type { PrimaryQuery } from './tables/postgres-token-store.js'

/** The time limit for a statement on Tidemark's own tables. A lock may hold it up, for example. */
const LIMIT_MS = 5_000
/** The names of the prepared statements, by text. All tables share connections, so a name must mean the same for all. */
const NAMES = new Map<string, string>()

/**
 * Returns a function that runs statements on Tidemark's own tables. They run on the present primary, on connections
 * of their own.
 *
 * An earlier primary has older positions, so it must not answer. Therefore the connection is checked like any other.
 * It is cut when another server becomes the primary.
 */
export function storeQuery(
  { cluster, clock, executor }: Database<Lease, PostgresNodeSpec, PostgresNode>,
  statements: Statements,
  ready: () => Promise<unknown>,
): PrimaryQuery {
  /**
   * Gives a statement a name, so that the server plans it only once: planning takes longer than running. Not through
   * a pooler: there the next statement may reach a session that does not know the name.
   */
  const prepared = (text: string, { pooler }: Lease) => {
    const name = NAMES.get(text) ?? `tidemark_store_${NAMES.size}`
    NAMES.set(text, name)
    return pooler === undefined ? { name } : {}
  }
  return async (text, values) => {
    await ready()
    const node = cluster.primary
    if (node === undefined) throw new NoPrimaryError(cluster)
    const lease = await executor.targetOf(node).acquiredForStore()
    if (node !== cluster.primary || lease.writes === undefined || lease.writes !== cluster.lineage) {
      lease.release()
      throw new NoPrimaryError(cluster)
    }
    const limit = new AbortController()
    const timer = clock.setTimer(() => limit.abort(new Error(`no answer within ${LIMIT_MS} ms`)), LIMIT_MS, { keepAlive: true })
    const options = { writePolicy: COMMITTED, signal: limit.signal }
    try {
      // A text without parameters may hold several statements, which cannot be prepared.
      const input = { text, types: OWN_TYPES, ...(values.length > 0 && prepared(text, lease)) }
      return await statements.run('primary', input, values, options, { lease, node })
    } finally {
      timer.cancel()
    }
  }
}
