/**
 * Keeps a session's causal history: the positions that its reads must see, and whether a write's position is unknown.
 * This file knows nothing of users, and asks no server and no token store.
 */

import type { Cluster } from '../../../core/cluster/cluster.ts'
import { incarnationPart } from '../../../core/position/executed.ts'
import { MAX_OFFSET, Position, type PositionEntry } from '../../../core/position/position.ts'
import type { ScopeId } from '../../../core/position/scope-id.ts'
import { translate } from '../../../core/routing/fence.ts'
import { type FloorContext, Floors } from '../floors/floors.ts'
import type { Redirect } from '../floors/redirect-floor.ts'
import {
  allWrites,
  EMPTY_HISTORY,
  type History,
  includesHistory,
  isHidden,
  joinHistories,
  mapHistory,
  sameHistory,
  someTimeline,
  UNCERTAIN_HISTORY,
} from '../token/history.ts'

/**
 * A placeholder for writes that the user may have made in other regions, at unknown positions. Tokens carry it until
 * every region has reported its position.
 */
export const SOMEWHERE = Position.at('elsewhere/0', 0n)

/** What the other regions answered when they were asked for a session's writes. */
export interface HeardFromRemote {
  /**
   * Outdated positions of the session in other regions, from before a failover there. `movedTo` includes the same
   * writes. Its positions are in the logs after that failover.
   */
  readonly moved: Position
  readonly movedTo: Position
  /** A position that includes everything that the user may have written in the regions that have answered. */
  readonly upTo: Position
  /** Whether every region has answered. */
  readonly isAll: boolean
}

export class CausalHistory {
  readonly #context: FloorContext
  #own: History = EMPTY_HISTORY
  #floors: Floors
  /** The join of {@link own} and the store's floor. It is kept, because callers notice a change by its identity. */
  #history: History = EMPTY_HISTORY
  /** See {@link carried}. */
  #carriesStoreFloor = false
  #grewAt: number | undefined
  #doubts = 0
  #isInDoubt = false
  #isUnsureOfRemote = false
  #lacksAbroad = false
  #lacksEarlier = false
  #openTransactions = 0
  /** A server of this region at the position `here` has the other regions' writes up to their position `remote`. */
  #arrived: { readonly remote: Position; readonly here: Position } | undefined
  #here: { readonly of: History; readonly history: History } | undefined

  constructor(context: FloorContext) {
    this.#context = context
    this.#floors = new Floors(context)
  }

  /** A copy whose reads must see the same. It has no open transaction, and has not waited for other regions yet. */
  fork(): CausalHistory {
    const fork = new CausalHistory(this.#context)
    fork.#own = this.#own
    fork.#floors = this.#floors.fork()
    fork.#history = this.#history
    fork.#carriesStoreFloor = this.#carriesStoreFloor
    fork.#grewAt = this.#grewAt
    fork.#isInDoubt = this.#isInDoubt
    fork.#isUnsureOfRemote = this.#isUnsureOfRemote
    return fork
  }

  /** From now on, reads must also see everything that those of `other` must. Its floors remain floors. */
  include(other: CausalHistory): void {
    this.#floors.include(other.#floors)
    this.#includePositions(other, other.#grewAt)
  }

  /**
   * An uncertain floor of `other` counts in {@link doubts}, because it may stand for writes that are later than a position
   * query which this session has in flight.
   */
  #includePositions(other: CausalHistory, at: number | undefined): void {
    this.#noteJoin(at, other.#history)
    this.#isInDoubt ||= other.#isInDoubt
    this.#carriesStoreFloor ||= other.#carriesStoreFloor
    this.#setOwn(joinHistories(this.#own, other.#own))
  }

  /** The positions of the session's writes and reads, with the token store's floor. */
  get history(): History {
    return this.#history
  }

  /** The positions of the session's writes and reads, without any floor. */
  get own(): History {
    return this.#own
  }

  /** The store's floor changes through this class only: see {@link addStoreFloor}. */
  get floors(): Omit<Floors, 'addOfStore' | 'updateOfStore' | 'include'> {
    return this.#floors
  }

