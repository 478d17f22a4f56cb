/**
 * Uses the token store for the sessions of this process. Every call has a time limit, and a query never fails because
 * of the store.
 *
 * **The danger.** A user writes on a phone, through process 1. The write is committed, but the store does not take
 * the write's position: the store's table is locked, or its server is slow. Then the user reads on a laptop, through
 * process 2. The store answers with the position of an older write, and process 2 cannot see that a newer one is
 * missing. So a replica without the new write serves the read, and nobody notices.
 *
 * To fail the write would be wrong: it is committed. To wait until the store has taken the position would stop all
 * writers for as long as, for example, a migration locks the store's table.
 *
 * **The rule.** A write is acknowledged when one of these is true:
 *
 * 1. The store has its position.
 * 2. This process has told the store that positions are missing (`TokenStore.incomplete`). From then on the store
 *    answers "not known" for every user, in every process. A session of a known user then reads only from servers
 *    that have reached the primary's present position. The store keeps this report apart from the users' positions,
 *    so a lock on those does not block it.
 * 3. The store has taken neither the position within `STORED_WITHIN_MS`, nor the report of rule 2 within
 *    `REPORTED_WITHIN_MS`. Then the store counts as down.
 *
 * Only the first writes whose positions the store does not take wait for these limits. While the trouble lasts, later
 * writes do not wait. This process keeps their positions in memory, and stores them as soon as the store takes them.
 * Meanwhile it does not trust the store's answers either. If no process can write to the store, each of them notices
 * that with its own next write.
 *
 * The trouble ends in this order:
 *
 * 1. One position is stored, so the store works again.
 * 2. From here on, new writes wait for the store.
 * 3. All positions that this process has kept are stored. No new write has failed meanwhile.
 * 4. The process tells the store that no position is missing any more.
 *
 * **What stays possible.** In two cases, a read in another process may still miss the write: this process cannot reach
 * the store but others can, or the store lacks the method `incomplete`. The danger ends when the position is stored,
 * about `RETRY_MS` after the store is back. `postgresTokenStore` is on the primary itself: a process that cannot reach
 * the store cannot write either.
 */

import { DEFAULT_NAME, publish } from '../events/events.js'
import { Position } from '../position/position.js'
import type { Clock, Timer } from '../support/clock.js'
import { RecentMap } from '../support/recent-map.js'
import { settleWithin } from '../support/settle-within.js'
import type { TokenStore } from './token-store.js'

/**
 * The greatest number of users whose positions may wait to be stored. With more, this process gives up the oldest
 * position, and publishes a warning.
 */
const MAX_UNSTORED = 10_000
const RETRY_MS = 250
const RETRY_BATCH = 1_000
/**
 * How long the store may take to store a position, in milliseconds. It gets less time to look one up: a failed look-up
 * costs one question for the primary's position, but a position that is not stored costs one for every user.
 */
const STORED_WITHIN_MS = 500
const REPORTED_WITHIN_MS = 1_000
/** How long the store may take for a call that no write waits for. Milliseconds. */
const RETRIED_WITHIN_MS = 5_000
/** How often this process tells the store again that positions are missing: see `TokenStore.incomplete`. */
const REPEAT_MS = 10_000
/** For this long after a failure the store counts as failing, even if it has answered other calls since. Milliseconds. */
const FAILING_MS = 10_000

interface Unstored {
  readonly position: Position
  readonly settled: Position
}

/**
 * A time in which the token store does not take all positions. It begins with the first position that is not stored in
 * time, and ends when all positions are stored.
 */
interface Trouble {
  /** The name of this process, for `TokenStore.incomplete`. */
  readonly reporter: string
  reportedAt: number
  /** Settles when the store knows that positions are missing, or counts as down. After that, no write waits for the store. */
  told: Promise<unknown>
  /** The store works again: new writes wait for it. */
  isEnding: boolean
  /**
   * This process has given up a position that it could not store. So it never tells the store that all positions are
   * there. In the end the store forgets all users. That is safe: their next reads ask the primary.
   */
  hasLost: boolean
}

