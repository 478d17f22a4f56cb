/**
 * A session: what one user has written and read, who the user is, and which tokens the session began with.
 *
 * **Example.** Ann's request brings a token with LSN 80, and writes at 90. Its later reads need 90, and its response
 * brings a new token.
 *
 * **Read in this order:** `public-session.ts`, this file, `causal-history.ts`, `floors.ts`, `client-tokens.ts`,
 * `request-needs.ts`, `session-store.ts`.
 */

import { DEFAULT_NAME, publish } from '../../../core/events/events.ts'
import type { Outcome } from '../../../core/events/outcome.ts'
import type { Caller } from '../../../core/fairness/fair-queue.ts'
import type { Guarantee } from '../../../core/position/guarantee.ts'
import { Position } from '../../../core/position/position.ts'
import type { ScopeId } from '../../../core/position/scope-id.ts'
import type { Ladder } from '../../../core/routing/ladder.ts'
import type { ReadFacts, ReadNeeds } from '../../../core/seam/read-needs.ts'
import type { WritePolicy } from '../../../core/seam/write-policy.ts'
import { GUARANTEE } from '../../../core/support/kinds.ts'
import { checkOptions } from '../../../core/support/options.ts'
import { Bookmark } from '../../bookmarks/bookmark.ts'
import type { Author } from '../../session-cache/session-cache.ts'
import { readNeeds, type SessionFacts } from '../needs/request-needs.ts'
import { SESSION_OPTIONS, type SessionOptions } from '../needs/session-options.ts'
import { CausalHistory } from '../state/causal-history.ts'
import type { Freshness } from '../state/freshness.ts'
import { Identity } from '../state/identity.ts'
import type { LastWrite } from '../state/last-write.ts'
import { PutOrigins } from '../state/put-origins.ts'
import { ServedReads } from '../state/served-reads.ts'
import { SessionFamily } from '../state/session-family.ts'
import { SessionNeeds } from '../state/session-needs.ts'
import type { SharedBySessions } from '../state/shared-by-sessions.ts'
import { type UserId, userOf } from '../state/user-id.ts'
import type { ConsistencyToken, TokenCodec } from '../token/codec.ts'
import { allWrites, type History } from '../token/history.ts'
import { ClientTokens } from './client-tokens.ts'
import { delaySettling } from './delay-settling.ts'
import { includeWritesTo } from './include-writes-to.ts'
import type { Session as PublicSession } from './public-session.ts'
import { SessionStore } from './session-store.ts'

export type { SessionOptions }
export type SessionContext = SharedBySessions<Session>

/** The tokens that came with a user's request: none, one, or several to be joined. */
export type Tokens = ConsistencyToken | readonly ConsistencyToken[] | undefined

/** `isWrite`: see `Session.wrote`. */
type WriteListener = (isWrite: boolean) => void

/** Applications see only the interface that this class implements, and authors of engines only `base-session.ts`. */
export class Session implements PublicSession {
  readonly causal: CausalHistory
  readonly needs: SessionNeeds
  readonly clientTokens: ClientTokens
  readonly served = new ServedReads()
  readonly writePolicy: WritePolicy | undefined
  /** See {@link SessionOptions}. */
  readonly quiet: boolean
  lastWrite: LastWrite | undefined
  /** Whether this session may send statements yet: see `Admission`. */
  admitted: true | Promise<unknown> | undefined
  /** Called when {@link storing} begins. The response must not leave before it has resolved. */
  onStoring: ((storing: Promise<void>) => void) | undefined
  /** Whether the present work is not this session's, although it runs within `run`. Default: it always is. */
  isSuspended: (() => boolean) | undefined
  /** Where the session and its forks have read. No token carries it. */
  readonly bookmark: Bookmark
  readonly family: SessionFamily
  /** On this process's clock. */
  readonly openedAt: number
  readonly #context: SessionContext
  /** `undefined`: the database has no token store. */
  readonly #store: SessionStore | undefined
  readonly #identity: Identity
  /** The session of which this one is a fork. */
  readonly #origin: Session | undefined
  #putOrigins: PutOrigins | undefined
  #writeListeners: WriteListener[] | undefined
  #ended = false
  #hasReportedWrite = false
  /** The session of the request that has made this session's request, in the same process. */
  #outer: Session | undefined

