/** The finding for a server that `tidemark status` cannot log in to. Each engine classifies its driver's errors. */
import type { Problem } from './admin.ts'

/**
 * - `credentials`: the password is wrong or missing, or the user does not exist.
 * - `client-host`: the server does not accept this user from this machine.
 * - `database`: the database does not exist, or the user has no access to it.
 * - `server-error`: the server returned any other error.
 * - `behind-pooler`: a pooler responded, but it has no connection to its server.
 * - `unreachable`: no database server responded.
 */
export type FailureKind = 'credentials' | 'client-host' | 'database' | 'server-error' | 'behind-pooler' | 'unreachable'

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
  'behind-pooler': 'is unreachable behind its pooler',
  unreachable: 'is unreachable',
}

const GENERAL_ADVICE = {
  'server-error': "look for the cause in the server's log, and in its pooler's if it has one",
  'behind-pooler': "check that the server is running, and look for the cause in the pooler's log",
  unreachable: 'check the host and port in the URL, that the server is running, and that no firewall blocks it',
}

export function connectionProblem({ kind, message }: ConnectionFailure, loginAdvice: LoginAdvice): Problem {
  return {
    severity: 'warning',
    found: `${SUMMARIES[kind]}: ${message}`,
    why:
      // Only a refused login shows that the URL is at fault. Other errors can come from a pooler whose server is down.
      kind in loginAdvice
        ? 'the server is reachable, but Tidemark cannot use it with this URL'
        : 'Tidemark cannot use this server',
    advice: { ...GENERAL_ADVICE, ...loginAdvice }[kind],
  }
}
