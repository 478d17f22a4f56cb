/** The transactions that a value of `session.put()` may come from. `transaction/pending-puts.ts` has the rule that uses them. */
import type { Author, KeptValue } from '../routing/session-cache.js'

/** An open transaction, which holds values until its commit. */
export interface PutHolder {
  add(author: Author, key: string, value: KeptValue): void
}

export class PutOrigins {
  /** The open transactions of a session and all its forks. */
  readonly open: Set<PutHolder>
  readonly #parent: PutOrigins | undefined
  #hasRolledBack = false

  /** `parent` belongs to the session that was forked. */
  constructor(parent?: PutOrigins) {
    this.open = parent?.open ?? new Set()
    this.#parent = parent
  }

  /** Whether the session, or a fork of it, has rolled back a write. A new fork starts without one. */
  get hasRolledBack(): boolean {
    return this.#hasRolledBack
  }

  noteRollback(): void {
    this.#hasRolledBack = true
    this.#parent?.noteRollback()
  }
}
