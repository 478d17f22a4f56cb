/** What a checked-out client needs from its pool, and what it tells the pool. */
import type { SqlCheckoutOptions } from '../../sql/pool/checkout-options.ts'
import type { Connection, Driver } from '../driver/driver.ts'
import type { PostgresTypes } from '../postgres-types.ts'
import type { Statements } from '../send/statements.ts'

export interface CheckoutOptions extends SqlCheckoutOptions<PostgresTypes> {
  readonly driver: Driver
  readonly statements: Statements
  readonly onRelease?: (error: Error | boolean | undefined, settled: Promise<unknown>) => void
  /** Called when the client begins to keep a connection, and with `undefined` when it gives the connection back. */
  readonly onHold?: (connection: Connection | undefined) => void
  /** Called if the client has lost its connection for good, and that connection's own events were hidden. */
  readonly onBroken?: (error: unknown) => void
  /** Called after a release without an error, if the server had already ended the connection. */
  readonly onLoss?: () => unknown
}
