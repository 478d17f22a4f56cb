/**
 * Decides when this process watches the servers, which means: asks them regularly for their state. It does so while
 * requests run, and for some seconds after the last one. An idle process asks no server, and has no connection for
 * that. So a thousand idle processes cost the servers nothing.
 *
 * **The danger.** While a process is idle, the primary may be replaced, or a replica may be rebuilt from an older
 * copy. A request that trusts the old state may write to the old primary, and that write is lost.
 *
 * **The rule.** After an idle time, the first request waits until every server has been asked. If an authority (such
 * as Patroni) chooses the primary, it is asked, too. Requests that come meanwhile wait for the same answers. So every
 * request is decided by answers as new as in a busy process. `succession.ts` says what the answers tell about the
 * primary. The connections for all this, and for the request itself, are opened at the same time (`EngineNode.wake`).
 *
 * **A process that was stopped** (a frozen container, a suspended machine) has not watched the servers either, and no
 * timer has told it. So Tidemark notes when it last asked a server. It trusts the known state only for a short time
 * after that.
 */
import type { Clock } from '../time/clock.ts'

export interface WatchOptions {
  readonly clock: Clock
  /** How long the servers are watched after the last request. Milliseconds. */
  readonly idleAfterMs: number
  /** While the servers are watched, one of them is asked at least this often. Milliseconds. */
  readonly polledEveryMs: number
  /** Asks every server. Must not reject. */
  readonly look: () => Promise<void>
  /** Whether the servers must be watched for another reason than requests. */
  readonly isNeeded: () => boolean
}

export class Watch {
  readonly #options: WatchOptions
  #usedAt: number
  /** Until this time, the known state of the servers is trusted. There is no limit before they are first asked. */
  #trustedUntil = Number.POSITIVE_INFINITY
  #looking: Promise<void> | undefined
  #restingSince: number | undefined

  constructor(options: WatchOptions) {
    this.#options = options
    this.#usedAt = options.clock.now()
  }

  /**
   * Makes sure that the known state of the servers is up to date. Call it before each request. Returns `undefined` when
   * there is nothing to wait for, which is the normal case. Otherwise the promise settles when all servers have been
   * asked. Never rejects.
   */
  begin(): Promise<void> | undefined {
    const now = this.#options.clock.now()
    this.#usedAt = now
    if (now < this.#trustedUntil && this.#looking === undefined) return undefined
    this.#looking ??= this.#look()
    return this.#looking
  }

  /** Returns whether to go on asking a server for its state. Call it each time a server has been asked. */
  goesOn(): boolean {
    const { clock, idleAfterMs, isNeeded } = this.#options
    // A request waits for the answers, and will use them.
    if (this.#looking !== undefined) return true
    const now = clock.now()
    if (now - this.#usedAt > idleAfterMs && !isNeeded()) {
      this.#restingSince ??= now
      this.#trustedUntil = Number.NEGATIVE_INFINITY
      return false
    }
    // After a time without watching, the answer of one server is not enough.
    if (now < this.#trustedUntil) this.#trust(now)
    return true
  }

  /** How old the known state of the servers is, in milliseconds. 0 while they are watched. */
  get ageMs(): number {
    return this.#restingSince === undefined ? 0 : this.#options.clock.now() - this.#restingSince
  }

  async #look(): Promise<void> {
    await this.#options.look()
    this.#looking = undefined
    this.#restingSince = undefined
    this.#trust(this.#options.clock.now())
  }

  #trust(now: number): void {
    this.#trustedUntil = now + 2 * this.#options.polledEveryMs
  }
}
