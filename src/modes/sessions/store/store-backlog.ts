/**
 * Keeps the positions that the token store has not taken, and retries them until it works again.
 *
 * A process that reads the mark (`store-mark.ts`) needs none of these positions. They are for processes that do not: those
 * of release 0.5.0, and those without the mark's table. For the same readers, an outage is reported by `TokenStore.incomplete`.
 *
 * An outage ends in this order:
 *
 * 1. One position is stored, so the store works again.
 * 2. From here on, new writes wait for the store.
 * 3. All kept positions are stored, and no new write has failed meanwhile.
 * 4. The report is withdrawn.
 */
import { Position } from '../../../core/position/position.ts'
import { RecentMap } from '../../../core/support/recent-map.ts'
import type { Clock, Timer } from '../../../core/time/clock.ts'
import { settleWithin } from '../../../core/time/settle-within.ts'
import type { StoreHealth } from './store-health.ts'
import type { TokenStore } from './token-store.ts'

/** With more users than this, the oldest position is dropped. */
const MAX_UNSTORED = 10_000
const RETRY_MS = 250
const RETRY_BATCH = 1_000
const REPORTED_WITHIN_MS = 1_000
const RETRIED_WITHIN_MS = 5_000
/** How often the report is repeated: see `TokenStore.incomplete`. */
const REPEAT_MS = 10_000

interface Unstored {
  readonly position: Position
  readonly settled: Position
}

interface Outage {
  /** The name of this process, for `TokenStore.incomplete`. */
  readonly reporter: string
  reportedAt: number
  /** Settles when the store has taken the first report, or counts as down. */
  reported?: Promise<void>
  /** The store works again: new writes wait for it. */
  isEnding: boolean
  /** A position was dropped, so the report is never withdrawn. In the end the store forgets all users, which is safe. */
  hasLost: boolean
}

export class StoreBacklog {
  readonly #store: TokenStore
  readonly #clock: Clock
  readonly #health: StoreHealth
  /** Includes positions that are in flight. */
  readonly #unstored = new RecentMap<string, Unstored>(MAX_UNSTORED, () => {
    if (this.#outage !== undefined) this.#outage.hasLost = true
    this.#health.failed('raise', new Error(`more than ${MAX_UNSTORED} positions wait to be stored`))
  })
  #outage: Outage | undefined
  #retry: Timer | undefined
  #isClosed = false

  constructor(store: TokenStore, clock: Clock, health: StoreHealth) {
    this.#store = store
    this.#clock = clock
    this.#health = health
  }

  /** Whether the store lacks positions that it has failed to take. */
  get isBehind(): boolean {
    return this.#outage !== undefined
  }

  /** Whether waiting for the store is pointless, because no retry has worked since the last failure. */
  get isStoreDown(): boolean {
    return this.#outage?.isEnding === false
  }

  positionOf(user: string): Position {
    return this.#unstored.get(user)?.position ?? Position.zero
  }

  /** Keeps a position until it is stored. Returns the function that sends it. */
  add(user: string, position: Position, settled: Position): () => Promise<void> {
    const before = this.#unstored.get(user)
    const unstored = {
      position: before?.position.without(settled).join(position) ?? position,
      settled: before?.settled.join(settled) ?? settled,
    }
    this.#unstored.set(user, unstored)
    return () => this.#send(user, unstored)
  }

  /** Begins or continues an outage. Resolves when the store has taken the report, or counts as down. */
  async retryLater(): Promise<void> {
    this.#outage ??= this.#begin()
    this.#outage.isEnding = false
    await this.#outage.reported
  }

  /** The kept positions are lost with this process, so the report is not withdrawn. */
  close(): void {
    this.#isClosed = true
    this.#retry?.cancel()
  }

  async #send(user: string, unstored: Unstored): Promise<void> {
    await this.#store.raise(user, unstored.position, unstored.settled)
    if (this.#unstored.peek(user) === unstored) this.#unstored.delete(user)
  }

  #begin(): Outage {
    const reporter = this.#clock.random().toString(36).slice(2)
    const outage: Outage = { reporter, reportedAt: Number.NEGATIVE_INFINITY, isEnding: false, hasLost: false }
    outage.reported = this.#report(outage, true)
    this.#schedule(outage)
    return outage
  }

  /** A report that times out may still arrive later. Then `TokenStore.expire` ends its effect. */
  async #report(outage: Outage, isIncomplete: boolean): Promise<void> {
    const sentAt = this.#clock.now()
    const report = async () => this.#store.incomplete?.(outage.reporter, isIncomplete)
    const answer = await settleWithin(this.#clock, REPORTED_WITHIN_MS, report)
    if ('cause' in answer) this.#health.failed('incomplete', answer.cause)
    else outage.reportedAt = sentAt
  }

  #schedule(outage: Outage): void {
    if (!this.#isClosed) this.#retry = this.#clock.setTimer(() => void this.#recover(outage), RETRY_MS)
  }

  async #recover(outage: Outage): Promise<void> {
    const isStored = await this.#storeAll(outage)
    if (this.#isClosed) return

    if (isStored) {
      this.#outage = undefined
      if (!outage.hasLost) await this.#report(outage, false)
      return
    }

    outage.isEnding = false
    if (this.#clock.now() - outage.reportedAt > REPEAT_MS) await this.#report(outage, true)
    this.#schedule(outage)
  }

  /** The newest position goes first and alone, so a store that has just come back does not get all of them at once. */
  async #storeAll(outage: Outage): Promise<boolean> {
    const newest = [...this.#unstored.entries()].slice(-1)
    if (!(await this.#storeAgain(newest))) return false
    outage.isEnding = true

    const others = [...this.#unstored.entries()].reverse()
    for (let i = 0; i < others.length; i += RETRY_BATCH) {
      if (this.#isClosed || !(await this.#storeAgain(others.slice(i, i + RETRY_BATCH)))) return false
    }
    // False if a new write has failed meanwhile.
    return outage.isEnding
  }

  async #storeAgain(waiting: readonly (readonly [string, Unstored])[]): Promise<boolean> {
    const storing = () => Promise.all(waiting.map(([user, unstored]) => this.#send(user, unstored)))
    const stored = await settleWithin(this.#clock, RETRIED_WITHIN_MS, storing)
    if ('cause' in stored) this.#health.failed('raise', stored.cause)
    return 'value' in stored
  }
}
