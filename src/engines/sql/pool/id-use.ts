/**
 * Keeps an application from recognizing a connection by its id, once a reset has removed what it set there.
 *
 * A hook for each checkout may remember each connection's tenant by its id, and send SET only for another tenant. After a reset
 * it would skip that SET, and the client would read other rows. Such a hook reads the id, and then sends the client's first
 * statement, which leaves state. Later clients of that connection therefore show a virtual id until their first statement, as
 * clients without a connection do. It is new at each checkout, so the hook sends its SET again.
 */
import type { SqlStatements } from '../send/statements.ts'
import type { Input, SqlTypes } from '../statement/sql-types.ts'

interface Checkout<T extends SqlTypes> {
  readonly statements: SqlStatements<T>
  /** The driver's connection that the client keeps, if any. */
  readonly connection: object | undefined
}

const recognized = new WeakSet<object>()

/** What one checkout has done with its connection's id. */
export class IdUse<T extends SqlTypes> {
  readonly #checkout: Checkout<T>
  #isRead = false
  #hasStatement = false
  /** Whether the application may have stored the client's state under the id. */
  #isKey = false

  constructor(checkout: Checkout<T>) {
    this.#checkout = checkout
  }

  /** Call it when the application reads the id. Returns whether that must be a virtual one. */
  hidesId(): boolean {
    const { connection } = this.#checkout
    this.#isRead = true
    return !this.#hasStatement && connection !== undefined && recognized.has(connection)
  }

  noteStatement(input: Input<T>): void {
    if (this.#hasStatement) return
    this.#hasStatement = true

    const { statements } = this.#checkout
    this.#isKey = this.#isRead && statements.classify(statements.textOf(input)).statement.leavesState
    this.noteConnection()
  }

  /** Call it when the client gets a connection. */
  noteConnection(): void {
    const connection = this.#isKey ? this.#checkout.connection : undefined
    if (connection !== undefined) recognized.add(connection)
  }
}
