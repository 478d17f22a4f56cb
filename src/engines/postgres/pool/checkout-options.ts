/** What a checked-out client needs from its pool, and what it tells the pool. */
import type { Scope } from '../../../core/execution/execution-context.js'
import type { Connection, Driver } from '../driver/driver.js'
import type { Statements } from '../send/statements.js'

export interface CheckoutOptions {
  readonly driver: Driver
  readonly statements: Statements
  /**
   * Returns the session that the next statement belongs to. Without a session, returns where the statement runs: on
   * the `primary`, or on any replica (`eventual`). Called for every statement, with its `text`. Then it may throw, to
   * refuse the statement.
   */
  readonly scope: (text?: string) => Scope
  readonly onRelease?: (error: Error | boolean | undefined, settled: Promise<unknown>) => void
  /** Called when the client begins to keep a connection, and with `undefined` when it gives the connection back. */
  readonly onTie?: (connection: Connection | undefined) => void
  /** Called when all statements so far have ended. */
  readonly onDrain?: () => void
  /** Called after a release without an error, if the server had already ended the connection. */
  readonly onLoss?: () => unknown
}
