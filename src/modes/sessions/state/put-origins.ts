/** The writes that a value of `session.put()` may come from. `caches/pending-puts.ts` and `caches/put-values.ts` have the rules. */
import type { Author, KeptValue } from '../../session-cache/session-cache.ts'
import type { History } from '../token/history.ts'

/** An open transaction, which holds values until its commit. */
export interface PutHolder {
  add(author: Author, key: string, value: KeptValue): void
}

export class PutOrigins {
  /** The open transactions of a session and all its forks. */
  readonly open: Set<PutHolder>
  /** Only at a root session: what the writer's reads needed right after the first write. `undefined`: there was none. */
  afterFirstWrite: History | undefined
  readonly #parent: PutOrigins | undefined
  #hasRolledBack = false

  /** `parent` belongs to the session that was forked. */
  constructor(parent?: PutOrigins) {
    this.open = parent?.open ?? new Set()
    this.#parent = parent
  }

  /** Whether the session, or a fork of it, has rolled back a write, or has reported a committed one as failed. A new fork starts without one. */
  get hasRolledBack(): boolean {
    return this.#hasRolledBack
  }

  noteRollback(): void {
    this.#hasRolledBack = true
    this.#parent?.noteRollback()
  }
}