export class StoredPositions {
  readonly #store: TokenStore
  readonly #clock: Clock
  readonly #timeoutMs: number
  readonly #db: string
  /** For each user, the position that the store does not have yet. Includes positions that are being sent. */
  readonly #unstored = new RecentMap<string, Unstored>(MAX_UNSTORED, () => {
    if (this.#trouble !== undefined) this.#trouble.hasLost = true
    this.#failed('raise', new Error(`more than ${MAX_UNSTORED} positions wait to be stored`))
  })
  #trouble: Trouble | undefined
  /**
   * When the store may be asked for a user's position again, after a failed look-up. Until then, look-ups return "not
   * known" at once. After that, one look-up every `RETRY_MS` tries the store. `undefined`: the last look-up worked.
   */
  #nextLookUpAt: number | undefined
  #retry: Timer | undefined
  #failure: { readonly at: number; readonly cause: unknown } | undefined
  #closed = false

  constructor(store: TokenStore, clock: Clock, timeoutMs: number, db = DEFAULT_NAME) {
    this.#db = db
    this.#store = store
    this.#clock = clock
    this.#timeoutMs = timeoutMs
  }

  /** Why the store has failed lately; `undefined` if it has not. */
  get problem(): string | undefined {
    if (this.#failure === undefined) return undefined
    const { at, cause } = this.#failure
    if (this.#trouble === undefined && this.#clock.now() - at > FAILING_MS) return undefined
    return cause instanceof Error ? cause.message : String(cause)
  }

  /**
   * Stores the user's position. Settles when a write at `position` may be acknowledged, by the rule at the top of
   * this file. `settled` has the positions of lost writes, which the store is to remove. Never rejects.
   */
  async raise(user: string, position: Position, settled = Position.zero): Promise<void> {
    const before = this.#unstored.get(user)
    const unstored = {
      position: before?.position.without(settled).join(position) ?? position,
      settled: before?.settled.join(settled) ?? settled,
    }
    this.#unstored.set(user, unstored)
    if (this.#trouble === undefined || this.#trouble.isEnding) {
      const withinMs = Math.max(STORED_WITHIN_MS, this.#timeoutMs)
      const storing = await settleWithin(this.#clock, withinMs, () => this.#raise(user, unstored))
      if ('value' in storing) return
      this.#failed('raise', storing.cause)
      this.#trouble ??= this.#begin()
      this.#trouble.isEnding = false
    }
    await this.#trouble.told
  }

  /** The user's position. `undefined` when the store does not know the user, or failed. Never rejects. */
  async get(user: string): Promise<Position | undefined> {
    if (this.#trouble !== undefined) return undefined
    const now = this.#clock.now()
    if (this.#nextLookUpAt !== undefined) {
      if (now < this.#nextLookUpAt) return undefined
      this.#nextLookUpAt = now + RETRY_MS
    }
    const answer = await settleWithin(this.#clock, this.#timeoutMs, () => this.#store.get(user))
    if ('cause' in answer) {
      this.#nextLookUpAt = this.#clock.now() + RETRY_MS
      this.#failed('get', answer.cause)
      return undefined
    }
    this.#nextLookUpAt = undefined
    // A store in plain JavaScript may answer `null`.
    return answer.value == null ? undefined : answer.value.join(this.#unstored.get(user)?.position ?? Position.zero)
  }

  /** Lets the store forget positions that every replica has applied. Never rejects. */
  async expire(applied: Position): Promise<void> {
    const { expire } = this.#store
    if (expire === undefined || this.#trouble !== undefined) return
    const expired = await settleWithin(this.#clock, RETRIED_WITHIN_MS, () => expire.call(this.#store, applied))
    if ('cause' in expired) this.#failed('expire', expired.cause)
  }

  /**
   * Ends the attempts to store positions. Positions that are not stored yet are lost with this process. So the process
   * does not tell the store that all positions are there.
   */
  close(): void {
    this.#closed = true
    this.#retry?.cancel()
  }

  /** Sends a user's position to the store. The call goes on after its caller has stopped waiting. */
  async #raise(user: string, unstored: Unstored): Promise<void> {
    await this.#store.raise(user, unstored.position, unstored.settled)
    if (this.#unstored.peek(user) === unstored) this.#unstored.delete(user)
  }

  #begin(): Trouble {
    const reporter = this.#clock.random().toString(36).slice(2)
    const trouble: Trouble = {
      reporter,
      reportedAt: Number.NEGATIVE_INFINITY,
      told: Promise.resolve(),
      isEnding: false,
      hasLost: false,
    }
    trouble.told = this.#report(trouble)
    this.#retryLater(trouble)
    return trouble
  }

  async #report(trouble: Trouble): Promise<void> {
    const reportedAt = this.#clock.now()
    if (await this.#say(trouble, true)) trouble.reportedAt = reportedAt
  }

  /**
   * Tells the store that positions of this process are missing, or that none is missing any more. Returns whether the
   * store has answered in time. If not, the message may still arrive later. Then `TokenStore.expire` ends its effect.
   */
  async #say({ reporter }: Trouble, isIncomplete: boolean): Promise<boolean> {
    const { incomplete } = this.#store
    if (incomplete === undefined) return true
    const said = await settleWithin(this.#clock, REPORTED_WITHIN_MS, () => incomplete.call(this.#store, reporter, isIncomplete))
    if ('cause' in said) this.#failed('incomplete', said.cause)
    return 'value' in said
  }

  #retryLater(trouble: Trouble): void {
    if (!this.#closed) this.#retry = this.#clock.setTimer(() => void this.#recover(trouble), RETRY_MS)
  }

  async #recover(trouble: Trouble): Promise<void> {
    const isStored = await this.#storeAll(trouble)
    if (this.#closed) return
    if (!isStored) {
      trouble.isEnding = false
      if (this.#clock.now() - trouble.reportedAt > REPEAT_MS) await this.#report(trouble)
      this.#retryLater(trouble)
      return
    }
    this.#trouble = undefined
    if (!trouble.hasLost) await this.#say(trouble, false)
  }

  /**
   * Stores all positions that this process has kept, and returns whether that has worked. The newest goes first, and
   * alone. So a store that has just come back does not get all of them at once.
   */
  async #storeAll(trouble: Trouble): Promise<boolean> {
    const newest = [...this.#unstored.entries()].slice(-1)
    if (!(await this.#storeAgain(newest))) return false
    trouble.isEnding = true
    const others = [...this.#unstored.entries()].reverse()
    for (let i = 0; i < others.length; i += RETRY_BATCH) {
      if (this.#closed || !(await this.#storeAgain(others.slice(i, i + RETRY_BATCH)))) return false
    }
    // False if a new write has failed meanwhile.
    return trouble.isEnding
  }

  async #storeAgain(waiting: readonly (readonly [string, Unstored])[]): Promise<boolean> {
    const storing = () => Promise.all(waiting.map(([user, unstored]) => this.#raise(user, unstored)))
    const stored = await settleWithin(this.#clock, RETRIED_WITHIN_MS, storing)
    if ('cause' in stored) this.#failed('raise', stored.cause)
    return 'value' in stored
  }

  #failed(what: string, cause: unknown): void {
    this.#failure = { at: this.#clock.now(), cause }
    publish('tidemark:warning', () => ({ db: this.#db, message: `the token store failed (${what})`, cause }))
  }
}
