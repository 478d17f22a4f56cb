/**
 * Recognizes a pgpool-II that balances reads. It sends position queries to the primary, so it passes for one, but it sends the
 * application's reads to standbys at any lag.
 *
 * The obvious tests fail. pgpool's own commands put an error into the log of every ordinary server. A trial read proves
 * nothing, because pgpool picks each connection's server at random.
 *
 * Before pgpool balances a statement, however, it looks up unfamiliar table names in `pg_class`, within the client's own
 * transaction. That leaves a lock which the next statement can see, whereas PostgreSQL's internal lookups release theirs.
 * pgpool's own commands are sent only after that sign.
 */
import { randomBytes } from 'node:crypto'
import type pg from 'pg'
import { queryAfterParse } from '../../driver/query-after-parse.js'
import { lastRows } from './kept-plan.js'

/** For the log and for `tidemark status`. */
export const BALANCING_PGPOOL = Object.freeze({
  found: 'is a pgpool-II that balances reads',
  why: 'reads that need the primary can reach a standby, so users miss their own writes',
  advice: "give Tidemark the servers' own addresses, or set load_balance_mode = off",
})

const MAY_SEE_LOCKS = `SELECT 1 WHERE pg_catalog.has_table_privilege('pg_catalog.pg_locks', 'SELECT')
  AND pg_catalog.has_function_privilege('pg_catalog.pg_lock_status()', 'EXECUTE')`

const LOOKUP_LOCK = `SELECT 1 FROM pg_catalog.pg_locks WHERE pid OPERATOR(pg_catalog.=) pg_catalog.pg_backend_pid()
  AND relation OPERATOR(pg_catalog.=) 'pg_catalog.pg_class'::pg_catalog.regclass`

/**
 * The name is new each time, because pgpool caches its lookups. The system catalog keeps the statement on the primary. It
 * is only parsed and has no constant, so `pg_stat_statements` gets no entry for it.
 */
function unfamiliarStatement(): string {
  const name = `tidemark_${randomBytes(8).toString('hex')}`
  return `WITH ${name} AS (SELECT) SELECT FROM ${name}, pg_catalog.pg_am`
}

/** The client must be outside of a transaction. Rejects with the driver's error. */
export async function isBalancingPgpool(client: pg.ClientBase): Promise<boolean> {
  if ((await lastRows(client, MAY_SEE_LOCKS)).length === 0) return false
  if ((await queryAfterParse(client, unfamiliarStatement(), LOOKUP_LOCK)).length === 0) return false

  const [setting] = await lastRows<{ load_balance_mode: string }>(client, 'PGPOOL SHOW load_balance_mode')
  const servers = await lastRows<{ role: string; lb_weight: string }>(client, 'SHOW pool_nodes')
  return setting?.load_balance_mode === 'on' && servers.some(({ role, lb_weight }) => role === 'standby' && Number(lb_weight) > 0)
}
