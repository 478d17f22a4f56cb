import { describeError } from '../../../core/support/describe-error.ts'
import type { FailureKind } from '../../sql/admin/connection-problem.ts'

const INVALID_PASSWORD = '28P01'
const INVALID_AUTHORIZATION = '28000'
const UNKNOWN_DATABASE = '3D000'

/** Also matches PgBouncer, which reports login failures as protocol violations, and `pg`'s own error for a missing password. */
const CREDENTIALS = /authentication failed|no such user|client password must be/i
const DATABASE = /no such database|permission denied for database/i
/** PgBouncer's errors while it cannot reach its server. `query_wait_timeout` is absent, because a full pool causes it too. */
const BEHIND_POOLER = /server login has been failing|pgbouncer cannot connect to server|server down|server conn crashed/i

/** Classifies the error of a failed login or query. */
export function failureKindOf(error: unknown): FailureKind {
  const { code, severity } = error as { readonly code?: unknown; readonly severity?: unknown }
  const message = describeError(error)

  if (code === INVALID_AUTHORIZATION && message.includes('pg_hba.conf')) return 'client-host'
  if (code === INVALID_PASSWORD || code === INVALID_AUTHORIZATION || CREDENTIALS.test(message)) return 'credentials'
  if (code === UNKNOWN_DATABASE || DATABASE.test(message)) return 'database'
  if (BEHIND_POOLER.test(message)) return 'behind-pooler'
  // Only errors from a server have a severity.
  return severity === undefined ? 'unreachable' : 'server-error'
}
