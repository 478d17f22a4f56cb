/**
 * Tidemark's queries to MySQL and MariaDB. None needs a right, except where a comment says so.
 *
 * One text serves both: only MySQL 8 and later read a comment that begins with `!80000`, and only MariaDB one with `M!`.
 */
import { COMPARED_VARIABLES } from './compared-variables.ts'

export type Row = Readonly<Record<string, string | null | undefined>>

/** Runs a statement on one connection, and resolves to its rows. */
export type RunQuery = (sql: string) => Promise<readonly Row[]>

/** `UUID_SHORT()` holds the time of the server's start. So it tells two lives of a server apart: see `server-start.ts`. */
const INCARNATION = "CONCAT_WS('/', @@global.server_id, @@hostname, @@port, UUID_SHORT() >> 24) AS life"

/**
 * A transaction becomes visible a moment before its GTID moves from `gtid_owned` to `gtid_executed`. So `owned` comes
 * first: then the two together hold every transaction that an earlier read has shown.
 */
const GTIDS = `@@read_only AS read_only, @@log_bin AS log_bin, @@innodb_read_only AS shares_storage, @@timestamp AS clock
  /*!80000 , @@server_uuid AS own, @@gtid_mode AS mode, @@global.gtid_owned AS owned, @@global.gtid_executed AS executed */
  /*M! , CONCAT(@@global.gtid_domain_id, '-', @@global.server_id) AS own, @@log_slave_updates AS relays,
    @@gtid_slave_pos AS replicated, @@gtid_binlog_state AS logged */`

const CONNECTION =
  'DATABASE() AS db, CURRENT_USER() AS account, CURRENT_ROLE() AS role, @@autocommit AS autocommit, @@version AS version'

/** `LIMIT` overrides an application's `sql_select_limit`. */
export const POSITION = `SELECT ${INCARNATION}, ${GTIDS} LIMIT 1`
export const LOCATE = `SELECT ${GTIDS} LIMIT 1`
export const CHECK = `SELECT ${INCARNATION}, ${CONNECTION}, ${GTIDS} LIMIT 1`

const STATUS = '/*!80000 performance_schema.global_status */ /*M! information_schema.GLOBAL_STATUS */'

/** Both times are those of the statement's start, so their difference is exact. `commits` is 0 until the first one since the start. */
const START = `UNIX_TIMESTAMP() AS now, (SELECT VARIABLE_VALUE FROM ${STATUS} WHERE VARIABLE_NAME = 'Uptime') AS uptime,
  (SELECT SUM(VARIABLE_VALUE) FROM ${STATUS} WHERE VARIABLE_NAME IN ('Binlog_cache_use', 'Binlog_stmt_cache_use')) AS commits`

/** Adds the server's start to `POSITION` or `CHECK`. */
export const withStart = (sql: string): string => sql.replace('SELECT', `SELECT ${START},`)

/** For a server that speaks MySQL's protocol and refuses the queries above. */
export const PLAIN_CHECK = 'SELECT DATABASE() AS db, @@version AS version, @@read_only AS read_only LIMIT 1'

/** The variables of replication's plugins, and those that are compared. Not every server has all, so a SELECT would fail. */
export const GROUP = `SHOW GLOBAL VARIABLES WHERE Variable_name IN
  ('group_replication_group_name', 'group_replication_gtid_assignment_block_size', 'wsrep_on',
   'rpl_semi_sync_source_enabled', 'rpl_semi_sync_source_wait_point', 'rpl_semi_sync_master_enabled', 'rpl_semi_sync_master_wait_point',
   ${COMPARED_VARIABLES.map(name => `'${name}'`)})`

/** Needs REPLICATION CLIENT, on MariaDB REPLICA MONITOR. */
export const REPLICA_STATUS = 'SHOW REPLICA STATUS'
export const MARIADB_REPLICA_STATUS = 'SHOW ALL REPLICAS STATUS'
export const MARIADB_FOLLOWS = "SHOW GLOBAL STATUS LIKE 'Slaves_running'"

