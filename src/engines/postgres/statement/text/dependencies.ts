/**
 * The one list of what PostgreSQL's built-in names depend on, besides replicated rows. A statement's text and a function's
 * source both consult it, and `verdict/reached-use.ts` passes the result on through views, functions and policies.
 */
import { APPROXIMATE, STATEFUL, words } from './builtins.ts'
import {
  ADVANCES_SEQUENCES,
  joined,
  LEAVES_ANYTHING,
  NO_USE,
  OF_TRANSACTION,
  READS_SEQUENCES,
  type SessionUse,
  showingApproximate,
  showingLocal,
  USES_CLOCK,
  USES_START_TIME,
} from './session-use.ts'

const FUNCTIONS: readonly (readonly [RegExp, SessionUse])[] = [
  [/^(now|age|transaction_timestamp|current_(date|time|timestamp)|localtime(stamp)?)$/, USES_START_TIME],
  [/^(clock_timestamp|statement_timestamp|timeofday|uuidv7|pg_sleep_until)$/, USES_CLOCK],
  [/^(txid_current|pg_current_xact_id)/, OF_TRANSACTION],
  [/^(lastval|currval)$/, READS_SEQUENCES],
  [/^(nextval|setval)$/, ADVANCES_SEQUENCES],
]

/** Functions that only read, but return a different result on each server. */
const LOCAL_FUNCTIONS: ReadonlySet<string> = new Set(
  [
    // a standby does not know which transactions are in progress, and its own have no id
    'pg_current_snapshot txid_current_snapshot pg_current_xact_id_if_assigned txid_current_if_assigned mxid_age',
    // only useful together with `pg_cancel_backend` and the like, on the same server
    'pg_backend_pid',
    // the connection's own cursors, prepared statements and channels
    'pg_cursor pg_prepared_statement pg_listening_channels',
    // the server's settings, slots, files and start time
    'pg_show_all_settings pg_get_replication_slots pg_config pg_available_extensions pg_available_extension_versions',
    'pg_extension_update_paths pg_postmaster_start_time pg_conf_load_time pg_numa_available',
  ].flatMap(words),
)

/** The prefix covers the functions behind `pg_stat_activity` and similar views. */
export const isLocalFunction = (name: string): boolean => LOCAL_FUNCTIONS.has(name) || name.startsWith('pg_stat_')

const APPROXIMATE_COLUMNS: ReadonlySet<string> = new Set(
  [
    // VACUUM overwrites these in place. It commits nothing, so no fence waits for them.
    'reltuples relpages relallvisible relallfrozen relfrozenxid relminmxid datfrozenxid datminmxid',
    // A row's locks and running transactions. The log has no command ids.
    'xmax cmin cmax',
  ].flatMap(words),
)

/** What a column of this name depends on, in whichever table. */
export const useOfColumn = (name: string): SessionUse => (APPROXIMATE_COLUMNS.has(name) ? showingApproximate(name) : NO_USE)

/** What all columns of a table depend on, as `*` returns them. */
export function useOfWholeRow(table: string): SessionUse {
  return table === 'pg_class' || table === 'pg_database' ? showingApproximate(`${table}.*`) : NO_USE
}

/** What a call of the built-in function `name` depends on and leaves behind. Key words such as `current_date` count as calls. */
export function useOfFunction(name: string): SessionUse {
  if (STATEFUL.has(name)) return LEAVES_ANYTHING
  if (APPROXIMATE.has(name)) return showingApproximate(name)
  const use = FUNCTIONS.find(([names]) => names.test(name))?.[1] ?? NO_USE
  return isLocalFunction(name) ? joined(use, showingLocal(name)) : use
}

/** As a date or a time, such a string depends on the start of the transaction. */
export const TIME_LITERAL = /^\W*(?:now|today|tomorrow|yesterday)\b/i

/** Whether a parameter's value is such a string, or a list with one. */
export function isTimeValue(value: unknown): boolean {
  return typeof value === 'string' ? TIME_LITERAL.test(value) : Array.isArray(value) && value.some(isTimeValue)
}

/** What a string constant depends on, if the server converts it to a date or a time. */
export const useOfString = (value: string): SessionUse => (TIME_LITERAL.test(value) ? USES_START_TIME : NO_USE)
