/** The lease (the use of one connection) that a client holds from one statement to the next. */

import type { Lease } from '../connections/application/lease.ts'
import type { Pooler } from '../connections/identify/pooler.ts'
import type { Connection } from '../driver/driver.ts'
import type { InternalQueries } from '../server/internal-queries.ts'
import type { ServerIdentity } from '../server/position-query.ts'
import type { SearchPath, StateUse } from '../statement/index.ts'
import type { SequenceUse } from '../statement/text/session-use.ts'

/**
 * Wraps the lease of a client that keeps its connection. The code that sends a statement calls `release` after each
 * one. Here, `release` only notes whether the connection may be used again. The client gives the real lease back when
 * it does not need the connection any more.
 */
export class KeptLease implements Lease {
  readonly connection: Connection
  readonly #lease: Lease
  /**
   * In which schemas the connection looks up names in the next statement. `null` (unknown) after a statement that may
   * have changed the search path or the role.
   */
  searchPath: SearchPath
  /** Whether the connection must not be used again, after an error for example. It is closed when the client gives it back. */
  isSpoiled = false
  /** Whether a statement may have switched to a role that lacks Tidemark's privileges. */
  mayHaveOtherRole = false

  constructor(lease: Lease) {
    this.#lease = lease
    this.connection = lease.connection
    this.searchPath = lease.searchPath
  }

  get identity(): ServerIdentity {
    return this.#lease.identity
  }
  get incarnation(): string {
    return this.#lease.incarnation
  }
  get writes(): string | undefined {
    return this.#lease.writes
  }
  get internalQueries(): InternalQueries {
    const { internalQueries } = this.#lease
    return this.mayHaveOtherRole ? (internalQueries.anyRole ?? internalQueries) : internalQueries
  }
  get pooler(): Pooler | undefined {
    return this.#lease.pooler
  }
  renew(): Promise<unknown> {
    return this.#lease.renew()
  }
  uses(state: StateUse): void {
    this.#lease.uses(state)
  }
  usesSequences(use: SequenceUse): void {
    this.#lease.usesSequences(use)
  }
  lend(pipeline: boolean): void {
    this.#lease.lend(pipeline)
  }
  release(discard = false): void {
    this.isSpoiled ||= discard
  }
}
