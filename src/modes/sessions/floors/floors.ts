/**
 * Holds a session's floors. A floor is a position of the primary that reads need although the session knows of no write there.
 *
 * - **The token store's** stands for writes that the store may lack (`store-mark.ts`).
 * - **That of expired tokens** stands for writes whose tokens the client has lost (`timed-floor.ts`).
 * - **That of a redirect** stands for the rows that its request has read (`redirect-floor.ts`).
 * - **That of other users** stands for what the client wrote before a change of user (`other-user-floor.ts`).
 * - **That of included objects** stands for writes that others have shared (`object-floor.ts`).
 *
 * Floors stay beside the session's own positions, because a join could not be undone. A read without a primary must be able to
 * leave them out (`fences/floors.ts`).
 */
import type { Position } from '../../../core/position/position.ts'
import type { Clock } from '../../../core/time/clock.ts'
import { type History, includesHistory, joinHistories } from '../token/history.ts'
import type { ObjectFloor } from './object-floor.ts'
import { joinRedirects, type Redirect } from './redirect-floor.ts'
import { laterOf, type PositionAfter, TimedFloor } from './timed-floor.ts'

export interface FloorContext {
  readonly clock: Clock
  readonly positionAfter?: PositionAfter | undefined
}

export class Floors {
  readonly #context: FloorContext
  #ofStore: History | undefined
  #timed: TimedFloor | undefined
  #redirect: Redirect | undefined
  /** The latest time of {@link timed} that is not that of {@link redirect}. 0: there is none. */
  #besideRedirect = 0
  #hasOtherUsers = false

  constructor(context: FloorContext) {
    this.#context = context
  }

  get isEmpty(): boolean {
    return this.#ofStore === undefined && this.#timed === undefined
  }

  /** The token store's floor. It is uncertain until the primary has reported its position. */
  get ofStore(): History | undefined {
    return this.#ofStore
  }

  /** One floor for expired tokens, redirects and other users: the latest time covers the earlier ones. */
  get timed(): TimedFloor | undefined {
    return this.#timed
  }

  /** A redirect that the client's next token must pass on. {@link timed} covers it. */
  get redirect(): Redirect | undefined {
    return this.#redirect
  }

  /**
   * A redirect that stands for all of {@link timed}. Its issue time stands still, or a chain of tokens would renew the floor for
   * good. But a later reason must change it: a receiver that has seen the same token before keeps the floor that it found then.
   */
  get asRedirect(): Redirect | undefined {
    const before = this.#besideRedirect
    return before === 0 ? this.#redirect : joinRedirects(this.#redirect, { issuedAt: Math.ceil(before), before })
  }

  /** Whether {@link timed} is for rows that this user has not written, which are not worth waiting for a silent primary. */
  get leavesSilentPrimary(): boolean {
    return this.#redirect !== undefined || this.#hasOtherUsers || this.#timed?.objects !== undefined
  }

  /** A copy with the same floors. It shares the primary's answer for {@link timed}, which holds for both. */
  fork(): Floors {
    const fork = new Floors(this.#context)
    fork.#ofStore = this.#ofStore
    fork.#timed = this.#timed
    fork.#redirect = this.#redirect
    fork.#besideRedirect = this.#besideRedirect
    fork.#hasOtherUsers = this.#hasOtherUsers
    return fork
  }

  /** Adds every floor of `other`. */
  include(other: Floors): void {
    this.addOfStore(other.#ofStore)
    this.#timed = laterOf(this.#timed, other.#timed)
    this.addRedirect(other.#redirect)
    this.#besideRedirect = Math.max(this.#besideRedirect, other.#besideRedirect)
    this.#hasOtherUsers ||= other.#hasOtherUsers
  }

  /** `history` with the token store's floor. */
  addStoreTo(history: History): History {
    return this.#ofStore === undefined ? history : joinHistories(history, this.#ofStore)
  }

  /** `history` with the floor for expired tokens and redirects, which is looked up anew for each read. */
  addTimedTo(history: History): History {
    return this.#timed?.addTo(history) ?? history
  }

  /** Only `CausalHistory` changes the store's floor, because it keeps the join with its own positions. */
  addOfStore(floor: History | undefined): void {
    if (floor !== undefined) this.#ofStore = this.addStoreTo(floor)
  }

  /** Applies `change` to the store's floor, and ends that floor if `own` includes it. */
  updateOfStore(own: History, change?: (floor: History) => History | undefined): void {
    const floor = this.#ofStore && change ? change(this.#ofStore) : this.#ofStore
    const addsNothing = floor === undefined || (!floor.uncertain && includesHistory(own, floor))
    this.#ofStore = addsNothing ? undefined : floor
  }

  /** Reads need a position that the primary reported after `time`, in milliseconds since 1970. */
  addAfter(time: number): void {
    this.#addBesideRedirect(this.#floorAfter(time))
  }

  #floorAfter(time: number): TimedFloor {
    const { clock, positionAfter } = this.#context
    return new TimedFloor(Math.min(time, clock.wallNow()), positionAfter)
  }

  #addBesideRedirect(floor: TimedFloor): void {
    this.#timed = laterOf(this.#timed, floor)
    this.#besideRedirect = Math.max(this.#besideRedirect, floor.before)
  }

  addRedirect(redirect: Redirect | undefined): void {
    if (redirect === undefined) return

    this.#redirect = joinRedirects(this.#redirect, redirect)
    this.#timed = laterOf(this.#timed, this.#floorAfter(redirect.before))
  }

  /** The client has written as other users before `time`, in milliseconds since 1970. */
  addOtherUsers(time: number | undefined): void {
    if (time === undefined) return

    this.#hasOtherUsers = true
    this.addAfter(time)
  }

  /** Reads need the writes that have been shared for these objects until now. */
  addObjects(objects: ObjectFloor): void {
    const { clock, positionAfter } = this.#context
    this.#addBesideRedirect(new TimedFloor(clock.wallNow(), positionAfter, { objects }))
  }

  /** Tokens need not pass the redirect on any more. This session's reads keep its floor. */
  endRedirect(): void {
    this.#besideRedirect = this.#timed?.before ?? 0
    this.#redirect = undefined
  }

  /** The primary has answered a query of this session with `position`. An object may have been included since it was sent. */
  noteAnswer(position: Position): void {
    if (!position.isZero) this.#timed?.withoutObjects?.noteAnswer(position)
  }
}
