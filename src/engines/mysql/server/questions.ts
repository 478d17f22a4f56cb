/**
 * Tidemark's questions to MySQL and MariaDB. None needs a right, except where a comment says so.
 *
 * One text serves both: only MySQL 8 and later read a comment that begins with `!80000`, and only MariaDB one with `M!`.
 */

export type Row = Readonly<Record<string, string | null | undefined>>

/** Runs a statement on one connection, and resolves to its rows. */
export type Ask = (sql: string) => Promise<readonly Row[]>

/** `UUID_SHORT()` holds the time of the server's start. So it tells two lives of a server apart. 16 million calls look like a restart. */
const LIFE = "CONCAT_WS('/', @@global.server_id, @@hostname, @@port, UUID_SHORT() >> 24) AS life"

/**
 * A transaction becomes visible a moment before its GTID moves from `gtid_owned` to `gtid_executed`. So `owned` comes
 * first: then the two together hold every transaction that an earlier read has shown.
 */
const GTIDS = `@@read_only AS read_only, @@log_bin AS log_bin, @@innodb_read_only AS shares_storage
  /*!80000 , @@server_uuid AS own, @@gtid_mode AS mode, @@global.gtid_owned AS owned, @@global.gtid_executed AS executed */
  /*M! , CONCAT(@@global.gtid_domain_id, '-', @@global.server_id) AS own, @@log_slave_updates AS relays,
    @@gtid_slave_pos AS replicated, @@gtid_binlog_state AS logged */`

/** What a reset of the connection does not restore. */
const ACCOUNT = "HEX(CONCAT_WS('/', DATABASE(), CURRENT_USER() /*!80000 , CURRENT_ROLE() */ /*M! , CURRENT_ROLE() */))"

const CONNECTION = `DATABASE() AS db, ${ACCOUNT} AS account, @@autocommit AS autocommit, @@version AS version,
  @@character_set_client AS charset, @@collation_connection AS collation, @@sql_mode AS sql_mode,
  @@time_zone AS time_zone, @@init_connect AS init_connect`

/** `LIMIT` overrides an application's `sql_select_limit`. */
export const POSITION = `SELECT ${LIFE}, ${GTIDS} LIMIT 1`
export const LOCATE = `SELECT ${GTIDS} LIMIT 1`
export const CHECK = `SELECT ${LIFE}, ${CONNECTION}, ${GTIDS} LIMIT 1`

/** For a server that speaks MySQL's protocol and refuses the questions above. */
export const PLAIN_CHECK = 'SELECT DATABASE() AS db, @@version AS version, @@read_only AS read_only LIMIT 1'

/** The variables of Group Replication exist only with its plugin, so a SELECT would fail. */
export const GROUP = `SHOW GLOBAL VARIABLES WHERE Variable_name IN
  ('group_replication_group_name', 'group_replication_gtid_assignment_block_size', 'wsrep_on')`

/** Needs REPLICATION CLIENT, on MariaDB REPLICA MONITOR. */
export const REPLICA_STATUS = 'SHOW REPLICA STATUS'
export const MARIADB_FOLLOWS = "SHOW GLOBAL STATUS LIKE 'Slaves_running'"

/** The rows of `SHOW VARIABLES` or `SHOW STATUS`, by name. */
export function variablesIn(rows: readonly Row[]): Row {
  return Object.fromEntries(rows.map(row => [row.Variable_name, row.Value]))
}

export const isOn = (value: string | null | undefined): boolean => value != null && value !== '0' && value !== 'OFF'
export const isMariadb = ({ version, replicated }: Row): boolean => replicated !== undefined || /mariadb/i.test(version ?? '')

/** A read that waits this long for a replica's applier moves on to another server. In seconds, the least that MySQL takes. */
const REPLICA_LOCK_WAIT = 1

/** Makes the server refuse writes on this connection, whatever the user's rights. */
export const READ_ONLY = 'SET SESSION TRANSACTION READ ONLY'

/**
 * Sets up a connection whose check has given `row`. On a primary, each answer then carries its GTID. On a replica the
 * connection is read-only. The statement fails if the connection has another database, user or role by now.
 */
export function setUp(row: Row, onReplica: boolean): string {
  const mariadb = isMariadb(row)
  const tracked = `IF(@@session_track_system_variables = '*' OR FIND_IN_SET('last_gtid', @@session_track_system_variables),
    @@session_track_system_variables, CONCAT_WS(',', NULLIF(@@session_track_system_variables, ''), 'last_gtid'))`
  const ofPrimary = mariadb ? `session_track_system_variables = ${tracked}` : 'session_track_gtids = OWN_GTID'
  const ofReplica = `${/^(10|11\.0)\./.test(row.version!) && mariadb ? 'tx' : 'transaction'}_read_only = ON, lock_wait_timeout = ${REPLICA_LOCK_WAIT}`
  const unchanged = `IF(${ACCOUNT} = '${row.account}', 'ON', 'another account')`
  return `SET SESSION ${onReplica ? ofReplica : ofPrimary}, session_track_state_change = ${unchanged}`
}

/**
 * Restores after a reset what the login had set. The server does not run its `init_connect` again, forgets the mode that
 * the driver has asked for, and on MySQL also the character set.
 */
export function restore({ init_connect, charset, collation, sql_mode, time_zone }: Row): string[] {
  const settings = (init_connect ?? '').split(';').filter(statement => /^\s*SET\s/i.test(statement))
  return [...settings, `SET NAMES ${charset} COLLATE ${collation}, sql_mode = '${sql_mode}', time_zone = '${time_zone}'`]
}

/** The views, and the tables with triggers. Their code may leave state that the text of a statement does not show. */
export const NAMES_WITH_CODE = `SELECT LOWER(table_name) AS name FROM information_schema.VIEWS
    WHERE table_schema NOT IN ('sys', 'mysql', 'information_schema')
  UNION SELECT LOWER(event_object_table) FROM information_schema.TRIGGERS WHERE trigger_schema <> 'sys' LIMIT 1000000`

/** Whether the user sees the triggers of all tables that he may change. MySQL shows them only with the right TRIGGER. */
export function seesTriggers(grants: readonly Row[]): boolean {
  const lines = grants.map(row => /^GRANT (.*?) ON (\S+)/.exec(Object.values(row)[0] ?? '') ?? [])
  const has = (rights = '') => /\b(ALL PRIVILEGES|TRIGGER)\b/.test(rights)
  if (lines.some(([, rights, on]) => on === '*.*' && has(rights))) return true
  return lines.every(([, rights = '']) => has(rights) || !/\b(INSERT|UPDATE|DELETE)\b/.test(rights))
}
