/** What the core does about a statement on the primary. `engines/sql/statement/consequences.ts` decides that for the SQL engines. */

export interface Consequences {
  /** Its sessions get the position from after its commit. */
  readonly recordsPosition: boolean
  /** Commit wait holds the answer, unless the caller's policy is `COMMITTED`. */
  readonly isHeld: boolean
  /**
   * The write policy applies, and the statement becomes its session's `lastWrite`. `in-transaction`: only if a later COMMIT
   * ends its transaction.
   */
  readonly getsPolicy: boolean | 'in-transaction'
  /** The metrics count a write. */
  readonly countsWrite: boolean
  /** It changes nothing, so it may run again after its answer was lost. A connection's state or a stream can still forbid that. */
  readonly mayRetry: boolean
  /** It looks like a read, and the other answers are only precautions. No warning then calls it a write. */
  readonly isPrecaution: boolean
}

export const OF_READ: Consequences = Object.freeze({
  recordsPosition: false,
  isHeld: false,
  getsPolicy: false,
  countsWrite: false,
  mayRetry: true,
  isPrecaution: false,
})

export const OF_WRITE: Consequences = Object.freeze({
  recordsPosition: true,
  isHeld: true,
  getsPolicy: true,
  countsWrite: true,
  mayRetry: false,
  isPrecaution: false,
})