  /**
   * The positions for the client's token. The next request gets the store's floor anew, so a session that has only read leaves
   * it out: in a token it would count as a write of the user. It is included once the session has recorded something itself.
   */
  get carried(): History {
    return this.#carriesStoreFloor ? this.#history : this.#own
  }

  /** When the furthest position was reached, by some host's wall clock. `undefined`: not known. */
  get grewAt(): number | undefined {
    return this.#grewAt
  }

  /**
   * Whether the history is uncertain because of something that happened, such as an in-doubt commit, here or in the request
   * that issued a token. It stays false if the session is uncertain only because neither a token nor the token store has
   * the user's earlier writes.
   */
  get isInDoubt(): boolean {
    return this.#isInDoubt
  }

  /** The user may have written in another region, at a position that the session does not know. */
  get isUnsureOfRemote(): boolean {
    return this.#isUnsureOfRemote
  }

  /**
   * The region of this process may lack data that the session has written or read in another region. The
   * outcomes of the session's reads say so.
   */
  get lacksAbroad(): boolean {
    return this.#lacksAbroad
  }

  /** The session's last write went ahead although earlier writes may not have arrived from other regions. */
  get lacksEarlier(): boolean {
    return this.#lacksEarlier
  }

  /** How many transactions of the session are open on the primary, and may write. */
  get openTransactions(): number {
    return this.#openTransactions
  }

  /** See `Floors.redirect`. */
  get redirect(): Redirect | undefined {
    return this.#floors.redirect
  }

  /** Whether the client's tokens ask nothing of a read. */
  get isEmpty(): boolean {
    return this.#floors.redirect === undefined && sameHistory(this.history, EMPTY_HISTORY)
  }

  /** Whether only the timed floor can be unknown. The primary's position is then no write of the user, and stays out of tokens. */
  get needsOnlyFloor(): boolean {
    return this.#floors.timed !== undefined && !this.history.uncertain
  }

  /** What a token must say. The commit of an open transaction has no position yet, so it counts as unknown. */
  get forToken(): History {
    return this.#openTransactions === 0 ? this.history : joinHistories(this.history, UNCERTAIN_HISTORY)
  }

  /** What the client's token must say: {@link forToken}, with the store's floor only if it is {@link carried}. */
  get forClient(): History {
    return this.#openTransactions === 0 ? this.carried : this.forToken
  }

  /** Whether the session knows of a write, or of one that may have happened. */
  get hasWritten(): boolean {
    return this.#doubts > 0 || !this.history.writes.isZero
  }

  /**
   * The positions of the session's writes and reads, expressed for the servers of this region. One position
   * of this region replaces all positions in other regions. It includes the other regions' writes that have arrived
   * here. With one region, all positions stay unchanged. Every floor is included.
   */
  get here(): History {
    return this.#floors.addTimedTo(this.#regional)
  }

