/** Compares the write policy with the server's own settings. */
import type { Database } from '../../../database/database.ts'
import type { PostgresNodeSpec } from '../config.ts'
import type { Lease } from '../connections/application/lease.ts'
import type { PostgresNode } from '../connections/postgres-node.ts'
import { standbysWaitedFor } from './remote-apply.ts'

const COMPARE_TIMEOUT_MS = 5_000

/**
 * Two settings say how many nodes must have applied a write before it succeeds: the write policy, and the primary's
 * `synchronous_standby_names`. Warns when they differ. Tidemark follows the write policy in any case.
 */
export async function compareQuorums(database: Database<Lease, PostgresNodeSpec, PostgresNode>): Promise<void> {
  const { writePolicy, acknowledgedBy: needed } = database
  try {
    const { nodes, cluster } = database
    const primary = nodes.find(({ node }) => node === cluster.primary)
    const [row] = (await primary?.queries.query('SHOW synchronous_standby_names', COMPARE_TIMEOUT_MS)) ?? []
    const names = String(row?.synchronous_standby_names ?? '')
    const waitsFor = standbysWaitedFor(names) + 1
    if (waitsFor === needed) return
    database.warn(
      `the write policy ${writePolicy?.name} waits for ${needed} servers, and the primary's synchronous_standby_names = '${names}' for ${waitsFor}, itself included. ` +
        (waitsFor < needed
          ? 'An acknowledged write may then be lost in a failover. '
          : 'Commits then wait longer than needed. ') +
        `Set it to 'ANY ${needed - 1} (…)' on every server.`,
    )
  } catch (cause) {
    database.warn('could not read synchronous_standby_names from the primary', cause)
  }
}
