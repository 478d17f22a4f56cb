/**
 * Connections through a pooler, such as PgBouncer.
 *
 * **The danger.** In transaction mode, a pooler gives each transaction any of its sessions on the server. So Tidemark
 * cannot rely on anything in a session: no prepared statement, no setting, no process id. The server behind the
 * pooler may also change, by a restart or because another server takes over its address. The pooler then connects
 * anew, but our connection to the pooler stays open. So a server that was restored from an older copy could answer a
 * read that was routed by the position of its predecessor.
 *
 * **The rule.** A pooler gives one request to one session, and a session ends with the life of its server. So a
 * statement and the internal query "which server is this?" travel as one request (`driver/plan.ts`):
 *
 * - Rows from another server, or from another life of the same one, are discarded. The read is routed anew.
 * - A write is credited to the server that answers behind its COMMIT.
 *
 * The full internal query takes long. So each session notes the answer in a setting of its own, and later ones only
 * read that note (`internal-queries.ts`). A known primary is asked even less (`send/pooler/short-answer.ts`).
 *
 * A pooler in front of several servers needs `balanced: true`, like any load balancer.
 *
 * **How Tidemark notices a pooler.** Every session has a process on the server, and the protocol gives its id when a
 * connection is opened. A pooler gives an id of its own instead, which differs from the server's answer to
 * `pg_backend_pid()`.
 *
 * The statement and its check travel as one request.
 * Separate requests in a pipeline would be faster, and wrong: when a connection breaks,
 * PgBouncer before 1.21 gives the remaining answers to another client.
 */

import { RecentMap } from '../../../../core/support/recent-map.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { type Answerer, isSameIncarnation } from '../../server/answerer.ts'
import type { PositionRow, ServerIdentity } from '../../server/position-query.ts'
import type { PoolMode } from './pool-mode.ts'

const QUICK_MS = 5
const MAX_TEXTS = 2_000
const PROBE_AGAIN_MS = 10_000

/** What Tidemark has learned about the pooler in front of one server. */
export class Pooler {
  /** Whether the last answer came from an unexpected server, and no connection has been checked since. */
  isMoved = false
  /**
   * In transaction mode, the state that a user leaves (settings, locks) does not stay with the connection, except for
   * `TrackedParameters`. `undefined`: not known yet.
   */
  mode: PoolMode | undefined
  /** The newest answer from the expected server. */
  lastAnswer: { readonly row: PooledRow; readonly identity: ServerIdentity; readonly at: number } | undefined
  /** Whether the last read of each text was quick. */
  readonly #quick = new RecentMap<string, boolean>(MAX_TEXTS)
  readonly #clock: Clock
  #probing: Promise<void> | undefined
  #probedAt = Number.NEGATIVE_INFINITY

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Resolves when {@link mode} is known. Callers share one probe. If that fails, they all reject for some seconds. */
  async learnMode(probe: () => Promise<PoolMode>): Promise<void> {
    if (this.mode !== undefined) return

    if (this.#clock.now() - this.#probedAt > PROBE_AGAIN_MS) {
      this.#probedAt = this.#clock.now()
      this.#probing = probe().then(mode => {
        this.mode ??= mode
      })
    }
    await this.#probing
  }

  /** Tells whether the last read of this text was quick, and measures this one until `end`. */
  begin(text: string): { readonly isQuick: boolean; end(): void } {
    const since = this.#clock.now()
    return { isQuick: this.#quick.get(text) === true, end: () => this.#quick.set(text, this.#clock.now() - since < QUICK_MS) }
  }

  /**
   * Notes which server has answered (`undefined`: none has). Returns whether it is the expected server, and has not
   * restarted since the connection was checked.
   */
  noteAnswer(row: PooledRow | undefined, meant: ServerIdentity): boolean {
    if (row !== undefined && row.pid !== meant.pid) this.mode = 'transaction'
    const isMeant = row !== undefined && isSameIncarnation(row.incarnation, meant.incarnation)
    if (isMeant) this.lastAnswer = { row, identity: meant, at: this.#clock.now() }
    else this.isMoved = true
    return isMeant
  }
}

/**
 * Whether PgBouncer has turned a request away because it cannot log in to its server. It sends this error instead of giving
 * the client a server connection, so the request has not run. Its other errors have the same code, and prove nothing.
 */
export function isTurnedAway(error: unknown): boolean {
  const { severity, code, message } = (error ?? {}) as { severity?: unknown; code?: unknown; message?: unknown }
  return severity === 'FATAL' && code === '08P01' && String(message).startsWith('server login has been failing')
}

/** A server's answer through a pooler: which server it is, and its position if the internal query asked for that. */
export type PooledRow = PositionRow & Answerer

export { ServerReplacedError } from '../../server/answerer.ts'
