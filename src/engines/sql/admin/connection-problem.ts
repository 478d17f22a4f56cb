/** The finding for a server that `tidemark status` cannot log in to. Each engine classifies its driver's errors. */
import type { Problem } from './admin.js'

/**
 * - `credentials`: the password is wrong or missing, or the user does not exist.
 * - `client-host`: the server does not accept this user from this machine.
 * - `database`: the database does not exist, or the user has no access to it.
 * - `server-error`: the server returned any other error.
 * - `unreachable`: no database server responded.
 */
export type FailureKind = 'credentials' | 'client-host' | 'database' | 'server-error' | 'unreachable'

export interface ConnectionFailure {
  readonly kind: FailureKind
  /** The driver's message. */
  readonly message: string
}

/** The fixes that differ between engines. */
export type LoginAdvice = Readonly<Record<'credentials' | 'client-host' | 'database', string>>

const SUMMARIES: Readonly<Record<FailureKind, string>> = {
  credentials: 'rejected the user name or password',
  'client-host': 'does not accept this user from this machine',
  database: 'cannot open the database',
  'server-error': 'returned an error',
  unreachable: 'is unreachable',
}

const GENERAL_ADVICE = {
  'server-error': "look for the cause in the server's log",
  unreachable: 'check the host and port in the URL, that the server is running, and that no firewall blocks it',
}

export function connectionProblem({ kind, message }: ConnectionFailure, loginAdvice: LoginAdvice): Problem {
  return {
    severity: 'warning',
    found: `${SUMMARIES[kind]}: ${message}`,
    why:
      kind === 'unreachable'
        ? 'Tidemark cannot use this server'
        : 'the server is reachable, but Tidemark cannot use it with this URL',
    advice: { ...GENERAL_ADVICE, ...loginAdvice }[kind],
  }
}
