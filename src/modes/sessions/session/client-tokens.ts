/**
 * Accepts the tokens that a session is given, and issues its new ones. `db.explain()` uses it too, so that it reads a token
 * exactly as a session does.
 *
 * **Example.** Ann's request brings tokens with LSN 70 and 80, so its history begins at 80. After a write at 90, the history
 * differs from what was received, and the response brings a new token.
 */
import { DEFAULT_NAME, publish } from '../../../core/events/events.ts'
import { isTokenless } from '../../../core/position/guarantee.ts'
import type { Position } from '../../../core/position/position.ts'
import { inheritedRedirect, type Redirect } from '../floors/redirect-floor.ts'
import type { TimedFloor } from '../floors/timed-floor.ts'
import type { SessionOptions } from '../needs/session-options.ts'
import { type CausalHistory, SOMEWHERE } from '../state/causal-history.ts'
import type { SessionNeeds } from '../state/session-needs.ts'
import type { SharedBySessions } from '../state/shared-by-sessions.ts'
import type { ConsistencyToken } from '../token/codec.ts'
import {
  allWrites,
  EMPTY_HISTORY,
  type History,
  joinHistories,
  sameHistory,
  UNCERTAIN_HISTORY,
  withoutPastLateWrites,
} from '../token/history.ts'
import { type AcceptedTokens, type AcceptOptions, acceptTokens } from './accept-tokens.ts'

/** How far the clock of the host that reads a token may be ahead, without ending its late writes too early. */
const CLOCKS_MAY_DIFFER_MS = 5_000

const NO_TOKENS: AcceptedTokens = Object.freeze({
  history: EMPTY_HISTORY,
  issuedAt: undefined,
  redirect: undefined,
  otherUsersBefore: undefined,
  accepted: [],
  ofUser: false,
  ofSomebody: false,
  hasOtherUsers: false,
})

export type TokenContext = Pick<
  SharedBySessions<never>,
  'db' | 'codec' | 'clock' | 'hasRegions' | 'region' | 'hasPrimary' | 'isAppliedByAll' | 'missSecret'
>

/** The part of a session that is used here. */
export interface TokenOwner {
  readonly user: string | undefined
  /** Whether the token store has the positions of the user's other devices. */
  readonly isStored: boolean
  /** Whether the token store may have a later position than the session, because the lookup has not started. */
  readonly mayLackStored: boolean
  /** See `SessionStore.lookedUpOnly`. */
  readonly lookedUpOnly?: Position | undefined
  readonly causal: CausalHistory
  readonly needs: Pick<SessionNeeds, 'guarantee' | 'request' | 'usesTokens'>
}

interface Issued {
  readonly of: History
  readonly redirect: Redirect | undefined
  readonly text: ConsistencyToken
}

export class ClientTokens {
  readonly #context: TokenContext
  readonly #owner: TokenOwner
  readonly #causal: CausalHistory
  readonly #issuers: SessionOptions['issuers']
  #brought: Pick<AcceptedTokens, 'accepted' | 'ofSomebody' | 'ofUser'> = NO_TOKENS
  /** See {@link allowForExpired}. */
  #covered: readonly ConsistencyToken[] | undefined
  /** The positions that the session began with. If they have changed since, the client needs a new token. */
  #received: History
  #receivedRedirect: Redirect | undefined
  /** Whether the session has fetched the primary's position. That position includes all earlier writes of the user. */
  #hasPrimaryPosition = false
  /** Whether this is a fork that began with more than the tokens, such as a write of its origin. */
  #hasInherited = false
  #issued: Issued | undefined
  /** What {@link forJob} has returned last. An answer that only repeats it adds nothing. */
  #passedOn: Issued | undefined
  /** Whether the client also holds tokens of other users. */
  #hasOtherUsers = false

  constructor(context: TokenContext, owner: TokenOwner, issuers?: SessionOptions['issuers']) {
    this.#context = context
    this.#owner = owner
    this.#causal = owner.causal
    this.#issuers = issuers
    this.#received = owner.causal.carried
    this.#receivedRedirect = owner.causal.redirect
  }

