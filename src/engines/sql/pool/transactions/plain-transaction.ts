/**
 * Follows a transaction that an unpinned client has begun without READ ONLY. It may use a replica in two ways:
 *
 * - A leading SET TRANSACTION READ ONLY belongs to its BEGIN. TypeORM and Prisma have no other way to declare that.
 * - With `deferBegin`, or on `db.replica.pool`, it is *deferred*: it begins like a read-only transaction (`begin-deferral.ts`).
 *
 * Without that option the BEGIN goes to the primary at once, and the transaction begins again if it is declared read-only.
 * To hold each BEGIN back would save that. But it would change `now()`, and which statement waits for a connection, for
 * all other transactions.
 */

import type { Outcome } from '../../../../core/events/outcome.ts'
import { isTokenless } from '../../../../core/position/guarantee.ts'
import type { BeginDeferral } from '../../send/begin-deferral.ts'
import { looksLikeWrite, touchesNoData } from '../../statement/data-access.ts'
import type { SqlTypes } from '../../statement/sql-types.ts'
import { joinModes, suitsStandby, type TransactionModes } from '../../statement/transaction-modes.ts'
import type { ClientStatement } from '../held-connection.ts'

/** BEGIN, and a SET TRANSACTION for each mode. */
const MAX_LEADING = 4

/** A transaction's BEGIN, and the statements after it that have only declared modes. */
export type LeadingStatements<T extends SqlTypes> = readonly [begin: ClientStatement<T>, ...others: ClientStatement<T>[]]

export class PlainTransaction<T extends SqlTypes> {
  #deferral: BeginDeferral | undefined
  #modes: TransactionModes
  /** All statements so far, as long as they have only declared modes. */
  #leading: LeadingStatements<T> | undefined
  #mayHaveOldRows = false

  /** `undefined`: the statement is no plain BEGIN, or must run on the primary. */
  static of<T extends SqlTypes>(sent: ClientStatement<T>, deferral: BeginDeferral | undefined): PlainTransaction<T> | undefined {
    const { kind, readOnly, modes } = sent.classified.statement
    if (kind !== 'begin' || readOnly || modes === undefined || requestsPrimary(sent)) return undefined
    return new PlainTransaction(sent, modes, deferral?.allows(sent.scope, modes, sent.options) ? deferral : undefined)
  }

  private constructor(begin: ClientStatement<T>, modes: TransactionModes, deferral: BeginDeferral | undefined) {
    this.#leading = [begin]
    this.#modes = modes
    this.#deferral = deferral
  }

  /** What the statements so far have declared. */
  get modes(): TransactionModes {
    return this.#modes
  }

  get isDeferred(): boolean {
    return this.#deferral !== undefined
  }

  /** Whether it is deferred, or may still be declared read-only. */
  get mayUseReplica(): boolean {
    return this.isDeferred || this.#leading !== undefined
  }

  /** To be called before each later statement. If `sent` declares the transaction read-only, returns the statements before it. */
  add(sent: ClientStatement<T>): LeadingStatements<T> | undefined {
    const { modes } = sent.classified.statement
    const leading = this.#leading
    this.#leading = undefined
    if (modes === undefined) return undefined
    this.#modes = joinModes(this.#modes, modes)
    if (leading === undefined || leading.length >= MAX_LEADING || requestsPrimary(sent)) return undefined
    if (suitsStandby(this.#modes)) {
      this.#deferral = undefined
      return leading
    }
    this.#leading = [...leading, sent]
    return undefined
  }

  /** The transaction must not begin again on another connection. */
  stay(): void {
    this.#leading = undefined
  }

  /** The transaction has ended, or has failed to begin. */
  end(): void {
    this.#leading = undefined
    this.#deferral = undefined
  }

  /** Whether the transaction's modes, or the request that `sent` belongs to, rule out a deferred transaction's replica. */
  needsPrimaryFor({ scope, classified, options }: ClientStatement<T>): boolean {
    return classified.statement.kind !== 'end' && this.#deferral?.allows(scope, this.#modes, options) === false
  }

  /** To be called when a statement has succeeded. In a dry run, `routed` is the primary in a replica's place. */
  ran({ classified, scope }: ClientStatement<T>, text: string | undefined, routed: Outcome | undefined): void {
    const { statement } = classified
    if (this.#deferral === undefined || statement.onlySetsLocally || touchesNoData(statement)) return
    if (routed !== undefined) {
      const isReplicas = routed.reason === undefined || routed.reason === 'replicas-off'
      this.#mayHaveOldRows ||= statement.kind === 'read' && isReplicas && !isTokenless(routed.guarantee)
      return
    }
    if (!looksLikeWrite(classified) || !this.#mayHaveOldRows) return
    this.#mayHaveOldRows = false
    this.#deferral.logWrite(scope, text)
  }
}

export function requestsPrimary({ classified, options, scope }: ClientStatement<SqlTypes>): boolean {
  if (options.side === 'primary') return true
  return scope === 'primary' || options.on === 'primary' || classified.statement.hint === 'primary'
}
