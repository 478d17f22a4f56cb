/** Decides what an error of the driver or the server means for routing. SQLSTATE codes: PostgreSQL manual, appendix A. */

import type { RerouteReason } from '../../../core/events/events.ts'
import { ServerReplacedError } from '../server/answerer.ts'
import { codeOf } from '../statement/catalog/error-code.ts'

export const UNDEFINED_TABLE = '42P01'
export const QUERY_CANCELED = '57014'
export const INSUFFICIENT_PRIVILEGE = '42501'

export { codeOf }

interface CodedError {
  readonly code?: unknown
  /** The function in the server's source that raised the error. Unlike the message, it does not depend on the language. */
  readonly routine?: unknown
  readonly severity?: unknown
}

const SYSTEM_ERRORS = new Set([
  'ECONNREFUSED',
  'ECONNRESET',
  'EPIPE',
  'ETIMEDOUT',
  'ENOTFOUND',
  'EAI_AGAIN',
  'EHOSTUNREACH',
  'ENETUNREACH',
  'ENOENT',
])

/**
 * Error codes of statements that a standby cannot run. The last two codes may also mean that a value in the statement
 * is wrong. Then every server refuses it.
 */
const NEEDS_PRIMARY = new Set([
  '25006', // read_only_sql_transaction
  '0A000', // feature_not_supported: unlogged and temporary relations during recovery
  '55000', // object_not_in_prerequisite_state: functions that need a server out of recovery
])

const RECOVERY_CONFLICT = new Set([
  '40001', // serialization_failure: "canceling statement due to conflict with recovery"
  '40P01', // deadlock_detected, with the startup process
])

/** Whether a standby has ended a statement or its connection in order to apply the primary's changes. */
export const isRecoveryConflict = (error: unknown): boolean => RECOVERY_CONFLICT.has(codeOf(error))

const UNREACHABLE = new Set([
  '57P01', // admin_shutdown
  '57P02', // crash_shutdown
  '57P03', // cannot_connect_now
  '57P05', // idle_session_timeout
  '3D000', // invalid_catalog_name
  '28000', // invalid_authorization_specification
  '28P01', // invalid_password
])

const BUSY = new Set([
  '53300', // too_many_connections
  '53400', // configuration_limit_exceeded
])

/**
 * The functions in the server's source that refuse or end a connection. They tell such an error from a statement's with
 * the same code, where the server's messages are translated, and with them the word FATAL.
 */
const ENDING = /^(Init|Process|auth_|ClientAuthentication|CheckMyDatabase|BackendInitialize|quickdie|SyncRepWaitForLSN)/

/** Whether the server has refused or ended the connection. Any other error is a statement's, whatever its code. */
function endsConnection({ severity, routine }: CodedError): boolean {
  return severity === 'FATAL' || (severity !== 'ERROR' && ENDING.test(String(routine)))
}

/** Whether a function of the application has raised the error. It would do so on every server. */
const isRaised = ({ routine }: CodedError) => routine === 'exec_stmt_raise'

/** Ends a read that waits for a lock on a replica, so that another server can serve it (`blocked-reads.ts`). */
export class BlockedReadError extends Error {
  constructor(node: string) {
    super(`the read waited for a lock on ${node}, which is behind`)
    this.name = 'BlockedReadError'
  }
}

/** Whether the server itself sent this error. Otherwise it comes from the connection or the driver. */
export function isServerError(error: unknown): boolean {
  return error instanceof Error && typeof (error as CodedError).severity === 'string'
}

/** Whether a running server has refused the user or the password (class 28), or lacks the database. */
export function isLoginRefused(error: unknown): boolean {
  return isServerError(error) && /^(28|3D)/.test(codeOf(error))
}

/** Whether the server has refused a login because of its connection limit, or that of the role or the database. */
export function isFull(error: unknown): boolean {
  return isServerError(error) && codeOf(error) === '53300'
}

/** Whether PgBouncer sent this error because it could not reach its server: class 08, "connection exception". */
function isFromPooler({ code, severity }: CodedError): boolean {
  return severity === 'FATAL' && String(code).startsWith('08')
}

const TIMEOUTS = new Set([
  QUERY_CANCELED,
  '25P03', // idle_in_transaction_session_timeout
  '25P04', // transaction_timeout
])

/**
 * PgBouncer and PgCat use one code for all their errors, so only the message shows a timeout. PgBouncer's `query_timeout`
 * and `query_wait_timeout`, with underscores, end a wait for a server connection: that statement has not run.
 */
const POOLER_TIMEOUT = /\b(query|statement|transaction) timeout\b/i

/** Whether a limit on the application's statement or transaction has ended the connection. */
function isFatalTimeout(error: Error): boolean {
  return TIMEOUTS.has(codeOf(error)) || POOLER_TIMEOUT.test(error.message)
}

/** Whether the server has failed a statement, other than by a timeout or a cancel. See `core/execution/replica-errors.ts`. */
export function isRetryable(error: unknown): boolean {
  if (!isServerError(error)) return false
  return endsConnection(error as CodedError) ? !isFatalTimeout(error as Error) : codeOf(error) !== QUERY_CANCELED
}

