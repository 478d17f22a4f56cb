/** What a checked-out client and its states know of each other. `../checkout.ts` lists the states and their transitions. */

import type { PrimaryNeed } from '../../../../core/execution/failover-wait.ts'
import type { ScopeId } from '../../../../core/position/scope-id.ts'
import type { Scope } from '../../../../modes/scope.ts'
import type { StatementOptions } from '../../options/query-options.ts'
import type { SqlStatements } from '../../send/statements.ts'
import type { CheckoutState } from '../../state/checkout-state.ts'
import type { Input, SqlTypes, Values } from '../../statement/sql-types.ts'
import type { TransactionModes } from '../../statement/transaction-modes.ts'
import type { SqlCheckoutOptions } from '../checkout-options.ts'
import type { ClientStatement, SqlHeldConnection, StatementResult } from '../held-connection.ts'
import type { StatementQueue } from '../queue/statement-queue.ts'
import type { PlainTransaction } from '../transactions/plain-transaction.ts'

export type Running<T extends SqlTypes> = Promise<StatementResult<T['result']>>

/** Returns a cursor's or stream's statement, classified for the connection that the client holds at that moment. */
export type StreamStatement<T extends SqlTypes> = () => ClientStatement<T>

/** Where a client needs a connection. `readOnly`: on any server that has the session's writes. Otherwise on the primary. */
export type HoldOptions = StatementOptions & {
  readonly readOnly?: boolean
  readonly isCursor?: boolean
  readonly need?: PrimaryNeed
  readonly scopes?: readonly ScopeId[] | undefined
}

export interface ClientState<T extends SqlTypes> {
  /** Whether the client would go on after the loss of its connection. */
  readonly outlivesConnection: boolean

  /** Runs the client's next statement, on another connection if this one does not suit it. */
  run(statement: ClientStatement<T>): Running<T>

  /** Sends the statement for which the client has just entered this state. */
  send(statement: ClientStatement<T>): Running<T>

  /** Resolves when the client holds a connection that suits a cursor or a stream. */
  prepareStream(statement: StreamStatement<T>): Promise<unknown> | undefined

  /** From now on, a failover must not replace the connection. `error`: what has closed it, if that is known. */
  keepConnection?(error?: unknown): void

  /** The application has learned the connection's id, so no transaction may leave it. */
  pin?(): void
}

/** The members of `SqlCheckout` that its states and other parts use. They are documented there. */
export interface Client<T extends SqlTypes, C extends SqlHeldConnection<T> = SqlHeldConnection<T>> {
  state: ClientState<T>
  readonly statements: SqlStatements<T>
  readonly options: SqlCheckoutOptions<T>
  readonly queue: StatementQueue
  readonly starter: {
    prepareEarly(input: Input<T>, values: Values<T>, own: StatementOptions, connection?: C): ClientStatement<T> | undefined
  }
  readonly own: CheckoutState<T>
  readonly heldConnection: C | undefined
  readonly inTransaction: boolean
  readonly unsent: readonly string[]
  readonly isClosed: boolean
  readonly isDiscarded: boolean

  connectFor(scope: Scope, options: HoldOptions): Promise<C>
  holdConnection(scope: Scope, options?: HoldOptions, plain?: PlainTransaction<T>): Promise<C>
  moveTo(primary: C, plain: PlainTransaction<T> | undefined): Promise<void> | undefined
  continueOnConnection(): boolean
  releaseConnection(): void
  connectFailed(): void
  reportLoss(error: unknown): void

  needsPrimaryForSnapshot(begin: ClientStatement<T>, modes?: TransactionModes): boolean
  withBookmark<O extends StatementOptions>(scope: Scope, options: O): O
  runNow(input: Input<T>, values: Values<T>, own: StatementOptions): Running<T>
  readyFor(scope: Scope, text: string | undefined, options?: StatementOptions): Promise<void> | undefined
  noteRoutedRead(statement: ClientStatement<T>, running: Promise<unknown>): void
  runWithoutConnection(statement: ClientStatement<T>): Promise<T['result']> | undefined
  readPinned(statement: ClientStatement<T>): Promise<T['result']>
  beginAgain(statement: ClientStatement<T>, error: unknown): Running<T>
  mayWorkOnPrimary(classified: T['classified'], error: unknown): boolean
}