  get #regional(): History {
    if (this.#arrived === undefined) return this.history
    if (this.#here?.of !== this.history) this.#here = { of: this.history, history: this.inThisRegion(this.history) }
    return this.#here.history
  }

  /** Expresses `history` for the servers of this region, as {@link here} does. */
  inThisRegion(history: History): History {
    if (this.#arrived === undefined) return history
    const { remote, here } = this.#arrived
    const own = mapHistory(history, position => position.without(remote))
    return joinHistories(own, { ...EMPTY_HISTORY, writes: here })
  }

  /** Starts over with the positions of the client's tokens. The store's floor ends too, until the next lookup. */
  begin(history: History): void {
    this.#carriesStoreFloor = false
    this.#setOwn(history, () => undefined)
  }

  /** The client's tokens were issued at this time. `isInDoubt`: one of them is uncertain. */
  noteTokens(issuedAt: number | undefined, isInDoubt: boolean): void {
    this.#grewAt = issuedAt
    this.#isInDoubt = isInDoubt
  }

  /** Changes {@link own} because of what is now known about the user. That is no new cause for {@link doubts}. */
  revise(change: (own: History) => History): void {
    const own = change(this.#own)
    if (own !== this.#own) this.#setOwn(own)
  }

  /**
   * The user is not known to have written up to `floor`, but may have. An uncertain floor is no new doubt. It stands for writes
   * from before the session began, which every answer of the primary to this session includes.
   */
  addStoreFloor(floor: History): void {
    if (includesHistory(this.history, floor) && !floor.uncertain) return

    this.#noteJoin(undefined, { ...floor, uncertain: false })
    this.#floors.addOfStore(floor)
    this.#carriesStoreFloor ||= this.#own.uncertain
    this.#setOwn(this.#own)
  }

  /** Takes over the result of the lookup that `other` has made in the token store for both sessions. */
  includeLookup(other: CausalHistory): void {
    this.joinAsOf(other.#grewAt, other.#own, other.#isInDoubt)

    const floor = other.#floors.ofStore
    if (floor !== undefined) this.addStoreFloor(floor)
  }

  /** Puts the store's floor into the client's token: see {@link carried}. */
  carryStoreFloor(): void {
    this.#carriesStoreFloor ||= this.#floors.ofStore !== undefined
  }

  /** Every change of the session's positions or of the store's floor ends here. */
  #setOwn(own: History, changeFloor?: (floor: History) => History | undefined): void {
    this.#own = own
    this.#floors.updateOfStore(own, changeFloor)
    this.#history = this.#floors.addStoreTo(own)
    if (this.#floors.ofStore === undefined) this.#carriesStoreFloor = false
  }

  /** Applies `change` to the session's own positions and to the store's floor alike. */
  #change(change: (history: History) => History): void {
    this.#setOwn(change(this.#own), change)
  }

  /** Replaces positions. Danger: reads no longer wait for writes whose positions `change` removes. */
  move(change: (position: Position) => Position): void {
    this.#change(history => mapHistory(history, change))
  }

  /** The user may have written in other regions, at positions that the session lacks. */
  becomeUnsureOfRemote(): void {
    this.#isUnsureOfRemote = true
  }

  /** A write goes ahead. `hasAll`: the session's earlier writes have arrived from other regions, if it has waited for them. */
  beforeWrite(hasAll = true): void {
    this.#lacksEarlier = this.#lacksAbroad || !hasAll
  }

  /** Until {@link closeTransaction}, tokens are uncertain: see {@link forToken}. */
  openTransaction(): void {
    this.#openTransactions++
  }

  closeTransaction(): void {
    this.#openTransactions--
  }

  /**
   * Other regions' writes up to `remote` have arrived in this region: its position `here` includes them.
   * From now on, the session's reads need `here` instead of `remote`. `isAll: false`: some of the writes may still be
   * missing, but the session waits for them no longer.
   */
  arrived(remote: Position, here: Position, isAll: boolean): void {
    this.#arrived = { remote, here }
    this.#here = undefined
    this.#lacksAbroad = !isAll
  }

  /**
   * Whether what {@link arrived} has said holds for a server that writes `timeline`. After a failover
   * in this region, the new primary may lack rows of other regions for a moment.
   */
  hasArrivedIn(timeline: string | undefined): boolean {
    const here = this.#arrived?.here
    return (
      here === undefined || here.isZero || this.lacksAbroad || timeline === undefined || here.offsetIn(timeline) !== undefined
    )
  }

  /**
   * For monotonic reads. The session has read data of other regions, up to `remote`. This region has the
   * same data at `position`, so the session's next reads need only `position`.
   */
  sawAllUpTo(remote: Position, position: Position): void {
    this.#change(history => {
      const { reads } = history
      return reads.isZero ? history : { ...history, reads: reads.without(remote).join(position) }
    })
  }

  /**
   * Counts the changes of the session's positions that need a newer answer from the primary. These are writes
   * of unknown position, positions in a log that is new to the session, and hidden positions (see {@link isHidden}).
   *
   * A read notes the counter when it begins, and passes it to {@link settle} when it ends. If the counter has grown
   * in between, the read's answer is too old to make the session certain again. Each time the counter grows, the
   * client needs a new token.
   */
  get doubts(): number {
    return this.#doubts
  }

  /** Records something that the session has done itself. */
  join(history: History): void {
    this.carryStoreFloor()
    this.joinAsOf(this.#context.clock.wallNow(), history)
  }

  /** `isInDoubt`: see {@link isInDoubt}. Only a live session knows it, so an uncertain token always counts as in doubt. */
  joinAsOf(at: number | undefined, history: History, isInDoubt = history.uncertain): void {
    this.#noteJoin(at, history)
    this.#isInDoubt ||= isInDoubt
    this.#setOwn(joinHistories(this.#own, history))
  }

  /** Updates {@link grewAt} and {@link doubts} before `history` is added. */
  #noteJoin(at: number | undefined, history: History): void {
    if (!includesHistory(this.history, history)) this.#grewAt = at

    const joined = joinHistories(this.history, history)
    const isNew = timelineCount(joined) > timelineCount(this.history)
    if (history.uncertain || isNew || isHidden(history, joined)) this.#doubts++
  }

  /**
   * Adds the other regions' answers to the session's positions. Everything that the user may have written in
   * those regions counts as written. Such possible writes are also recorded as reads, so that {@link knownWrites} can
   * leave them out.
   */
  heardFromRemote({ moved, movedTo, upTo, isAll }: HeardFromRemote): void {
    this.move(position => (position.without(moved) === position ? position : position.without(moved).join(movedTo)))
    const isStillUnsure = this.isUnsureOfRemote && !isAll
    // The placeholder may come from another region, which could not ask this one. So this primary must answer, too.
    if (!isStillUnsure && this.history.writes.includes(SOMEWHERE)) this.letGo(SOMEWHERE)
    if (this.isUnsureOfRemote) {
      const reads = this.#withoutKnownTimelines(upTo)
      this.join({ ...EMPTY_HISTORY, writes: isStillUnsure ? upTo.join(SOMEWHERE) : upTo, reads })
    }
    this.#isUnsureOfRemote = isStillUnsure
  }

  /** The part of `position` on timelines where the session is not known to have written. */
  #withoutKnownTimelines(position: Position): Position {
    const known = this.knownWrites
    return Position.of(position.entries.filter(({ lineage }) => known.offsetIn(lineage) === undefined))
  }

  /** The positions of the writes that the session has certainly made. */
  get knownWrites(): Position {
    return allWrites(this.history).without(this.history.reads)
  }

  /**
   * Records a write of the session. `position` includes the write. `scopes` are the keys, objects or tables
   * that it touches. Default: it may touch everything.
   */
  wrote(position: Position, scopes?: readonly ScopeId[]): void {
    const { zero } = Position
    // The position includes what a redirect has seen, so it replaces that floor if all reads need it.
    const isForAllReads = scopes === undefined || scopes.length === 0 || this.#floors.redirect !== undefined
    this.#floors.endRedirect()

    if (isForAllReads) this.join({ writes: position, reads: zero, uncertain: false })
    else this.join({ writes: zero, reads: zero, uncertain: false, marks: new Map(scopes.map(scope => [scope, position])) })
  }

  /** Records a read of the session. `position` includes everything that the read has shown. */
  saw(position: Position): void {
    this.join({ ...EMPTY_HISTORY, reads: position })
  }

  /**
   * Records a read that may have shown data newer than every known position. So only the primary is certain
   * not to show an older state next time. `timeline` names the log of the server that was read. A failover may end
   * that log before the session has asked the primary. Then the shown data may be lost, and the user must be told.
   */
  sawUnbounded(timeline: string | undefined): void {
    const reads = timeline === undefined ? Position.zero : Position.at(timeline, MAX_OFFSET)
    this.join({ ...UNCERTAIN_HISTORY, reads })
  }

  /**
   * Makes the session uncertain: a write may have happened, and its position is not known. The next read
   * then asks the primary for its position. `timeline` names the log of the server that got the write, if that is
   * known.
   *
   * - If the write was acknowledged, the session remembers that it is somewhere in that log. A failover may end the
   *   log before the session has asked the primary. Then the write may be lost, and the user must be told.
   * - If not, the session remembers only that the log exists. Another process may not know this log yet, and still
   *   use an older primary. That primary lacks the write. So its answer must not make the session certain again, and
   *   it must not take the session's writes.
   */
  doubt(timeline?: string, acknowledged = false): void {
    if (timeline === undefined) this.join(UNCERTAIN_HISTORY)
    else this.join({ ...UNCERTAIN_HISTORY, writes: Position.at(timeline, acknowledged ? MAX_OFFSET : 0n) })
  }

  /**
   * Makes an uncertain session certain again. The primary has answered, and its `position` includes every
   * write that is not lost. `doubts` is the value that {@link doubts} had before the primary was asked. Two kinds of
   * positions are removed from the session, and returned:
   *
   * - Placeholders for "somewhere in this log": `position` now includes the write.
   * - Positions in other logs, up to `reportedLost`: the user has been told that these writes may be lost.
   *
   * All other positions stay, and the next read checks them. If {@link doubts} has grown since then, nothing is
   * removed, and the session stays uncertain.
   */
  settle(position: Position, doubts: number, reportedLost = Position.zero): Position {
    const current = doubts === this.#doubts
    const isSettled = ({ lineage, offset }: PositionEntry) => {
      if (!current) return false
      // A primary with numbered commits has all origins of its life, also the old ones that its position leaves out.
      const incarnationHash = offset === MAX_OFFSET ? incarnationPart(lineage) : undefined
      if (incarnationHash !== undefined && position.entries.some(entry => incarnationPart(entry.lineage) === incarnationHash))
        return true
      const isOfOther = position.offsetIn(lineage) === undefined
      return isOfOther ? offset <= (reportedLost.offsetIn(lineage) ?? -1n) : offset === MAX_OFFSET
    }
    const settled = Position.of(allWrites(this.history).entries.filter(isSettled))
    const keep = (history: History): History => ({
      ...mapHistory(history, old => Position.of(old.entries.filter(entry => !isSettled(entry)))),
      uncertain: history.uncertain && !current,
    })

    // Otherwise the position would count as a known write, and keep the region that has the missing ones from serving.
    const reads = this.lacksAbroad ? this.#withoutKnownTimelines(position) : Position.zero
    const added = { ...EMPTY_HISTORY, writes: position, reads }

    // If only the store's floor was unknown, the primary's position is that floor.
    const isFloor = this.history.uncertain && !this.#own.uncertain && settled.isZero && reportedLost.isZero
    if (isFloor) this.#setOwn(this.#own, floor => joinHistories(keep(floor), added))
    else {
      this.carryStoreFloor()
      this.#setOwn(joinHistories(keep(this.#own), added), keep)
    }

    if (current) this.#isInDoubt = false
    this.#floors.noteAnswer(position)
    return settled
  }

  /**
   * After a failover: replaces positions in the old primary's log by positions in the new primary's log,
   * for all writes that the failover kept. The positions of all other writes stay.
   */
  migrate(cluster: Cluster): void {
    const { timeline } = cluster
    if (timeline === undefined || !someTimeline(this.history, each => each !== timeline)) return
    this.move(position => translate(position, cluster))
  }

  /**
   * Drops the writes up to `lost`, after the caller was told that they may be lost. The session becomes
   * uncertain, so its next read goes to the primary.
   */
  letGo(lost: Position): void {
    this.#drop(lost)
    this.doubt()
  }

  /**
   * Takes over the changes of `fork`, a copy of this session that has worked on its own: the positions that
   * it has added and removed. `before` has the positions that the copy began with.
   */
  reconcile({ causal: fork }: { readonly causal: CausalHistory }, before: History): void {
    this.#drop(removedFrom(allWrites(before), allWrites(fork.history)))
    // Otherwise the loss of something that the session has only read would be reported again.
    const unread = removedFrom(before.reads, fork.history.reads)
    if (!unread.isZero) this.#change(history => ({ ...history, reads: beyond(history.reads, unread) }))

    this.#floors.addOfStore(fork.#floors.ofStore)
    this.#includePositions(fork, this.#context.clock.wallNow())
  }

  #drop(lost: Position): void {
    if (!lost.isZero) this.move(position => beyond(position, lost))
  }
}

/** The entries of `before` whose timeline `after` lacks. */
function removedFrom(before: Position, after: Position): Position {
  return Position.of(before.entries.filter(({ lineage }) => after.offsetIn(lineage) === undefined))
}

/** The entries of `position` that `other` does not reach. */
function beyond(position: Position, other: Position): Position {
  return Position.of(position.entries.filter(({ lineage, offset }) => offset > (other.offsetIn(lineage) ?? -1n)))
}

function timelineCount(history: History): number {
  return allWrites(history).entries.length + history.reads.entries.length
}
