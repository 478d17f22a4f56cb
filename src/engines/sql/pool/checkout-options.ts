import type { Share } from '../../../core/fairness/pool-shares.ts'
import type { Scope } from '../../../modes/scope.ts'
import type { PoolSide } from '../options/query-options.ts'
import type { SqlStatements } from '../send/statements.ts'
import type { SqlTypes } from '../statement/sql-types.ts'

export interface SqlCheckoutOptions<T extends SqlTypes> {
  readonly statements: SqlStatements<T>
  /**
   * Returns the session that the next statement belongs to. Without a session, returns where the statement runs: on
   * the `primary`, or on any replica (`eventual`). Called for every statement, with its `text`. Then it may throw, to
   * refuse the statement.
   */
  readonly scope: (text?: string) => Scope
  /** @internal Default `write`. */
  readonly share?: Share | undefined
  /** @internal Set for a client of one of the two pools. */
  readonly side?: PoolSide | undefined
  /** @internal Whether the client is for one statement that releases its caller's lock: see `Left.isFor`. Default false. */
  readonly isForUnlock?: boolean
  /** @internal Whether the client is Tidemark's own, so that it neither continues nor leaves state. Default false. */
  readonly hasNoCaller?: boolean
  /** Called when all statements so far have ended. */
  readonly onDrain?: () => void
  /**
   * Called when the client has failed to get a connection. A plain pool would have failed at the checkout, so the caller
   * may never release this client: Drizzle does not after a failed BEGIN. It must block no other caller from then on.
   */
  readonly onConnectFailed?: (() => void) | undefined
}