/** The rows of `SHOW VARIABLES` or `SHOW STATUS`, by name. */
export function variablesIn(rows: readonly Row[]): Row {
  return Object.fromEntries(rows.map(row => [row.Variable_name, row.Value]))
}

export const isOn = (value: string | null | undefined): boolean => value != null && value !== '0' && value !== 'OFF'
export const isMariadb = ({ version, replicated }: Row): boolean => replicated !== undefined || /mariadb/i.test(version ?? '')

/** The variable that MariaDB calls `tx_…` before 11.1. `server`: the answer to `CHECK`. */
export const transactionVariable = (server: Row, name: 'isolation' | 'read_only'): string =>
  `${isMariadb(server) && /^(10|11\.0)\./.test(server.version!) ? 'tx' : 'transaction'}_${name}`

/** Makes the server refuse writes on this connection, whatever the user's rights. */
export const READ_ONLY = 'SET SESSION TRANSACTION READ ONLY'
export const READ_WRITE = 'SET SESSION TRANSACTION READ WRITE'
/** The same under every `completion_type`. */
export const ROLLBACK = 'ROLLBACK AND NO CHAIN NO RELEASE'

const OF_APPLICATION = "NOT IN ('sys', 'mysql', 'information_schema', 'performance_schema')"

/** Views, tables with triggers, stored functions and sequences. Their code may leave state that a statement's text does not show. */
export const NAMES_WITH_CODE = `SELECT LOWER(table_name) AS name, table_type AS kind, table_schema AS db, table_name AS exact
    FROM information_schema.TABLES WHERE table_schema ${OF_APPLICATION} AND table_type IN ('VIEW', 'SEQUENCE')
  UNION SELECT LOWER(event_object_table), 'TRIGGER', NULL, NULL FROM information_schema.TRIGGERS WHERE trigger_schema <> 'sys'
  UNION SELECT LOWER(routine_name), 'FUNCTION', NULL, NULL FROM information_schema.ROUTINES
    WHERE routine_schema <> 'sys' AND routine_type = 'FUNCTION' LIMIT 1000000`

/** Opens a view with all that it uses, and reads no row. Each server finds its limit for lock waits in one of the comments. */
export function openViewQuery(db: string, name: string): string {
  const view = [db, name].map(part => `\`${part.replaceAll('`', '``')}\``).join('.')
  return `/*M! SET STATEMENT lock_wait_timeout = 1 FOR */ SELECT /*+ SET_VAR(lock_wait_timeout = 1) */ 1 FROM ${view} LIMIT 0`
}

/** On MariaDB, an INSERT into such a table sets `LASTVAL()`. */
export const NAMES_WITH_SEQUENCE = `SELECT LOWER(table_name) AS name FROM information_schema.COLUMNS
  WHERE table_schema ${OF_APPLICATION} AND column_default LIKE '%nextval(%' LIMIT 1000000`

/** The views, and the tables whose rows a restart erases. `all`: every table. */
export const tablesQuery = (all: boolean): string =>
  `SELECT table_schema AS db, table_name AS name, table_type = 'VIEW' AS is_view, engine = 'MEMORY' AS in_memory
    FROM information_schema.TABLES WHERE table_schema ${OF_APPLICATION}
    ${all ? '' : "AND (table_type = 'VIEW' OR engine = 'MEMORY')"} LIMIT 1000000`

/** Whether the user sees the triggers of all tables that it may change. MySQL shows them only with the right TRIGGER. */
export function seesTriggers(grants: readonly Row[]): boolean {
  const lines = grants.map(row => /^GRANT (.*?) ON (\S+)/.exec(Object.values(row)[0] ?? '') ?? [])
  const has = (rights = '') => /\b(ALL PRIVILEGES|TRIGGER)\b/.test(rights)
  if (lines.some(([, rights, on]) => on === '*.*' && has(rights))) return true
  return lines.every(([, rights = '']) => has(rights) || !/\b(INSERT|UPDATE|DELETE)\b/.test(rights))
}
