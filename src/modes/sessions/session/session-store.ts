/**
 * One session's use of the token store: the lookup of its user's position, and the writes that it stores.
 * A session has one only if its database has a token store.
 *
 * **Example.** Ann writes at LSN 90 on her phone, which stores that position. Her laptop sends a token with LSN 80. Its
 * session looks her up before its first read, which then needs 90.
 */

import { MAX_OFFSET, Position } from '../../../core/position/position.ts'
import type { ScopeId } from '../../../core/position/scope-id.ts'
import type { CausalHistory } from '../state/causal-history.ts'
import type { SessionNeeds } from '../state/session-needs.ts'
import { NO_ANSWER, type StoredPositions } from '../store/stored-positions.ts'
import { allWrites, EMPTY_HISTORY, type History, joinHistories, UNCERTAIN_HISTORY } from '../token/history.ts'
import { storeMerged } from './store-merged.ts'

/** The part of a session that is used here. */
interface StoreOwner {
  readonly user: string | undefined
  readonly causal: CausalHistory
  readonly needs: SessionNeeds
  readonly onStoring: ((storing: Promise<void>) => void) | undefined
  latestPosition(): Promise<Position | undefined>
}

export class SessionStore {
  readonly #stored: StoredPositions
  readonly #owner: StoreOwner
  readonly #causal: CausalHistory
  /** That of the session of which the owner is a fork. */
  readonly #origin: SessionStore | undefined
  /** That of the request that has made the owner's request. */
  #outer: SessionStore | undefined
  /** Starts the lookup. A request defers it until a read needs the result, which is safe: a later result includes more. */
  #deferredLookup: (() => Promise<void>) | undefined
  /** Resolves when the store has responded for this user. Reads wait for it. */
  #lookupInFlight: Promise<void> | undefined
  /**
   * The store has answered that it does not know the user, so the session stores the primary's position as soon as it has that.
   * After a failed lookup, doing so would raise a valid entry, and keep the user off the replicas for as long as they lag.
   */
  #isUnknownToStore = false
  /** Whether a write without scopes has given the session a position that includes the store's. */
  #coversStored = false
  /** Includes the writes of this session and its forks, for a user who is identified later. */
  #written = Position.zero
  /** Likewise, the writes of merged tokens and sessions. */
  #merged: History | undefined
  #lookedUp: Position | undefined
  #storing: Promise<void> | undefined

  constructor(stored: StoredPositions, owner: StoreOwner, origin: SessionStore | undefined) {
    this.#stored = stored
    this.#owner = owner
    this.#causal = owner.causal
    this.#origin = origin
    if (origin === undefined) return

    this.#shareLookup(origin)
    if (!origin.#hasDeferredLookup) void this.startLookup()
  }

  get #hasDeferredLookup(): boolean {
    return this.#deferredLookup !== undefined
  }

  /** Whether the store may have a later position than the session, because the lookup has not started. */
  get mayHaveLaterPosition(): boolean {
    return this.#hasDeferredLookup && !this.#coversStored
  }

  /** The position that the lookup has found. `undefined` also if that may include a write that the session knows of. */
  get lookedUpOnly(): Position | undefined {
    return this.#written.isZero && this.#merged === undefined ? this.#lookedUp : undefined
  }

  /** Resolves when the store has the writes of {@link storeEarlierWrites} and {@link storeMerged}. `undefined`: it has them. */
  get storing(): Promise<void> | undefined {
    return this.#storing
  }

  /** Fetches the position of the session's user, if there is one. In a request, that waits for {@link startLookup}. */
  lookUpUser(): void {
    const { user, needs } = this.#owner
    if (user === undefined) return

    this.#deferredLookup = () => this.#lookUp(user)
    if (needs.request === undefined) void this.startLookup()
  }

  /** The session's request runs inside that of `outer`. It gets the result of that lookup, and stores writes for that user too. */
  nestIn(outer: SessionStore | undefined): void {
    this.#outer = outer
    if (outer !== undefined) this.#shareLookup(outer)
  }

  /** Starts a deferred lookup, and resolves when it has finished. `undefined`: there is nothing to wait for. Never rejects. */
  startLookup(): Promise<void> | undefined {
    const start = this.#deferredLookup
    this.#deferredLookup = undefined
    if (start !== undefined) this.#lookupInFlight = start()
    return this.#lookupInFlight
  }

  /**
   * Applies the result of another session's lookup to this session too. If this session has deferred a lookup for a
   * different user, it keeps that one and becomes uncertain, so the primary's position replaces the other result.
   */
  #shareLookup(other: SessionStore): void {
    const awaitsStore = other.#hasDeferredLookup || other.#lookupInFlight !== undefined
    if (!awaitsStore) return

