import type { PrimaryStatements } from '../../core/events/primary-statements.ts'
import type { TokenlessGuarantee } from '../../core/position/guarantee.ts'
import type { Login } from '../login/open-server.ts'
import type { Catalogs } from './catalogs.ts'
import type { Connector, ProxyDatabase } from './connector.ts'
import type { LockWaits } from './lock-waits.ts'
import type { ServerSettings } from './server-settings.ts'

/** What all clients of a proxy share. */
export interface Context {
  readonly database: ProxyDatabase
  readonly connector: Connector
  readonly catalogs: Catalogs
  readonly serverSettings: ServerSettings
  readonly lockWaits: LockWaits
  /** How many reads were sent to a replica without any wait (`client/route/replica-read.ts`). */
  readonly fastPath: { reads: number }
  /** Writes that were committed, and writes whose answer was lost. The core does not see them pass. */
  readonly writes: { certain: number; uncertain: number }
  /** Counts an error that a client gets after its login, and that its statement has not caused. `code`: the SQLSTATE. */
  countFailure(code: string): void
  /** The reads on the primary of a login's user and database. No client sees those of another. */
  statementsOf(login: Login): PrimaryStatements
  /** The guarantee of clients that choose none. */
  readonly guarantee: TokenlessGuarantee
  /** Whether a secret is configured, so that other processes can read this proxy's tokens. */
  readonly hasSecret: boolean
  readonly deferBegin: boolean
  readonly maxMessageBytes: number
  readonly waitForCatalog: boolean
}