/** Whether the connection cannot be used any more after this error. */
export function breaksConnection(error: unknown): boolean {
  return !isServerError(error) || (error as CodedError).severity === 'FATAL' || (error as CodedError).severity === 'PANIC'
}

/** Whether the error means that standbys refuse the statement with any values: it writes, or reads an unlogged table. */
export function isRefusedByStandby(error: unknown): boolean {
  const { code, routine } = (error ?? {}) as CodedError
  return isServerError(error) && (code === '25006' || (code === '0A000' && routine === 'get_relation_info'))
}

/**
 * Whether the server refuses the statement because of its catalog: a column or a right is missing, or a column has
 * another type. Just after a migration a standby's catalog is out of date, and the primary may accept the statement.
 *
 * These are the errors of class 42, except syntax errors, and those about unknown schemas, enum values, and
 * materialized views that have not been populated.
 */
export function isCatalogError(error: unknown): boolean {
  const { code, routine } = (error ?? {}) as CodedError
  if (!isServerError(error) || isRaised(error as CodedError)) return false
  if (code === '55000') return routine === 'ExecOpenScanRelation'
  return (/^(42|3F)/.test(String(code)) && code !== '42601') || (code === '22P02' && routine === 'enum_in')
}

/**
 * Whether a migration has changed the columns of a prepared statement. This connection can never run that prepared
 * statement again.
 */
export function isOutdatedPlan(error: unknown): boolean {
  return isServerError(error) && (error as CodedError).routine === 'RevalidateCachedQuery'
}

/**
 * Whether the server has refused a prepared statement for that reason before it began. `where` is set if a statement
 * inside a function was refused: then the rest may have run.
 */
export function isRefusedPlan(error: unknown): boolean {
  return isOutdatedPlan(error) && (error as { where?: string }).where === undefined
}

/** The message of the driver's error when `query_timeout` has ended a query. */
export const DRIVER_TIMEOUT = 'Query read timeout'

/** Whether the driver's `query_timeout` has ended the query. */
export function isDriverTimeout(error: unknown): boolean {
  return error instanceof Error && !isServerError(error) && error.message === DRIVER_TIMEOUT
}

const causedByApplication = new WeakSet<Error>()

/** The driver's error for a statement that the application has aborted with `end()`. */
export function endedByApplication(): Error {
  const error = new Error('Connection terminated')
  causedByApplication.add(error)
  return error
}

/**
 * The known cause of a failed *read*, for which another node may serve it. `undefined`: see {@link isRetryable}.
 *
 * A time-out goes to the caller. The caller has set the limit and does not want to wait longer, and the next
 * node would be as slow. The same holds for a read that the application has aborted.
 */
export function rerouteReasonOf(error: unknown, onStandby: boolean): RerouteReason | undefined {
  if (error instanceof ServerReplacedError) return 'new-incarnation'
  if (error instanceof BlockedReadError) return 'recovery-conflict'
  if (!(error instanceof Error) || causedByApplication.has(error)) return undefined
  const code = String((error as CodedError).code ?? '')
  if (isServerError(error)) return reasonOfServerError(error, code, onStandby)
  if (SYSTEM_ERRORS.has(code)) return 'unreachable'
  // These errors of the driver have no code.
  if (/^Connection terminated|not queryable|^Client was closed|server closed the connection/.test(error.message))
    return 'unreachable'
  if (/^timeout exceeded when trying to connect/.test(error.message)) return 'busy'
  return undefined
}

function reasonOfServerError(error: Error & CodedError, code: string, onStandby: boolean): RerouteReason | undefined {
  const isFatal = endsConnection(error)
  if (isFatal && isFatalTimeout(error)) return undefined
  if ((isFatal && UNREACHABLE.has(code)) || isFromPooler(error)) return 'unreachable'
  if (isFatal && BUSY.has(code)) return 'busy'

  // With 25006, a function may say that it needs the primary.
  if (!onStandby || (isRaised(error) && code !== '25006')) return undefined
  if (NEEDS_PRIMARY.has(code)) return 'needs-primary'
  if (RECOVERY_CONFLICT.has(code)) return 'recovery-conflict'

  // Each pooler has its own codes for its failures: Supavisor sends XX000, and PgCat 58000.
  return isFatal ? 'unreachable' : undefined
}

/**
 * Makes the error's stack trace show the caller of the query. Without this it shows only the code that reads from the
 * socket. Must be called in the last step before the caller's `await` continues. The driver's own promises do the
 * same.
 */
export function withCallersStack(error: unknown): unknown {
  if (isServerError(error) || rerouteReasonOf(error, false) !== undefined || causedByApplication.has(error as Error))
    Error.captureStackTrace(error as Error, withCallersStack)
  return error
}

/** The error of the driver's pool for a caller who has got no connection in time. */
export function connectTimedOut(): Error {
  return new Error('timeout exceeded when trying to connect')
}

/** The error of the driver's pool after its `end()`. */
export function poolEnded(): Error {
  return new Error('Cannot use a pool after calling end on the pool')
}