    if (this.#hasDeferredLookup && other.#owner.user !== this.#owner.user) this.#causal.doubt()

    this.#deferredLookup ??= async () => {
      await other.startLookup()
      this.#causal.includeLookup(other.#causal)
      this.#lookupInFlight = undefined
    }
  }

  async #lookUp(user: string): Promise<void> {
    const readingFloor = this.#stored.floor()
    const position = await this.#stored.get(user)

    if (position === undefined || position === NO_ANSWER) {
      // The store failed, or no longer knows the user, who may therefore have written anywhere. The client's token does
      // not help, because it may be older than a write on another device.
      this.#isUnknownToStore = position === undefined
      this.#allowForUnstoredWrites()
    } else {
      const floor = await readingFloor
      this.#lookedUp = position
      // Even a position that is not trusted may reveal a write that a failover has lost.
      this.#causal.joinAsOf(undefined, { ...EMPTY_HISTORY, writes: position })
      this.#causal.addStoreFloor(floor === undefined ? UNCERTAIN_HISTORY : { ...EMPTY_HISTORY, writes: floor })
    }
    this.#lookupInFlight = undefined
  }

  /** With commit wait no read settles the session, and a floor keeps that uncertainty out of the client's token. */
  #allowForUnstoredWrites(): void {
    if (this.#owner.needs.guarantee === 'commit-wait') this.#causal.addStoreFloor(UNCERTAIN_HISTORY)
    else this.#causal.doubt()
  }

  /** Stores the position of a write of this session itself. Resolves when the write may be acknowledged. Never rejects. */
  storeWrite(position: Position): Promise<void> | undefined {
    return this.#storeWrite(position, undefined)
  }

  /** Call it for each write of this session itself, but not for those of its forks. */
  noteOwnWrite(scopes: readonly ScopeId[] | undefined): void {
    this.#coversStored ||= !scopes?.length
  }

  /** An inner request may not know the user of the outer one, and a fork may be older than its origin's `identify()`. */
  #storeWrite(position: Position, storedFor: string | undefined): Promise<void> | undefined {
    const { user } = this.#owner
    this.#written = this.#written.join(position)
    const own = user === undefined || user === storedFor ? undefined : this.#stored.raise(user, position)

    const parent = this.#parent
    if (parent === undefined) return own
    return parent.#storeWrite(position, user)?.then(() => own) ?? own
  }

  /** Stores the writes so far for a user who is about to be identified, and holds the response until that is done. */
  storeEarlierWrites(user: string): void {
    const lacksPosition = this.#causal.history.writes.entries.some(({ offset }) => offset === MAX_OFFSET)
    if (lacksPosition) {
      this.#holdResponse(this.#owner.latestPosition().then(latest => this.#stored.raise(user, latest ?? this.#written)))
    } else if (!this.#written.isZero) {
      this.#holdResponse(this.#stored.raise(user, this.#written))
    }
    if (this.#merged !== undefined) this.#storeMergedFor(user, this.#merged)
  }

  /** Stores writes that were made elsewhere for this session, and holds the response until that is done. */
  storeMerged(merged: History, storedFor?: string): void {
    if (!merged.uncertain && allWrites(merged).isZero) return

    const { user } = this.#owner
    this.#merged = joinHistories(this.#merged ?? merged, merged)
    if (user !== undefined && user !== storedFor) this.#storeMergedFor(user, merged)
    this.#parent?.storeMerged(merged, user)
  }

  #storeMergedFor(user: string, merged: History): void {
    const latestPosition = () => this.#owner.latestPosition()
    this.#holdResponse(this.#stored.hold(storeMerged(merged, { user, stored: this.#stored, latestPosition })))
  }

  /** Whether both sessions stem from the same one, as its forks or inner requests. That one has stored the writes of both. */
  isRelatedTo(other: SessionStore | undefined): boolean {
    return other !== undefined && this.#root === other.#root
  }

  get #parent(): SessionStore | undefined {
    return this.#outer ?? this.#origin
  }

  get #root(): SessionStore {
    const parent = this.#parent
    return parent === undefined ? this : parent.#root
  }

  /** Extends {@link storing} until `stored` has resolved, here and in the origin of a fork. */
  #holdResponse(stored: Promise<void>): void {
    const storing = Promise.all([this.#storing, stored]).then(() => {
      if (this.#storing === storing) this.#storing = undefined
    })
    this.#storing = storing

    this.#owner.onStoring?.(storing)
    if (this.#origin !== undefined) this.#origin.#holdResponse(storing)
  }

  /** The primary's `position` has replaced the positions `settled` in the session: see `CausalHistory.settle`. */
  settle(position: Position, settled: Position): void {
    if (settled.isZero && !this.#isUnknownToStore) return

    // The token store keeps all positions on the timeline that the primary writes now. None of them is a placeholder.
    // They may come from other devices, and be later than `position`.
    const left = Position.of(settled.entries.filter(({ lineage }) => position.offsetIn(lineage) === undefined))
    void this.replace(left, position)
  }

  /** Replaces `old` by `position` in the user's entry. Never rejects. */
  replace(old: Position, position: Position): Promise<void> | undefined {
    const { user } = this.#owner
    return user === undefined ? undefined : this.#stored.settle(user, position, old)
  }
}
