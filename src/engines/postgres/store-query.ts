/** Runs the statements for Tidemark's own tables: the tables of a token store, and the table for regions. */

import type { NodeLease } from '../../core/execution/execution-context.ts'
import type { Database } from '../../database/database.ts'
import { onPrimaryForStore } from '../sql/tables/store-connection.ts'
import type { PostgresNodeSpec } from './config.ts'
import type { Lease } from './connections/application/lease.ts'
import type { PostgresNode } from './connections/postgres-node.ts'
import { OWN_TYPES } from './driver/driver.ts'
import type { Statements } from './send/statements.ts'
import { offerMonitorUser } from './tables/monitor-first.ts'
import type { PrimaryQuery } from './tables/postgres-token-store.ts'

/** The names of the prepared statements, by text. All tables share connections, so a name must mean the same for all. */
const NAMES = new Map<string, string>()

/** Returns a function that runs statements on Tidemark's own tables, on the present primary. */
export function storeQuery(
  { executor }: Database<Lease, PostgresNodeSpec, PostgresNode>,
  statements: Statements,
  ready: () => Promise<unknown>,
): PrimaryQuery {
  /**
   * Gives a statement a name, so that the server plans it only once: planning takes longer than running. Not through
   * a pooler: there the next statement may reach a session that does not know the name.
   */
  const prepared = (text: string, { pooler }: Lease) => {
    const name = NAMES.getOrInsertComputed(text, () => `tidemark_store_${NAMES.size}`)
    return pooler === undefined ? { name } : {}
  }
  const queryAs =
    (asMonitor: boolean): PrimaryQuery =>
    (text, values) => {
      const send = (on: NodeLease<Lease>, signal: AbortSignal) => {
        // A text without parameters may hold several statements, which cannot be prepared.
        const input = { text, types: OWN_TYPES, ...(values.length > 0 && prepared(text, on.lease)) }
        return statements.runOwn(input, values, on, signal)
      }
      return onPrimaryForStore(executor, ready, send, target => target.acquiredForStore(asMonitor))
    }

  const { cluster, clock } = executor
  return offerMonitorUser(queryAs(false), {
    query: queryAs(true),
    clock,
    isPreferred: () => cluster.primary !== undefined && executor.targetOf(cluster.primary).prefersMonitorUser,
    warn: message => executor.context.warn(message),
  })
}