  /** The tokens of `owner`, a fork that has just been made. It has the same tokens, and has not changed yet. */
  forkFor(owner: TokenOwner): ClientTokens {
    const fork = new ClientTokens(this.#context, owner, this.#issuers)
    fork.#brought = this.#brought
    fork.#covered = this.#covered
    fork.#hasInherited = this.#hasInherited || this.#hasNewHistory
    return fork
  }

  /** The accepted tokens with which the session began. The session's positions include theirs. */
  get accepted(): readonly ConsistencyToken[] {
    return this.#brought.accepted
  }

  /** Whether the session began with a token that is bound to a user, while the session's own user is not known. */
  get isOfSomebody(): boolean {
    return this.#brought.ofSomebody
  }

  /** Whether a valid token has come. With a known user, only that user's token counts. */
  get hasToken(): boolean {
    return this.#owner.user === undefined ? this.accepted.length > 0 : this.#brought.ofUser
  }

  /** Whether nothing but the request's credentials suggests that the client has written. */
  get hasOnlyCredentials(): boolean {
    const { user, needs } = this.#owner
    const isUnknown = user === undefined && this.accepted.length === 0 && !this.#causal.hasWritten
    return isUnknown && !isTokenless(needs.guarantee) && needs.request?.hasCredentials === true
  }

  /** Whether the session has fetched the primary's position because its request has credentials, but no token and no user. */
  get wasSettledForCredentials(): boolean {
    const { user, needs } = this.#owner
    return this.#hasPrimaryPosition && user === undefined && this.accepted.length === 0 && needs.request?.hasCredentials === true
  }

  /** Begins the session's history with the client's tokens. Call it once, before the session is used. */
  accept(tokens: unknown, options: Pick<AcceptOptions, 'onRefused' | 'isDryRun'>): void {
    const brought = this.#open(tokens, options)
    const staysEmpty = brought === NO_TOKENS && this.#owner.user === undefined && !this.hasOnlyCredentials
    if (staysEmpty) return

    this.#brought = brought
    this.#hasOtherUsers = brought.hasOtherUsers
    this.#received = this.hasOnlyCredentials ? UNCERTAIN_HISTORY : this.#withOtherDevices(brought.history, brought.ofUser)
    this.#receivedRedirect = brought.redirect

    this.#causal.begin(this.#received)
    this.#causal.floors.addRedirect(brought.redirect)
    this.#causal.floors.addOtherUsers(brought.otherUsersBefore)
    this.#causal.noteTokens(brought.issuedAt, brought.history.uncertain)
    this.noteUnsure(this.#received, this.#isOnNewDevice)

    const accepted = brought.accepted.length
    if (accepted > 0 && !options.isDryRun) {
      publish('tidemark:token', () => ({ db: this.#db, issued: 0, accepted, merged: accepted - 1 }))
    }
  }

  /**
   * Checks the accepted tokens again, for example for a user who has just been identified. A session whose positions have
   * changed keeps all of them. Returns the history of the tokens that still count.
   */
  acceptAgain(): History {
    const isAsBegun = !this.#hasInherited && !this.#hasNewHistory
    const left = this.#open(this.accepted, { covered: this.#covered })
    this.#brought = left
    this.#hasOtherUsers ||= left.hasOtherUsers
    this.#causal.floors.addOtherUsers(left.otherUsersBefore)

    if (isAsBegun) this.#causal.begin(left.history)
    this.#causal.revise(own => this.#withOtherDevices(own, left.ofUser || this.#hasPrimaryPosition))
    if (isAsBegun) this.#received = this.#causal.history

    this.noteUnsure(left.history, this.#isOnNewDevice)
    return left.history
  }

  /**
   * The client may have had tokens that have expired. Their writes were acknowledged before the time `before`, in
   * milliseconds since 1970: see `timed-floor.ts`. Call this before the session is used.
   *
   * `covered`: old tokens whose uncertainty must not fail a read during an outage. Their responses may have written until now,
   * so only a floor of the present replaces it. A read that has to go without that floor says `eventual`.
   */
  allowForExpired(before: number, covered: readonly ConsistencyToken[] = []): void {
    // Otherwise forged cookies could cause position queries.
    if (this.accepted.length === 0) return

    const { clock, hasRegions } = this.#context
    const causal = this.#causal
    // An unknown write may be in another region, about which the floor says nothing.
    const covers = covered.length > 0 && causal.history.uncertain && !hasRegions && this.#context.hasPrimary?.() === false
    causal.floors.addAfter(covers ? clock.wallNow() : before)
    if (!covers) return

    this.#covered = [...(this.#covered ?? []), ...covered]
    causal.noteTokens(causal.grewAt, this.acceptAgain().uncertain)
  }

  /** Adds the positions of a token from a job or another service, whichever user it is bound to, and returns them. */
  merge(token: ConsistencyToken): History {
    const { codec, hasRegions } = this.#context
    const opened = acceptTokens([token], undefined, codec, this.#db, { isLocal: () => !hasRegions })
    const history = opened.accepted.length > 0 ? opened.history : UNCERTAIN_HISTORY

    this.#causal.joinAsOf(opened.issuedAt, history)
    if (opened.redirect?.issuedAt !== this.#passedOn?.redirect?.issuedAt) this.#causal.floors.addRedirect(opened.redirect)
    this.noteUnsure(history)
    return history
  }

  /** Whether a merged token is the client's, or has only the writes that this session has passed on. */
  isOwn(token: ConsistencyToken, merged: History): boolean {
    const passedOn = this.#passedOn
    if (this.accepted.includes(token) || token === passedOn?.text) return true
    return passedOn !== undefined && !merged.uncertain && allWrites(merged).compare(allWrites(passedOn.of)) === 'equal'
  }

  /**
   * Adds the writes of `other`, the same request's session in another database object. The client gets them in that session's
   * token, so known positions cause no second token. They count as inherited, or `identify()` would drop them.
   */
  includeWritesOf({ own, isInDoubt, grewAt }: CausalHistory): void {
    const causal = this.#causal
    // Any other uncertainty is about the client's earlier writes, which this session allows for itself.
    const written = isInDoubt ? own : { ...own, uncertain: false }
    this.#hasInherited = true
    this.noteUnsure(written)

    if (written.uncertain) {
      causal.joinAsOf(grewAt, written)
      return
    }
    this.#received = joinHistories(this.#received, written)
    causal.revise(before => joinHistories(before, written))
    causal.noteTokens(grewAt, causal.isInDoubt)
  }

  /** The primary has answered a query of the session with `position`. */
  notePrimaryPosition(position: Position): void {
    this.#hasPrimaryPosition ||= !position.isZero
  }

  /** Notes whether the user may have written in other regions, at positions that the first argument lacks. */
  noteUnsure({ uncertain, writes }: History, isOnNewDevice = false): void {
    const isUnsure = uncertain || isOnNewDevice || writes.includes(SOMEWHERE)
    if (this.#context.hasRegions && isUnsure) this.#causal.becomeUnsureOfRemote()
  }

  #open(tokens: unknown, options: AcceptOptions): AcceptedTokens {
    if (tokens === undefined || (Array.isArray(tokens) && tokens.length === 0)) return NO_TOKENS

    const { codec, hasRegions, region = '' } = this.#context
    if (!hasRegions) return acceptTokens(tokens, this.#owner.user, codec, this.#db, options)

    // A floor says nothing about what a redirect has seen in another region.
    const isLocal = (issuedAt: number) => this.#issuers?.wasIssuedIn(region, issuedAt) === true
    return acceptTokens(tokens, this.#owner.user, codec, this.#db, { ...options, isLocal })
  }

  /**
   * A known user may have written on another device. Unless the token store tells the user's position, the session therefore
   * becomes uncertain. Exception (`isCertain`): a token of this user, or an answer of the primary, proves that no write is missing.
   */
  #withOtherDevices(brought: History, isCertain: boolean): History {
    const history = withoutPastLateWrites(brought, this.#context.clock)
    if (this.#owner.user === undefined || this.#owner.isStored) return history
    return isCertain ? history : joinHistories(history, UNCERTAIN_HISTORY)
  }

  /** The user is known, and has no token on this device. */
  get #isOnNewDevice(): boolean {
    return this.#owner.user !== undefined && !this.#brought.ofUser
  }

  get #db(): string {
    return this.#context.db ?? DEFAULT_NAME
  }

  /** Whether the client needs a new token. */
  get areOutdated(): boolean {
    // No other process could read the token, and none needs it. But the token of an in-doubt commit must be replaced.
    const needsNoToken = this.#context.missSecret !== undefined && !this.#owner.needs.usesTokens && this.accepted.length === 0
    const isNew = this.#isNew(this.#withoutLookup(this.#causal.carried)) || this.#settlingFloor !== undefined
    return !needsNoToken && (isNew || this.#causal.redirect !== this.#receivedRedirect)
  }

  /**
   * The floor that has replaced the uncertainty of the client's tokens, once the primary has reported it: see
   * {@link allowForExpired}. An idle process takes that way without an outage too, and must then replace those tokens, as any other
   * process does. That is as sound as a position query of the session, because the floor is from after the request began.
   */
  get #settlingFloor(): TimedFloor | undefined {
    if (!this.#covered?.some(token => this.accepted.includes(token))) return undefined

    const timed = this.#causal.floors.timed?.withoutObjects
    return timed?.floor === undefined ? undefined : timed
  }

  get #hasNewHistory(): boolean {
    return this.#isNew(this.#causal.carried)
  }

  #isNew(carried: History): boolean {
    // If the session began uncertain, one more write of unknown position changes nothing visible. It still needs a new
    // token: another response, which knows nothing of this write, may replace the old token by a certain one.
    return !sameHistory(carried, this.#received) || (carried.uncertain && this.#causal.doubts > 0)
  }

  /**
   * Leaves the stored position out of the token of a client that acts for several users, if nothing else has raised the writes.
   * That position may be a teammate's write, and would set a floor for the client's other users (`other-user-floor.ts`). This
   * user's next request looks it up again. A user's first token keeps it, because that token makes the user known to the others.
   */
  #withoutLookup(history: History): History {
    if (!this.#hasOtherUsers || !this.#brought.ofUser || history.uncertain) return history
    const lookedUp = this.#owner.lookedUpOnly
    if (lookedUp === undefined) return history

    const without = { ...this.#received, reads: history.reads }
    return sameHistory(history, joinHistories(without, { ...EMPTY_HISTORY, writes: lookedUp })) ? without : history
  }

  /** Makes the session's tokens cover what it writes in the next `ms` milliseconds: see `History.lateUntil`. */
  expectLateWrites(ms: number): void {
    this.#causal.join({ ...EMPTY_HISTORY, lateUntil: Math.ceil(this.#context.clock.wallNow() + ms + CLOCKS_MAY_DIFFER_MS) })
  }

  /** The token for the user's next request, which asks the token store itself. */
  forClient(): ConsistencyToken {
    const history = this.#withoutLookup(this.#causal.forClient)
    return this.#withRedirect(this.#settlingFloor?.addTo(history) ?? history)
  }

  /** The token for a job or another service, with every floor. */
  forJob(): ConsistencyToken {
    const token = this.#encodeForJob()
    this.#passedOn = this.#issued
    return token
  }

  #encodeForJob(): ConsistencyToken {
    const { history, floors, forToken } = this.#causal
    // A job may not know the user, so it cannot make up for a lookup that this request has deferred.
    if (this.#owner.mayLackStored) return this.encode(joinHistories(history, UNCERTAIN_HISTORY))

    const redirect = this.#floorAsRedirect
    return redirect === undefined ? this.encode(floors.addTimedTo(forToken)) : this.encode(forToken, redirect)
  }

  /**
   * A floor that is not worth waiting for travels as a redirect's does. As a position it would count as a write,
   * for which the receiver would wait on a silent primary. A reader in another region could not find the floor.
   */
  get #floorAsRedirect(): Redirect | undefined {
    const { floors, forToken } = this.#causal
    const { timed } = floors
    if (timed === undefined || !floors.leavesSilentPrimary || this.#context.hasRegions) return undefined
    if (timed.areCoveredBy(forToken)) return undefined

    // A position that all replicas have needs no primary. The receiver of a flag would first need a later one.
    const { floor } = timed
    return floor !== undefined && this.#context.isAppliedByAll?.(floor, timed.before) ? undefined : floors.asRedirect
  }

  /** The two parts of {@link forJob}, if its floor for expired tokens could fail a read: see `expired-note.ts`. */
  withoutTimedFloor(): { readonly token: ConsistencyToken; readonly before: number } | undefined {
    const { floors, forToken } = this.#causal
    const { timed } = floors
    // The floor of a receiver in another region would say nothing about the writes in this one.
    if (timed === undefined || this.#context.hasRegions || this.#owner.mayLackStored) return undefined
    if (this.#floorAsRedirect !== undefined) return undefined

    const isHarmless = timed.areCoveredBy(forToken) || (timed.floor !== undefined && this.#context.hasPrimary?.() !== false)
    return isHarmless ? undefined : { token: this.#withRedirect(forToken), before: timed.before }
  }

  /** A token of the session's user with exactly `history`. The same arguments give the same text as last time. */
  encode(history: History, redirect?: Redirect): ConsistencyToken {
    if (this.#issued?.of !== history || this.#issued.redirect !== redirect) {
      const boundTo = this.#owner.user
      const options = redirect === undefined ? { boundTo } : { boundTo, isOfRedirect: true, issuedAt: redirect.issuedAt }
      this.#issued = { of: history, redirect, text: this.#context.codec.encode(history, options) }
      publish('tidemark:token', () => ({ db: this.#db, issued: 1, accepted: 0, merged: 0 }))
    }
    return this.#issued.text
  }

  #withRedirect(history: History): ConsistencyToken {
    return this.encode(history, inheritedRedirect(this.#causal.floors, history, this.#owner.needs.guarantee))
  }
}
