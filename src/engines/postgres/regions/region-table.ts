/**
 * The table `tidemark_regions`. In its rows, the regions tell each other their positions: see
 * `modes/regions/region-rows.ts`.
 */
import { arrivedOf, type RegionRows } from '../../../modes/regions/region-rows.ts'
import { formatLsn, parseLsn } from '../server/wal/lsn.ts'
import type { PostgresSessionImpl } from '../session.ts'
import { monitorFirst } from '../tables/monitor-first.ts'
import type { PrimaryQuery } from '../tables/postgres-token-store.ts'

/** Creates the table and its publication. To be run on the primary of every region, before the regions subscribe. */
export const CREATE_REGION_TABLE = `CREATE TABLE tidemark_regions (lineage text, position pg_lsn, PRIMARY KEY (lineage, position));
CREATE PUBLICATION tidemark_regions FOR TABLE tidemark_regions WITH (publish = 'insert');`

/** The position of the first row of each history. */
const FIRST = '0/0'

const BEGIN = `INSERT INTO tidemark_regions VALUES ($1, '${FIRST}') ON CONFLICT DO NOTHING`

/**
 * Writes a row with the present position of this region, unless there is a row with position $2 or a later one.
 * Returns the position of the last row.
 *
 * - $1: the history. $2: the position that the last row must reach. $3: the timeline of that history.
 * - The server reads the position before it commits the new row. So everything that the position includes was
 *   committed before the row.
 * - After a failover the server writes another history, and no row can help. Then the statement writes none, and
 *   returns $2.
 */
const MARK = `WITH last AS (SELECT max(position) AS position FROM tidemark_regions WHERE lineage = $1),
  added AS (
    INSERT INTO tidemark_regions SELECT $1, pg_current_wal_insert_lsn() FROM last
    WHERE position < $2::pg_lsn AND left(pg_walfile_name(pg_current_wal_insert_lsn()), 8) = $3
    RETURNING position)
SELECT coalesce((SELECT position FROM added), (SELECT greatest(position, $2::pg_lsn) FROM last))::text AS position`

/**
 * Removes rows that a later row of the same history replaces. Each region does so in its own table, since the removal
 * does not travel to the other regions.
 */
const TIDY = `DELETE FROM tidemark_regions old WHERE position > '${FIRST}'
  AND EXISTS (SELECT FROM tidemark_regions later WHERE later.lineage = old.lineage AND later.position > old.position)`
const TIDY_AFTER = 100
/** The time limit for reading the table. Another program may hold a lock on it. */
const ANSWER_MS = 5_000

/**
 * Reads the last position that has arrived from each history. Leaves out a history whose first row is missing:
 * `modes/regions/region-rows.ts` says why.
 */
const ARRIVED = `SELECT lineage, max(position)::text AS position FROM tidemark_regions GROUP BY lineage HAVING min(position) = '${FIRST}'`

/**
 * Returns the functions that read and write the table `tidemark_regions`. `onPrimary` runs a statement on the primary.
 * `openSession` opens a session without a user.
 */
export function regionTable(onPrimary: PrimaryQuery, openSession: () => PostgresSessionImpl): RegionRows {
  const query = monitorFirst(onPrimary, { name: 'tidemark_regions', advice: 'Grant it SELECT, INSERT and DELETE on that table' })
  let marks = 0
  return {
    async begin(timeline) {
      await query(BEGIN, [timeline])
    },
    async mark(timeline, offset) {
      const timelineId = Math.floor(Number(timeline.slice(timeline.lastIndexOf('/') + 1)))
      const { rows } = await query(MARK, [timeline, formatLsn(offset), timelineId.toString(16).toUpperCase().padStart(8, '0')])
      if (++marks % TIDY_AFTER === 0) await query(TIDY, [])
      const position = rows[0]?.position
      return position == null ? undefined : parseLsn(String(position))
    },
    async arrived() {
      const session = openSession()
      // The primary tells an uncertain session where it is, after the read. So that position includes what was read.
      session.causal.doubt()
      const { rows } = await session.query<{ lineage: string; position: string }>(ARRIVED, [], {
        on: 'primary',
        signal: AbortSignal.timeout(ANSWER_MS),
      })
      const logs = rows.map(({ lineage, position }) => ({ lineage, offset: parseLsn(position) }))
      return arrivedOf(logs, session.history)
    },
  }
}
