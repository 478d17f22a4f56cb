import type { FailureKind } from '../../sql/admin/connection-problem.ts'

const KINDS = new Map<number, FailureKind>([
  [1044, 'database'], // ER_DBACCESS_DENIED_ERROR, also for a missing database that the user has no privileges on
  [1045, 'credentials'], // ER_ACCESS_DENIED_ERROR
  [1049, 'database'], // ER_BAD_DB_ERROR
  [1130, 'client-host'], // ER_HOST_NOT_PRIVILEGED
  [1698, 'credentials'], // ER_ACCESS_DENIED_NO_PASSWORD_ERROR
])

/** Classifies the error of a failed login or query. */
export function failureKindOf(error: unknown): FailureKind {
  // Node's socket errors have a negative number.
  const { errno = 0 } = error as { readonly errno?: number }
  return KINDS.get(errno) ?? (errno > 0 ? 'server-error' : 'unreachable')
}
