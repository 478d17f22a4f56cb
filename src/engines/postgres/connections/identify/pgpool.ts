/**
 * Recognizes a pgpool-II that balances reads. It sends position queries to the primary, so it passes for one, but it sends the
 * application's reads to standbys at any lag.
 *
 * The obvious tests fail. pgpool's own commands put an error into the log of every ordinary server. A trial read proves
 * nothing, because pgpool picks each connection's server at random.
 *
 * Before pgpool balances a statement, however, it looks up unfamiliar table names in `pg_class`, within the client's own
 * transaction. That leaves a lock which the next statement can see, whereas PostgreSQL's internal lookups release theirs.
 * With `relcache_query_target = load_balance_node`, the lookup goes to the server that has run the last balanced read. If that
 * is a standby, the read itself shows it. pgpool's own commands are sent only after one of these two signs.
 */
import { randomBytes } from 'node:crypto'
import type pg from 'pg'
import { queryAfterParse } from '../../driver/query-after-parse.ts'
import { lastRows } from './kept-plan.ts'

/** For the log and for `tidemark status`. */
export const BALANCING_PGPOOL = Object.freeze({
  found: 'is a pgpool-II that balances reads',
  why: 'reads that need the primary can reach a standby, so users miss their own writes',
  advice: "give Tidemark the servers' own addresses, or set load_balance_mode = off",
})

const MAY_SEE_LOCKS = `SELECT 1 WHERE pg_catalog.has_table_privilege('pg_catalog.pg_locks', 'SELECT')
  AND pg_catalog.has_function_privilege('pg_catalog.pg_lock_status()', 'EXECUTE')`

/** pgpool may be set to keep all function calls on the primary. It does not recognize one that is written as a field. */
const IS_ON_STANDBY = `SELECT 1 WHERE ('transaction_read_only'::pg_catalog.text).current_setting
  OPERATOR(pg_catalog.<>) ('default_transaction_read_only'::pg_catalog.text).current_setting`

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

async function showsSignOfPgpool(client: pg.ClientBase): Promise<boolean> {
  const maySeeLocks = (await lastRows(client, MAY_SEE_LOCKS)).length > 0
  // With `statement_level_load_balance`, each balanced read chooses a server anew, so none may come between the two signs.
  if ((await lastRows(client, IS_ON_STANDBY)).length > 0) return true
  return maySeeLocks && (await queryAfterParse(client, unfamiliarStatement(), LOOKUP_LOCK)).length > 0
}

/** The client must be outside of a transaction. Rejects with the driver's error. */
export async function isBalancingPgpool(client: pg.ClientBase): Promise<boolean> {
  if (!(await showsSignOfPgpool(client))) return false

  const [setting] = await lastRows<{ load_balance_mode: string }>(client, 'PGPOOL SHOW load_balance_mode')
  const servers = await lastRows<{ role: string; lb_weight: string }>(client, 'SHOW pool_nodes')
  return setting?.load_balance_mode === 'on' && servers.some(({ role, lb_weight }) => role === 'standby' && Number(lb_weight) > 0)
}
