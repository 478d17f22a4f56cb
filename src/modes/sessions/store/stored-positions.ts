/**
 * Uses the token store for the sessions of this process. Every call has a time limit, and a query never fails because
 * of the store.
 *
 * **The rule.** A write is acknowledged when the store has its position, or when the mark on the primary has made every
 * process distrust the store. `store-mark.ts` has the argument.
 *
 * Only the first writes of an outage wait. Later ones skip the store, and find a mark that has stood long enough.
 */

import { DEFAULT_NAME } from '../../../core/events/events.ts'
import { Position } from '../../../core/position/position.ts'
import type { Clock, Timer } from '../../../core/time/clock.ts'
import { settleWithin } from '../../../core/time/settle-within.ts'
import { EarlyReads } from './early-reads.ts'
import { MarkReader } from './mark-reader.ts'
import { MarkWriter } from './mark-writer.ts'
import { StoreBacklog } from './store-backlog.ts'
import { SlowLookup, StoreHealth } from './store-health.ts'
import { type MarkContext, RENEW_MS } from './store-mark.ts'
import type { TokenStore } from './token-store.ts'

const LOOKUP_RETRY_MS = 250
/**
 * How long the store may take to store a position. It gets less time for a lookup: a failed lookup costs one position
 * query on the primary, but a position that is not stored costs one for every user.
 */
const STORED_WITHIN_MS = 500
const EXPIRED_WITHIN_MS = 5_000
/** At the start, the store's client may still be connecting. */
const RECHECK_MS = 1_000

/** The store has failed, was late, or was not asked because it is failing. It may well know the user. */
export const NO_ANSWER = 'no-answer'

export interface StoredPositionsOptions {
  readonly db?: string
  readonly log?: MarkContext['log']
  /** Default: there is no mark, and the store is always trusted. */
  readonly mark?: MarkContext | undefined
  /** See `PrimarySamples.after`. Default: no position is known. */
  readonly positionAfter?: (time: number) => Position | undefined
}

export class StoredPositions {
  readonly earlyReads: EarlyReads
  readonly #store: TokenStore
  readonly #clock: Clock
  readonly #timeoutMs: number
  readonly #health: StoreHealth
  readonly #backlog: StoreBacklog
  readonly #mark: MarkContext | undefined
  readonly #writer: MarkWriter | undefined
  readonly #reader: MarkReader | undefined
  readonly #positionAfter: StoredPositionsOptions['positionAfter']
  readonly #heldWrites = new Set<Promise<void>>()
  /** After a failed lookup, only one lookup per `LOOKUP_RETRY_MS` tries the store. `undefined`: the last one worked. */
  #nextLookUpAt: number | undefined
  /** The last call of {@link distrust}, in milliseconds since 1970. */
  #distrustedAt: number | undefined
  #renewal: Timer | undefined
  #isClosed = false

  constructor(store: TokenStore, clock: Clock, timeoutMs: number, options: StoredPositionsOptions = {}) {
    const { db = DEFAULT_NAME, log, mark, positionAfter } = options
    this.earlyReads = new EarlyReads(log)
    this.#store = store
    this.#clock = clock
    this.#timeoutMs = timeoutMs
    this.#health = new StoreHealth(db, clock, log)
    this.#backlog = new StoreBacklog(store, clock, this.#health)
    this.#mark = mark
    this.#positionAfter = positionAfter
    this.#writer = mark && new MarkWriter(mark)
    this.#reader = mark && new MarkReader(mark)
  }

  /** Tests the store and the mark's table in the background, and logs what is wrong with them. */
  start(): void {
    // If the primary does not answer now, the first use of the row prepares it.
    this.#mark?.row.prepare().catch(() => {})
    this.#store.check?.().catch(() => this.#clock.setTimer(() => this.#checkAgain(), RECHECK_MS))
  }

