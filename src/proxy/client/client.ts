import type { PrimaryStatements } from '../../core/events/primary-statements.js'
import type { Context } from '../backend/context.js'
import type { Refusal } from '../wire/index.js'
import type { Bookmarks } from './bookmarks.js'
import type { CommitGate } from './commit-gate.js'
import type { Output } from './output.js'
import type { PreparedStatements } from './prepared-statements.js'
import type { Servers } from './servers.js'
import type { SessionState } from './session-state.js'
import type { Tokens } from './tokens.js'
import type { Transaction } from './transaction.js'

/** The parts of one client's session. */
export interface Client {
  readonly context: Context
  readonly servers: Servers
  readonly state: SessionState
  readonly statements: PreparedStatements
  readonly transaction: Transaction
  readonly heartbeat: { noteActivity(): void }
  readonly bookmarks: Bookmarks
  readonly tokens: Tokens
  readonly gate: CommitGate
  readonly output: Output
  /** The reads on the primary of all clients with this user and database. */
  readonly onPrimary: PrimaryStatements
  /** The status of the transaction, as the client knows it. */
  readonly status: number
  /** Opens another connection to the primary, or ends the session. Never rejects. */
  reconnect(): Promise<void>
  /** Ends the session. */
  end(refusal?: Refusal): void
}
