/** Notes what the statements of one transaction have done. It is kept even without a tracker, because a session can join late. */

import type { ScopeId } from '../position/scope-id.ts'
import type { Consequences } from '../seam/consequences.ts'

export class TransactionRecord {
  /** Whether its BEGIN has said so. */
  isReadOnly = false
  mayHaveWritten = false
  /** Whether `Consequences.getsPolicy` holds for any statement so far. */
  getsPolicy = false
  #scopes: Set<ScopeId> | undefined
  #hasUnscopedWrite = false

  /** The scopes that the transaction may have written. `undefined`: possibly everything. */
  get scopes(): ScopeId[] | undefined {
    return this.#hasUnscopedWrite ? undefined : [...(this.#scopes ?? [])]
  }

  /** To be called before a statement that may write is sent. */
  addWrite({ getsPolicy }: Consequences, scopes: readonly ScopeId[] | undefined): void {
    this.mayHaveWritten = true
    if (getsPolicy) this.getsPolicy = true

    if (scopes === undefined) {
      this.#hasUnscopedWrite = true
    } else {
      this.#scopes ??= new Set()
      for (const scope of scopes) this.#scopes.add(scope)
    }
  }

  /** Empties the record when no transaction is open any more. */
  clear(): void {
    this.isReadOnly = false
    this.mayHaveWritten = false
    this.getsPolicy = false
    this.#scopes = undefined
    this.#hasUnscopedWrite = false
  }
}