  /** Stores the position of a user's write. Resolves when the write may be acknowledged. Never rejects. */
  raise(user: string, position: Position): Promise<void> {
    return this.hold(this.#storeOrMark(user, position))
  }

  /** Makes {@link drain} wait for `storing`. */
  hold(storing: Promise<void>): Promise<void> {
    const held = storing.finally(() => this.#heldWrites.delete(held))
    this.#heldWrites.add(held)
    return held
  }

  /**
   * The store lacks a committed write, and will not get it. Resolves when that write may be acknowledged: from then on, every
   * {@link floor} includes it. A store without a mark serves only this process, so the time is enough. Never rejects.
   */
  async distrust(): Promise<void> {
    this.#distrustedAt = this.#clock.wallNow()
    await this.#writer?.cover().then(() => this.#keepMark())
  }

  /**
   * Stores a position that a read has learned, and removes `settled`, the positions of lost writes. A failure hides no
   * write, so it sets no mark. Never rejects.
   */
  async settle(user: string, position: Position, settled: Position): Promise<void> {
    const send = this.#backlog.add(user, position, settled)
    if (this.#backlog.isStoreDown || !(await this.#isStored(send))) await this.#backlog.retryLater()
  }

  /**
   * The user's stored position, which is complete only together with the {@link floor}. `undefined` when the store has answered
   * that it does not know the user. Never rejects.
   */
  async get(user: string): Promise<Position | typeof NO_ANSWER | undefined> {
    if (this.#backlog.isBehind) return NO_ANSWER
    const now = this.#clock.now()
    if (this.#nextLookUpAt !== undefined) {
      if (now < this.#nextLookUpAt) return NO_ANSWER
      this.#nextLookUpAt = now + LOOKUP_RETRY_MS
    }

    const lateError = () => new SlowLookup(`no answer within ${this.#timeoutMs} ms`)
    const answer = await settleWithin(this.#clock, this.#timeoutMs, () => this.#store.get(user), { lateError })
    if ('cause' in answer) {
      this.#nextLookUpAt = this.#clock.now() + LOOKUP_RETRY_MS
      this.#health.failed('get', answer.cause)
      return NO_ANSWER
    }

    this.#nextLookUpAt = undefined
    this.#health.worked()
    // A store in plain JavaScript may answer `null`.
    return answer.value?.join(this.#backlog.positionOf(user))
  }

  /** See {@link MarkReader.floor}. */
  floor(): Promise<Position | undefined> | Position | undefined {
    if (this.#reader !== undefined) return this.#reader.floor()
    return this.#distrustedAt === undefined ? Position.zero : this.#positionAfter?.(this.#distrustedAt)
  }

  /** Lets the store forget positions that every replica has applied. Never rejects. */
  async expire(applied: Position): Promise<void> {
    const { expire } = this.#store
    if (expire === undefined || this.#backlog.isBehind) return
    const expired = await settleWithin(this.#clock, EXPIRED_WITHIN_MS, () => expire.call(this.#store, applied))
    if ('cause' in expired) this.#health.failed('expire', expired.cause)
  }

  /** Resolves when the writes that are held now may be acknowledged. They need the primary until then. `undefined`: none is held. */
  drain(): Promise<unknown> | undefined {
    return this.#heldWrites.size === 0 ? undefined : Promise.all(this.#heldWrites)
  }

  close(): void {
    this.#isClosed = true
    this.#renewal?.cancel()
    this.#writer?.close()
    this.#backlog.close()
  }

  #checkAgain(): void {
    if (!this.#isClosed) this.#store.check?.().catch(cause => this.#health.failed('check', cause))
  }

  async #storeOrMark(user: string, position: Position): Promise<void> {
    const send = this.#backlog.add(user, position, Position.zero)
    if (!this.#backlog.isStoreDown && (await this.#isStored(send))) return

    const reported = this.#backlog.retryLater()
    this.#keepMark()
    await this.#writer?.cover()
    await reported
  }

  async #isStored(send: () => Promise<void>): Promise<boolean> {
    const withinMs = Math.max(STORED_WITHIN_MS, this.#timeoutMs)
    const answer = await settleWithin(this.#clock, withinMs, send, { skipsStandstill: true })
    if ('cause' in answer) this.#health.failed('raise', answer.cause)
    else this.#health.worked()
    return 'value' in answer
  }

  /** Renews the mark until the store has caught up, and until the primary has taken one that is owed. */
  #keepMark(): void {
    if (this.#isClosed || this.#writer === undefined) return
    this.#renewal ??= this.#clock.setTimer(() => {
      this.#renewal = undefined
      const owesMark = this.#distrustedAt !== undefined && this.#writer?.owesMark === true
      if (!this.#backlog.isBehind && !owesMark) return
      this.#writer?.renew()
      this.#keepMark()
    }, RENEW_MS / 2)
  }
}
