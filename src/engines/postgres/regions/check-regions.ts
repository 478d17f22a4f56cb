/** Checks at the start of a process whether the regions can tell each other their positions. */

import { ConfigurationError } from '../../../core/support/errors.ts'
import type { Database } from '../../../database/database.ts'
import type { PostgresNodeSpec } from '../config.ts'
import type { Lease } from '../connections/application/lease.ts'
import type { PostgresNode } from '../connections/postgres-node.ts'
import { CREATE_REGION_TABLE } from './region-table.ts'
import { lacksPositions, NEEDS_RULE, SUBSCRIPTIONS, type Subscription, WITHOUT_RULE, type WithoutRule } from './subscriptions.ts'

const CHECK_TIMEOUT_MS = 5_000

const RIGHTS = `
SELECT quote_ident(current_user) AS "user", has_table_privilege(t.oid, 'SELECT') AS "mayRead",
  has_table_privilege(t.oid, 'INSERT') AND has_table_privilege(t.oid, 'DELETE') AS "mayWrite"
FROM (SELECT to_regclass('tidemark_regions')::oid AS oid) t`

interface Rights {
  readonly user: string
  /** Whether the user may read the table `tidemark_regions`. `null`: there is no such table. */
  readonly mayRead: boolean | null
  readonly mayWrite: boolean | null
}

/**
 * Checks the rights on the table `tidemark_regions`, and the subscriptions to other regions. Throws
 * `ConfigurationError` if the table cannot be read. Logs a warning for every other problem, since the application can
 * work all the same.
 *
 * `regions`: their number. Asks on a connection of its own. The statements of the application wait until the check is over.
 */
export async function checkRegions(database: Database<Lease, PostgresNodeSpec, PostgresNode>, regions: number): Promise<void> {
  const { cluster, nodes } = database
  const primary = nodes.find(({ node }) => node === cluster.primary)
  const query = async <R extends object>(sql: string): Promise<R[]> =>
    (await primary?.queries.query<R>(sql, CHECK_TIMEOUT_MS).catch(() => undefined)) ?? []
  const [rights] = await query<Rights>(RIGHTS)
  if (rights === undefined) return

  const grant = `GRANT SELECT, INSERT, DELETE ON tidemark_regions TO ${rights.user};`
  if (!rights.mayRead) {
    throw new ConfigurationError(
      `the table tidemark_regions is missing, or the database user lacks permission to read it. Run this on the primary of every region, and have the other regions subscribe to the publication:\n${CREATE_REGION_TABLE}\n${grant}`,
    )
  }

  if (!rights.mayWrite) {
    database.warn(
      `the database user lacks permission to write to tidemark_regions, so users who write here have to wait in other regions. On the primary of every region, run: ${grant}`,
    )
  }

  for (const { name } of (await query<Subscription>(SUBSCRIPTIONS)).filter(lacksPositions)) {
    database.warn(
      `the subscription ${name} replicates rows from another region, but not the table tidemark_regions, so reads may miss writes from that region. One subscription must replicate both: see docs/advanced/regions.md`,
    )
  }

  const [unruled] = regions >= NEEDS_RULE ? await query<WithoutRule>(WITHOUT_RULE) : []
  if (unruled?.tables) {
    database.warn(
      `no rule decides which version of a row wins in ${unruled.tables}. With three regions, an older version can arrive last and replace the newer one, without any error. If users edit these rows, see docs/advanced/regions.md`,
    )
  }
}