  constructor(context: SessionContext, tokens: Tokens, options: SessionOptions, origin?: Session) {
    checkOptions('session()', options, SESSION_OPTIONS)

    this.#context = context
    this.#origin = origin
    this.openedAt = context.clock.now()
    this.writePolicy = options.writePolicy
    this.quiet = options.quiet ?? false

    this.needs = new SessionNeeds(context, options, origin?.needs)
    this.#identity = origin === undefined ? new Identity(userOf(options.user), options.address) : origin.#identity.fork()
    this.causal = origin?.causal.fork() ?? new CausalHistory(context)
    this.bookmark = origin?.bookmark ?? new Bookmark()
    this.family = origin?.family ?? new SessionFamily()
    this.clientTokens = origin?.clientTokens.forkFor(this) ?? new ClientTokens(context, this, options.issuers)

    const originStore = origin === undefined ? undefined : origin.#store
    this.#store = context.stored && new SessionStore(context.stored, this, originStore)

    if (origin === undefined) {
      const { ignoredTokens } = context
      this.clientTokens.accept(tokens, {
        onRefused: (token, reason) => ignoredTokens?.note(token, reason, options, this.guarantee),
      })
      this.#store?.lookUpUser()
    } else {
      this.admitted = true
    }
  }

  get user(): string | undefined {
    return this.#identity.user
  }

  get ladder(): Ladder | undefined {
    return this.needs.ladder
  }

  get history(): History {
    return this.causal.history
  }

  get guarantee(): Guarantee {
    return this.needs.guarantee
  }

  setGuarantee(guarantee: Guarantee): void {
    checkOptions('setGuarantee()', { guarantee }, { guarantee: GUARANTEE }, 'guarantee')
    this.choose(guarantee, this.needs.request?.isOver ? 'after-request' : 'in-request')
  }

  choose(guarantee: Guarantee, chosen: SessionFacts['chosen']): void {
    this.needs.choose(guarantee, chosen)
    if (this.clientTokens.hasOnlyCredentials && !this.history.uncertain) this.causal.doubt()
  }

  /** What a read needs that begins now. */
  needsOf(read?: ReadFacts): ReadNeeds {
    const { request, guarantee, chosen, writesBack } = this.needs
    const { hasToken } = this.clientTokens
    const { hasWritten } = this.causal
    const hasUser = this.user !== undefined
    const hasLateWrites = this.history.lateUntil !== undefined

    const facts = { guarantee, chosen, writesBack, hasUser, hasToken, isStored: this.isStored, hasWritten, hasLateWrites }
    return readNeeds(request, facts, read)
  }

  get lastOutcome(): Outcome | undefined {
    return this.served.last
  }

  set lastOutcome(outcome: Outcome | undefined) {
    const isLatest = outcome?.guarantee === 'latest'
    if (isLatest || outcome?.reason !== undefined) this.needs.request?.noteFreshRead?.(isLatest && this.#isLatestRequested)

    this.served.last = outcome
    this.served.hasUsedOtherPool ||= outcome !== undefined && outcome.reason !== 'primary-pool'
    this.served.gaveLess ||= outcome?.guarantee === 'eventual'
  }

  /** For a read that was `latest`: whether the application has requested that, rather than a precaution of Tidemark. */
  get #isLatestRequested(): boolean {
    const { needs } = this
    if (needs.guarantee === 'latest') return needs.chosen !== undefined
    return !needs.mayWrite && this.needsOf().guarantee !== 'latest'
  }

  get freshness(): Freshness {
    return this.served.freshness
  }

  get readAt(): Position | undefined {
    return this.served.at ?? undefined
  }

  get readStaleMs(): number {
    return this.served.staleMs
  }

  /** See `Identity.author`. */
  get author(): Author {
    return this.#identity.author
  }

  get putOrigins(): PutOrigins {
    this.#putOrigins ??= new PutOrigins(this.#origin?.putOrigins)
    return this.#putOrigins
  }

  /** See `Identity.caller`. */
  get caller(): Caller {
    return this.#identity.caller
  }

  identify(user: UserId): Promise<void> {
    const id = userOf(user)
    checkOptions('identify()', { user: id }, { user: SESSION_OPTIONS.user })

    if (id !== undefined && id !== this.user) this.#setUser(id)
    return this.storing ?? Promise.resolve()
  }

