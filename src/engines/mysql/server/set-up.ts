/** Tidemark's part of the set-up of an application's connection. `server`: the connection's answer to `CHECK`. */
import { isMariadb, isOn, type Row, transactionVariable } from './internal-queries.ts'
import { assignmentsOf, defaultColumns, defaultsOn } from './session-settings.ts'

/** A read that waits this long for a replica's applier moves on to another server. In seconds, the least that MySQL takes. */
const REPLICA_LOCK_WAIT = 1

/** What a reset keeps, and a new login might get otherwise: the database, the user, the role and the server's defaults. */
const loginOn = (server: Row) => `HEX(CONCAT_WS('/', DATABASE(), CURRENT_USER(), CURRENT_ROLE(), ${defaultsOn(server)}))`

/** `reader`: one of the read pool's connections to the primary. It is read-only, but has no other server to move on to. */
export type ConnectionUse = 'primary' | 'replica' | 'reader'

/** Asked after the application has set the connection up. */
export function sessionQuery(server: Row): string {
  return `SELECT COALESCE(DATABASE(), '') AS db, ${loginOn(server)} AS login, CURRENT_USER() AS account,
    CURRENT_ROLE() AS role, @@autocommit AS autocommit, @@sql_log_bin AS \`logs\`,
    @@${transactionVariable(server, 'read_only')} AS read_only, LENGTH(@@init_connect) AS has_init_connect,
    @@global.session_track_system_variables AS tracked_by_default, ${defaultColumns(server)} LIMIT 1`
}

/**
 * Sets up a connection that has answered {@link sessionQuery} with `session`. On a primary, each answer then carries
 * its GTID. On a replica the connection is read-only. The statement fails if a new login would differ by now.
 */
export function setUp(server: Row, session: Row, use: ConnectionUse): string {
  const tracked = `IF(@@session_track_system_variables = '*', '*', CONCAT_WS(',',
    NULLIF(@@session_track_system_variables, ''), ${namesToTrack(server).map(unlessTracked)}))`
  const own = settingsFor(use, server, tracked)
  // The driver encodes by the character set that the server last reported. The one of `init_connect` may go unreported.
  const charset = isOn(session.has_init_connect) ? ', character_set_client = @@character_set_client' : ''
  return `SET SESSION ${own}${charset}, ${loginCheck(server, session)}`
}

/**
 * Restores the `lost` settings and does the work of {@link setUp}, for a connection on which nothing has run since its reset.
 * All other settings have the server's defaults then, and the check of the login fails if one of those has changed.
 */
export function setUpAfterReset(server: Row, session: Row, use: ConnectionUse, lost: Row): string {
  const byDefault: string[] = session.tracked_by_default?.match(/[\w.*]+/g) ?? []
  const tracked = byDefault.includes('*') ? ['*'] : [...new Set([...byDefault, ...namesToTrack(server)])]
  const own = settingsFor(use, server, `'${tracked}'`)
  // The list of tracked variables comes first, so that the server reports the character set under the new list.
  return `SET SESSION ${own}, ${assignmentsOf(lost)}, ${loginCheck(server, session)}`
}

/**
 * For a connection without autocommit. If it has that from the global default, MySQL's status flags claim autocommit until the
 * value changes. The change also commits a transaction that the setup has begun, whose snapshot the next user would read.
 */
export const CONFIRM_NO_AUTOCOMMIT = 'SET SESSION autocommit = 1, autocommit = 0'

function settingsFor(use: ConnectionUse, server: Row, tracked: string): string {
  if (use === 'primary') return ofPrimary(server, tracked)

  const readOnly = `${transactionVariable(server, 'read_only')} = ON`
  return use === 'reader' ? `${ofPrimary(server, tracked)}, ${readOnly}` : `${readOnly}, lock_wait_timeout = ${REPLICA_LOCK_WAIT}`
}

function ofPrimary(server: Row, tracked: string): string {
  return `session_track_system_variables = ${tracked}${isMariadb(server) ? '' : ', session_track_gtids = OWN_GTID'}`
}

function loginCheck(server: Row, session: Row): string {
  return `session_track_state_change = IF(${loginOn(server)} = '${session.login}', 'ON', 'another login')`
}

const namesToTrack = (server: Row) => (isMariadb(server) ? ['last_gtid', 'sql_log_bin'] : ['sql_log_bin'])

const unlessTracked = (name: string) => `IF(FIND_IN_SET('${name}', @@session_track_system_variables), NULL, '${name}')`
