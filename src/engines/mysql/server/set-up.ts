/** Tidemark's part of the set-up of an application's connection. `server`: the connection's answer to `CHECK`. */
import { isMariadb, isOn, type Row, transactionVariable } from './internal-queries.js'
import { defaultsOn } from './session-settings.js'

/** A read that waits this long for a replica's applier moves on to another server. In seconds, the least that MySQL takes. */
const REPLICA_LOCK_WAIT = 1

/** What a reset keeps, and a new login might get otherwise: the database, the user, the role and the server's defaults. */
const loginOn = (server: Row) => `HEX(CONCAT_WS('/', DATABASE(), CURRENT_USER(), CURRENT_ROLE(), ${defaultsOn(server)}))`

/** Asked after the application has set the connection up. */
export function sessionQuery(server: Row): string {
  return `SELECT COALESCE(DATABASE(), '') AS db, ${loginOn(server)} AS login, @@autocommit AS autocommit, @@sql_log_bin AS \`logs\`,
    @@${transactionVariable(server, 'read_only')} AS read_only, LENGTH(@@init_connect) AS has_init_connect LIMIT 1`
}

/**
 * Sets up a connection that has answered {@link sessionQuery} with `session`. On a primary, each answer then carries
 * its GTID. On a replica the connection is read-only. The statement fails if a new login would differ by now.
 */
export function setUp(server: Row, session: Row, onReplica: boolean): string {
  const tracked = (
    names: string,
  ) => `session_track_system_variables = IF(@@session_track_system_variables = '*', '*', CONCAT_WS(',',
    NULLIF(@@session_track_system_variables, ''), ${names.split(' ').map(unlessTracked)}))`
  const ofPrimary = isMariadb(server)
    ? tracked('last_gtid sql_log_bin')
    : `${tracked('sql_log_bin')}, session_track_gtids = OWN_GTID`
  const ofReplica = `${transactionVariable(server, 'read_only')} = ON, lock_wait_timeout = ${REPLICA_LOCK_WAIT}`
  const unchanged = `IF(${loginOn(server)} = '${session.login}', 'ON', 'another login')`
  // The driver encodes by the character set that the server last reported. The one of `init_connect` may go unreported.
  const charset = isOn(session.has_init_connect) ? ', character_set_client = @@character_set_client' : ''
  return `SET SESSION ${onReplica ? ofReplica : ofPrimary}${charset}, session_track_state_change = ${unchanged}`
}

const unlessTracked = (name: string) => `IF(FIND_IN_SET('${name}', @@session_track_system_variables), NULL, '${name}')`
