/** The queries for a server that refuses those of `internal-queries.ts`. `identifier.ts` says how such a server is used. */

import { searchPath } from '../statement/index.ts'
import type { IdentifiedServer, InternalQueries, InternalQuery, RunQuery } from './internal-queries.ts'
import { OWN_TYPES } from './own-types.ts'
import { VIEW } from './settings/connection-view.ts'

/** Stands for the id of the system, which the server may refuse, too. No server has this id. */
export const SYSTEM = '0'

/** A primary counts as writing timeline 1. Without positions, no timelines are ever compared. */
const WHERE = `pg_catalog.pg_is_in_recovery() AS recovering, NULL AS received, NULL AS applied,
       CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN '1' END AS timeline, pg_catalog.pg_backend_pid() AS pid,
       pg_catalog.concat_ws('/', '${SYSTEM}', extract(epoch FROM pg_catalog.pg_postmaster_start_time())) AS incarnation`

const internalQuery = (text: string): InternalQuery => ({ text, types: OWN_TYPES })
const position = internalQuery(`SELECT ${WHERE}`)

const INTERNAL_QUERIES: InternalQueries = {
  check: internalQuery(`SELECT ${WHERE}, '${SYSTEM}' AS system, pg_catalog.current_setting('server_version_num')::int AS version,
       '0' AS segment_size, '0' AS block_size, true AS may_see,
       ${searchPath("pg_catalog.current_setting('search_path')")} AS search_path, ${VIEW}`),
  position,
  poll: position,
  capture: position,
  latest: position,
  whichServer: position,
  record: internalQuery('SELECT NULL AS timeline'),
}

export const PLAIN_CHECK = INTERNAL_QUERIES.check

/** As `identifyServer`, without any query for a position. `refusal`: the server's reason for refusing those. */
export async function identifyPlainly(
  processID: number | undefined,
  query: RunQuery,
  refusal: string,
): Promise<IdentifiedServer> {
  const row = (await query(INTERNAL_QUERIES.check))!
  return {
    row: { ...row, refusal },
    internalQueries: INTERNAL_QUERIES,
    isPooled: processID !== undefined && processID !== row.pid,
  }
}
