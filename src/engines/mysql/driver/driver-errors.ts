/** Reads the errors of mysql2 and of the servers. */
import type { RerouteReason } from '../../../core/events/events.ts'

interface DriverError {
  readonly errno?: number
  readonly code?: string
  readonly sqlState?: string
  readonly fatal?: boolean
}

/** Too many connections: of the server, or of this user. */
const FULL = new Set([1040, 1203, 1226])
/** Access is denied, or the database is unknown. */
const LOGIN_REFUSED = new Set([1044, 1045, 1049, 1698])
/** The server shuts down, or ends the connection. */
const ENDING = new Set([1053, 1152, 1184, 1927, 4031])
/** A pooler has no connection to its server. It passes on the error of its client library, or sends ProxySQL's own. */
const NO_SERVER = new Set([2002, 2003, 2006, 2013, 9001])
/** The statement, or its sort, was interrupted: by KILL QUERY, or because the server shuts down. */
const INTERRUPTED = new Set([1028, 1317])
/** The statement has exceeded `max_execution_time`, or MariaDB's `max_statement_time`. */
const TIMED_OUT = new Set([3024, 1969])
/** The server, or this connection, takes no writes. */
const READ_ONLY = new Set([1290, 1792, 1836])
/** A lock was not free in time. On a replica, the applier holds it. */
const BLOCKED = new Set([1205, 1213])
/** A database, table, column, index, function, partition or right is missing, or a definition has just changed. */
const CATALOG = new Set([1044, 1049, 1054, 1142, 1143, 1146, 1176, 1191, 1305, 1356, 1370, 1412, 1615, 1630, 1735])

/** No connection was free in time. The codes are those of mysql2's pool. */
export class PoolError extends Error {
  readonly code: 'POOL_CONNLIMIT' | 'POOL_ENQUEUELIMIT' | 'POOL_TIMEOUT'
  constructor(code: PoolError['code'], message: string) {
    super(message)
    this.code = code
  }
}

/** The number of an error that the server has sent. 0 for any other error. */
export function errnoOf(error: unknown): number {
  const { errno = 0, sqlState } = (error ?? {}) as DriverError
  return sqlState === undefined ? 0 : errno
}

export const isServerError = (error: unknown): boolean => errnoOf(error) > 0
export const isMissingTable = (error: unknown): boolean => errnoOf(error) === 1146
export const isInterrupted = (error: unknown): boolean => INTERRUPTED.has(errnoOf(error))
export const isLoginRefused = (error: unknown): boolean => LOGIN_REFUSED.has(errnoOf(error))
export const isFull = (error: unknown): boolean => FULL.has(errnoOf(error))
export const isReadOnlyError = (error: unknown): boolean => READ_ONLY.has(errnoOf(error))
export const isReadOnlyServer = (error: unknown): boolean => isReadOnlyError(error) && errnoOf(error) !== 1792
/** Just after a migration a replica refuses such a statement, and the primary may accept it. */
export const isCatalogError = (error: unknown): boolean => CATALOG.has(errnoOf(error))
/** mysql2's option `timeout` has ended the wait. The statement still runs on the server. */
export const isDriverTimeout = (error: unknown): boolean => (error as DriverError)?.code === 'PROTOCOL_SEQUENCE_TIMEOUT'

/** Whether the connection cannot be used after this error. The statement may have run, or may still run. */
export function breaksConnection(error: unknown): boolean {
  return (error as DriverError)?.fatal === true || ENDING.has(errnoOf(error)) || isDriverTimeout(error)
}

/** Whether the server has failed a statement, other than by a timeout or a cancel. See `core/execution/replica-errors.ts`. */
export function isRetryable(error: unknown): boolean {
  return isServerError(error) && !isInterrupted(error) && !TIMED_OUT.has(errnoOf(error))
}

/** The known cause of a failed *read*, for which another node may serve it. `undefined`: see {@link isRetryable}. */
export function rerouteReasonOf(error: unknown, onReplica: boolean): RerouteReason | undefined {
  if (error instanceof PoolError || isFull(error)) return 'busy'
  if (ENDING.has(errnoOf(error))) return 'unreachable'
  if (!isServerError(error)) return (error as DriverError)?.fatal === true ? 'unreachable' : undefined
  if (!onReplica) return undefined
  if (NO_SERVER.has(errnoOf(error))) return 'unreachable'
  if (isReadOnlyError(error)) return 'needs-primary'
  return BLOCKED.has(errnoOf(error)) ? 'recovery-conflict' : undefined
}
