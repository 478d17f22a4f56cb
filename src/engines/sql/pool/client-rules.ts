/** Applies to a client's statements what its pool and `db.withOptions()` demand. */
import type { Scope } from '../../../modes/scope.ts'
import { optionsInTransaction } from '../options/in-transaction.ts'
import { callFor, type OptionsCall } from '../options/options-call.ts'
import { withSide } from '../options/pool-options.ts'
import type { StatementOptions } from '../options/query-options.ts'
import { refusalOf } from '../send/read-pool/refusals.ts'
import type { SqlTypes } from '../statement/sql-types.ts'
import type { SqlCheckoutOptions } from './checkout-options.ts'
import type { SqlHeldConnection } from './held-connection.ts'

export class ClientRules<T extends SqlTypes> {
  readonly #client: SqlCheckoutOptions<T>
  /** The call of `db.withOptions()` that has begun the open transaction. */
  #begunIn: OptionsCall | undefined
  #hasTemporaryTable = false

  constructor(client: SqlCheckoutOptions<T>) {
    this.#client = client
  }

  /** Call it at the statement's turn, which runs in the async context of its caller. */
  optionsFor(
    scope: Scope,
    text: string | undefined,
    own: StatementOptions,
    connection: SqlHeldConnection<T> | undefined,
  ): StatementOptions {
    return withSide(this.#client, scope, this.#withCall(scope, text, own, connection))
  }

  /** A MySQL replica lets a client fill its own temporary tables, and the text does not tell those from other tables. */
  refuseWrite(classified: T['classified'], text: string | undefined): void {
    const refusal = this.#hasTemporaryTable ? undefined : refusalOf(classified, text, this.#client)
    if (refusal !== undefined) throw refusal

    this.#hasTemporaryTable ||= classified.statement.hasTemporaryDdl === true
  }

  #withCall(
    scope: Scope,
    text: string | undefined,
    own: StatementOptions,
    connection: SqlHeldConnection<T> | undefined,
  ): StatementOptions {
    const call = callFor(scope)
    if (call === undefined && this.#begunIn === undefined) return own

    if (!connection?.inTransaction) {
      this.#begunIn = call
      return call?.addTo(own) ?? own
    }

    const { statements } = this.#client
    const { kind } = statements.classify(text).statement
    const routed = connection.transaction.reads.outcome
    return optionsInTransaction(own, { kind, call, begunIn: this.#begunIn, routed }, statements.executor.log)
  }
}
