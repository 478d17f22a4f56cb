/** Two-phase commit: remembers which sessions wrote a transaction that another session may commit. */
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import { RecentMap } from '../../../core/support/recent-map.ts'
import type { Session } from '../../../modes/sessions/session/session.ts'
import type { Statement } from '../statement/index.ts'

const MAX_PREPARED = 1_000
const FORGOTTEN = `more than ${MAX_PREPARED} prepared transactions are still open in this process. The authors of older ones see their writes only with the token of the session that commits`

/**
 * Handles transactions that one session prepares and another one commits (`PREPARE TRANSACTION`, `COMMIT PREPARED`).
 *
 * The first session does not learn the position of the commit. So after the commit, its next read goes to the
 * primary, which tells the position. This works if both sessions are in the same process. Otherwise the first session
 * needs the token of the second one.
 */
export class PreparedTransactions {
  readonly #authors: RecentMap<string, readonly Session[]>

  constructor(log: OperatorLog) {
    this.#authors = new RecentMap(MAX_PREPARED, () => log.once('many-prepared', FORGOTTEN))
  }

  /**
   * To be called after each statement that has succeeded. Remembers which sessions have prepared a transaction. When
   * such a transaction is committed, makes the next reads of these sessions go to the primary.
   */
  note({ prepared, kind }: Statement, sessions: Iterable<Session>): void {
    if (prepared === undefined) return
    if (kind === 'end') this.#authors.set(prepared, [...sessions])
    else {
      for (const author of this.#authors.peek(prepared) ?? []) author.causal.doubt()
      this.#authors.delete(prepared)
    }
  }
}
