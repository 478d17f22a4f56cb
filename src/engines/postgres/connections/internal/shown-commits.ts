/**
 * Asks a standby which commits it shows that one of the primary's snapshots does not. `core/latest/held-commits.ts` says why.
 *
 * A standby's own snapshot does not list its running transactions. So the query takes each transaction that had not ended in the
 * primary's snapshot, and looks up whether it has committed here. None at or above the standby's `xmax` has. This needs no privileges.
 */
import type { LatestAnswer, ShownCommits } from '../../../../core/engine/engine.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { observationOf, type PositionRow } from '../../server/position-query.ts'
import type { OwnLease } from '../application/lease.ts'
import { runInternalQuery } from './latest-query.ts'

interface ShownRow extends PositionRow {
  /** Transaction IDs, with commas between them. */
  readonly committed: string
}

/** `$1`: the primary's running transactions. `$2`: its `xmax`. */
const shownQuery = (latest: string) => `SELECT latest.*, pg_catalog.array_to_string(ARRAY(
    SELECT id FROM (SELECT pg_catalog.unnest($1::pg_catalog.int8[])
                    UNION ALL SELECT pg_catalog.generate_series($2::pg_catalog.int8, own.next)) unfinished (id)
    WHERE CASE WHEN id OPERATOR(pg_catalog.<) own.next
               THEN pg_catalog.pg_xact_status(id::pg_catalog.text::pg_catalog.xid8) OPERATOR(pg_catalog.=) 'committed' END), ',') AS committed
  FROM (${latest} OFFSET 0) latest, LATERAL (SELECT pg_catalog.split_part(latest.snapshot, ':', 2)::pg_catalog.int8) own (next)`

export async function queryShownCommits(lease: OwnLease, since: LatestAnswer, clock: Clock): Promise<ShownCommits> {
  const { xmax, running } = parseSnapshot(since.ended!)
  const text = shownQuery(lease.internalQueries.latest.text)

  const sentAt = clock.now()
  const [row] = await runInternalQuery<ShownRow>(lease, 'tidemark_shown', text, [`{${running}}`, xmax])
  const committed = row!.committed === '' ? [] : row!.committed.split(',')

  return {
    seen: observationOf(row!, lease.identity, sentAt, clock.now()),
    areIn: answer => answer.seen.incarnation === since.seen.incarnation && haveEnded(committed, answer.ended!),
  }
}

function haveEnded(ids: readonly string[], snapshot: string): boolean {
  if (ids.length === 0) return true

  const { xmax, running } = parseSnapshot(snapshot)
  const unfinished = new Set(running.split(','))
  return ids.every(id => BigInt(id) < BigInt(xmax) && !unfinished.has(id))
}

/** The text of a `pg_snapshot` is `xmin:xmax:running`. */
function parseSnapshot(text: string): { readonly xmax: string; readonly running: string } {
  const [, xmax = '', running = ''] = text.split(':')
  return { xmax, running }
}