  includeWritesTo(object: string): Promise<void> {
    return includeWritesTo(this, object, this.#context)
  }

  /** The session from which this one descends, by forks and inner requests. */
  get root(): Session {
    return (this.#outer ?? this.#origin)?.root ?? this
  }

  /** Whether this session, a fork, an inner request or another service may have committed a write for it. */
  get mayHaveCommitted(): boolean {
    return this.#hasReportedWrite || !this.needs.recordsWrites
  }

  /** Resolves when the token store has the writes for {@link identify} and {@link merge}. `undefined`: it has them. */
  get storing(): Promise<void> | undefined {
    return this.#store?.storing
  }

  /** Delays a promise of this session's work until the token store has the work's writes. Other results stay as they are. */
  afterStoring<R>(result: R): R {
    const mustWait = this.#store !== undefined && result instanceof Promise
    return mustWait ? (delaySettling(result, () => this.storing) as R) : result
  }

  #setUser(user: string): void {
    if (this.#hasReadTooEarly) this.#context.stored?.earlyReads.note(this.needs.request?.route)

    this.#store?.storeEarlierWrites(user)
    this.#identity.setUser(user)
    this.clientTokens.acceptAgain()
    this.#store?.lookUpUser()

    if (this.#outer !== undefined) this.#includeOuter(this.#outer)
  }

  /** See `early-reads.ts`. After a write, or with another guarantee, later reads would need the primary's position anyway. */
  get #hasReadTooEarly(): boolean {
    const couldUseStore = this.guarantee === 'read-your-writes' && this.lastWrite === undefined
    return couldUseStore && this.served.hasUsedOtherPool && this.clientTokens.wasSettledForCredentials
  }

  /** The name of this process's region. `undefined` unless other regions take writes too. */
  get region(): string | undefined {
    return this.#context.hasRegions ? (this.#context.region ?? '') : undefined
  }

  /** This session's request runs inside that of `outer`. It sees the writes of `outer`, and gives its own back. */
  nestIn(outer: Session): void {
    this.#outer = outer
    this.family.shareRequestBookmark(outer.family)
    this.#includeOuter(outer)
    if (outer.guarantee === 'latest' && this.needs.chosen === undefined) this.choose('latest', outer.needs.chosen)
  }

  /** Whether {@link nestIn} was called. */
  get isNested(): boolean {
    return this.#outer !== undefined
  }

  #includeOuter(outer: Session): void {
    this.#include(outer)
    this.#store?.nestIn(outer.#store)
  }

  /** Whether the user's next request can learn of this session's writes only by a token. */
  get reliesOnToken(): boolean {
    return this.needs.usesTokens && this.owesToken
  }

  /** As {@link reliesOnToken}, but also if only a process with another guarantee would need the token. */
  get owesToken(): boolean {
    return this.needs.issuesTokens && !this.#ended && !this.isStored
  }

  get codec(): TokenCodec {
    return this.#context.codec
  }

  /** For the dry run's report: the response to this session's request has ended. */
  countRequest(hasWritten: boolean): void {
    this.#context.countRequest?.(this, hasWritten)
  }

  /** Logs a problem with this session. Never throws. */
  warn(message: string): void {
    if (this.#context.warn === undefined) publish('tidemark:warning', () => ({ db: this.db, message }))
    else this.#context.warn(message)
  }

  /** A position that includes every commit that was acknowledged before this call. `undefined`: not known. */
  async latestPosition(): Promise<Position | undefined> {
    return this.#context.latestPosition?.()
  }

  get db(): string {
    return this.#context.db ?? DEFAULT_NAME
  }

  get changed(): boolean {
    return this.clientTokens.areOutdated
  }

  token(): ConsistencyToken {
    return this.clientTokens.forJob()
  }

  merge(...others: readonly (PublicSession | ConsistencyToken | null | undefined)[]): this {
    for (const other of others) {
      if (other == null) continue
      if (typeof other === 'object') this.#mergeSession(other as Session)
      else this.#mergeToken(other)
    }
    return this
  }

  #mergeToken(token: ConsistencyToken): void {
    const merged = this.clientTokens.merge(token)
    if (!this.clientTokens.isOwn(token, merged)) this.#store?.storeMerged(merged)
  }

  #mergeSession(other: Session): void {
    this.mergeReads(other)
    if (this.#store?.isRelatedTo(other.#store) === false) this.#store.storeMerged(other.causal.own)
  }

  /** As {@link merge}, for a session that has only read on behalf of this one, so there is nothing to store. */
  mergeReads(other: Session): void {
    this.#include(other)
    // An inner request's response shows none of the outer request's reads.
    if (other === this.#outer) return

    this.served.degradeTo(other.freshness)
    // This client's next request will not look the floor up.
    if (!this.isStored) this.causal.carryStoreFloor()
  }

  #include({ bookmark, causal }: Session): void {
    this.bookmark.include(bookmark)
    this.causal.include(causal)
    this.clientTokens.noteUnsure(causal.history)
  }

  /**
   * Replaces positions, also in the token store. A replaced position may have hidden a later write with a smaller
   * offset, so the session becomes uncertain. Never rejects.
   */
  move(change: (position: Position) => Position): Promise<void> | undefined {
    const before = allWrites(this.history)
    this.causal.move(change)
    this.causal.doubt()

    const after = change(before)
    return after === before ? undefined : this.#store?.replace(before.without(after), after.without(before))
  }

  /** Asks the token store once, and resolves when it has answered. `undefined`: nothing to wait for. Never rejects. */
  startLookup(): Promise<void> | undefined {
    const ofUser = this.#store?.startLookup()
    const ofObjects = this.causal.floors.timed?.objects?.startLookup()
    return ofUser && ofObjects ? ofUser.then(() => ofObjects) : (ofUser ?? ofObjects)
  }

  /** Whether the token store keeps the positions of this session's writes, for the user's other devices. */
  get isStored(): boolean {
    return this.user !== undefined && this.#store !== undefined
  }

  /** See `SessionStore.mayHaveLaterPosition`. */
  get mayLackStored(): boolean {
    return this.#store?.mayHaveLaterPosition === true
  }

  /** See `SessionStore.lookedUpOnly`. */
  get lookedUpOnly(): Position | undefined {
    return this.#store?.lookedUpOnly
  }

  /**
   * Remembers a write, and sends its position to the token store. If this returns a promise, the caller must
   * wait for it before it acknowledges the write. Only then can the user's other devices know of the write. The promise
   * never rejects. `isWrite: false`: nothing says that the statement has written. It is a read, or has failed.
   */
  wrote(position: Position, scopes?: readonly ScopeId[], isWrite = true): Promise<void> | undefined {
    this.causal.wrote(position, scopes)
    this.#store?.noteOwnWrite(scopes)
    if (!scopes?.length && this.#origin === undefined) this.needs.request?.notePosition?.()
    this.reportWrite(isWrite)
    return this.#store?.storeWrite(position)
  }

  /** Adds a listener for each statement that may have written: here, in a fork, an inner request or another service. */
  onWrite(listener: WriteListener): void {
    if (this.#writeListeners === undefined) this.#writeListeners = [listener]
    else this.#writeListeners.push(listener)
  }

  /** Calls the listeners of {@link onWrite} in order, and then those of the outer request or of the fork's origin. */
  reportWrite(isWrite: boolean): void {
    this.#hasReportedWrite ||= isWrite
    if (isWrite) this.root.putOrigins.afterFirstWrite ??= this.causal.here
    for (const listener of this.#writeListeners ?? []) listener(isWrite)

    if (this.#outer !== undefined) this.#outer.merge(this).reportWrite(isWrite)
    else this.#origin?.reportWrite(isWrite)
  }

  /**
   * Makes an uncertain session certain again: see `CausalHistory.settle`. Also removes lost writes from
   * the token store, after the loss was reported to the user.
   */
  settle(position: Position, doubts: number, reportedLost = Position.zero): Position {
    const settled = this.causal.settle(position, doubts, reportedLost)
    this.clientTokens.notePrimaryPosition(position)
    this.#store?.settle(position, settled)
    return settled
  }

  async ready(): Promise<boolean> {
    const lookup = this.startLookup()
    if (lookup !== undefined) await lookup

    return !this.history.uncertain && ((await this.#context.isCertain?.(this)) ?? true)
  }

  /** Makes an uncertain session certain as its next read would, if the primary answers. Never rejects. */
  async settleByPrimary(): Promise<void> {
    await this.#context.isCertain?.(this)
  }

  /** `position` without the writes that a failover may have lost. Reads must still see the rest. Never rejects. */
  async keptOf(position: Position): Promise<Position> {
    return (await this.#context.keptOf?.(position)) ?? position
  }

  end(): void {
    this.#ended = true
  }

  get ended(): boolean {
    return this.#ended
  }
}
