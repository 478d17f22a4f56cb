/**
 * Lets users see their own writes when they travel between regions that all take writes.
 *
 * A token names a position for each region where its user has written. A position of this region is an ordinary
 * fence. For writes in other regions, this file finds a position *of this region* that includes them, and uses that
 * as the fence. So strategies, replicas and failovers work as with one region.
 *
 * **If a write has not arrived here yet,** the request waits for it. Meanwhile, the other region may serve the
 * request if it is a single read.
 *
 * **If it does not arrive,** because the other region cannot be reached or replication stands still, the request goes
 * on without it. As long as that lasts, the outcome of a read and `session.lastWrite` say so. The token keeps the
 * position. The request does not wait for that region again (`state/failed-waits.ts`).
 *
 * **Example.** Ann writes in Europe at LSN 90, and reads in America. Her write arrives there at LSN 500, so her fence is 500.
 *
 * **Read in this order:** this file, `arrivals.ts`, `own-log.ts`, `read-soonest.ts`.
 *
 * **Positions travel as rows**, behind the writes that they include, in the same subscription. Each
 * region applies the commits of another one in their order. So a row proves everything before it.
 *
 * PostgreSQL's own positions of logical replication would be wrong: `remote_lsn` moves before the rows
 * are visible, and `latest_end_lsn` may count a write that is still being applied.
 *
 * **A failover in the region that has written.** Another region may have more of the old log than the
 * promoted standby. It then skips new writes until the log has passed the old end. So each timeline
 * begins with a row of its own, before any other write (`modes/regions/own-log.ts`). If that row was
 * skipped, the timeline counts for nothing there, and users read their writes from the region that has
 * them.
 *
 * **A failover in the region that receives** may lose confirmed rows, and no position tells. Only the
 * servers' settings (docs/advanced/regions.md) can prevent that.
 */
import type { Cluster } from '../../core/cluster/cluster.ts'
import type { OperatorLog } from '../../core/events/operator-log.ts'
import { Position, type PositionEntry } from '../../core/position/position.ts'
import { splitTimeline } from '../../core/position/timeline.ts'
import type { WritePolicy } from '../../core/seam/write-policy.ts'
import type { Clock } from '../../core/time/clock.ts'
import type { Session, SessionOptions, Tokens } from '../sessions/session/session.ts'
import { type CausalHistory, type HeardFromRemote, SOMEWHERE } from '../sessions/state/causal-history.ts'
import type { RegionWait } from '../sessions/state/served-reads.ts'
import { allWrites, EMPTY_HISTORY, type History, mapHistory, someTimeline } from '../sessions/token/history.ts'
import { isAppliedOnAll } from '../strategies/applied-on.ts'
import { Arrivals } from './arrivals.ts'
import { OwnLog } from './own-log.ts'
import { RegionLagMeter } from './region-lag.ts'
import type { RegionRows } from './region-rows.ts'

/** Another region, as this process sees it. */
export interface OtherRegion {
  readonly name: string
  /** Opens a session in that region. The region serves the session's reads. */
  session(tokens: Tokens, options: SessionOptions): Session
  /** Whether its primary has answered lately. */
  readonly isReachable: boolean
  /** Waits until the region has answered once, or has failed to. Needed only after a start or an idle time. */
  whenPolled(): Promise<void>
  /** Whether `timeline` is a history of that region. `undefined`: not known, since no server there has answered yet. */
  writes(timeline: string): boolean | undefined
  /**
   * Finds a position in that region's log that includes the user's writes there, also after a failover. `written`:
   * the user's known positions there. `isUnsure`: the user may have written more, so the result is the region's
   * position now. Resolves to `undefined` if the region does not answer. Never rejects.
   */
  locate(written: Position, isUnsure: boolean): Promise<Located | undefined>
}

export interface Located {
  readonly position: Position
  /** The writes that a failover there may have lost. */
  readonly lost: Position
}

export interface RegionsOptions {
  readonly cluster: Cluster
  readonly rows: RegionRows
  readonly others: readonly OtherRegion[]
  readonly clock: Clock
  readonly log: OperatorLog
}

/** Writes in other regions that a session must see, and that are not known to have arrived here. */
interface Missing {
  readonly remote: Position
  /**
   * It is not known which writes of other regions the session must see. So it must see all that exist now. Two cases:
   *
   * - The user may have written in another region, and has no token that says where.
   * - The session has monotonic reads, and has read in another region. That region may also have shown writes of a
   *   third one.
   */
  readonly isUnsure: boolean
}

/**
 * Ends a request's wait for writes from other regions, and records in the session which of them have arrived. Call this
 * function when the request stops waiting and runs in this region. Returns whether this region has every write that the
 * session is known to have made.
 */
export type GoOn = () => boolean

/** What the other regions have answered when they were asked for a session's writes. */
interface RemoteResponses extends HeardFromRemote {
  /** The position up to which writes must still arrive here. */
  readonly needed: Position
  /** Writes that will never arrive here. A failover may have lost them, or their region is not configured any more. */
  readonly lost: Position
}

/** How long a request waits for writes of a region that can be reached. Milliseconds. */
const ARRIVAL_MS = 5_000
/**
 * How long a request waits for writes of other regions in two special cases. Milliseconds.
 *
 * - The other region cannot be reached. Its writes may still be on their way.
 * - It can be reached, but another request has waited in vain, and nothing has come since. The region may only have
 *   been idle. Then a row with its position comes soon.
 */
const SHORT_ARRIVAL_MS = 1_000
const WARN_EVERY_MS = 60_000
const STUCK = `writes of another region have not arrived within ${ARRIVAL_MS / 1_000} s. Its subscription here has stopped, is lagging, or does not include tidemark_regions. Run npx --no tidemark status with the URLs of all regions`

export class Regions {
  readonly ownLog: OwnLog
  /** One for each other region. The canary sends their probes. */
  readonly lagMeters: readonly RegionLagMeter[]
  readonly #arrivals: Arrivals
  readonly #options: RegionsOptions

  constructor(options: RegionsOptions) {
    const { rows, clock, log } = options
    this.#options = options
    this.#arrivals = new Arrivals(rows, clock)
    this.lagMeters = options.others.map(other => new RegionLagMeter(other, this.#arrivals, clock))
    this.ownLog = new OwnLog(rows, clock, (message, cause) => log.warn(message, cause))
  }

  /**
   * Waits for a session's writes from other regions. Call it before each request. Returns `undefined` when the request
   * need not wait, which is the normal case. Otherwise the promise resolves to a function, which the caller must call
   * when the request runs in this region. Never rejects. `isRead`: the outcome of the next read reports the wait.
   */
  before(session: Session, isRead = false): Promise<GoOn> | undefined {
    const lookup = session.startLookup()
    // The token store may know of more writes.
    if (lookup !== undefined) return lookup.then(async () => (await this.before(session, isRead)) ?? (() => true))
    const missing = this.#missing(session)
    return missing && this.#arrive(session, missing, isRead)
  }

  /** Warns once if a write's policy seems to include the other regions, which no policy waits for. */
  notePolicy(policy: WritePolicy): void {
    const { others, log } = this.#options
    if (others.length === 0 || !isAppliedOnAll(policy)) return

    const names = others.map(({ name }) => name).join(', ')
    log.once(
      'policy-skips-regions',
      `appliedOn('all') waits only for the servers of this region, so a reader in another region (${names}) can still miss the write. ` +
        'Pass session.token() to that reader. This is logged once',
    )
  }

  /** Whether {@link before} would wait. */
  mustWait(session: Session): boolean {
    return session.startLookup() !== undefined || this.#missing(session) !== undefined
  }

  /**
   * The other regions that may have the session's writes which are missing here. After a start or an idle time, only
   * `whenPolled()` tells whether they can serve its next read.
   */
  elsewhere(session: Session): readonly OtherRegion[] {
    const missing = this.#missing(session)
    if (missing === undefined) return []

    const failed = session.family.failedWaits
    const mayHaveAll = !missing.isUnsure && !(failed.staysHere && failed.covers(this.#arrivals, missing.remote))
    if (!mayHaveAll && !this.lacks(knownHistory(session))) return []

    const { others } = this.#options
    const mayWrite = (other: OtherRegion, timeline: string) =>
      other.writes(timeline) ?? !others.some(each => each.writes(timeline))
    return others.filter(other => missing.remote.entries.some(({ lineage }) => mayWrite(other, lineage)))
  }

  /** Whether `history` has positions of other regions that are not known to have arrived here. */
  lacks(history: History): boolean {
    const { system, timeline } = this.#options.cluster
    const remote = remoteIn(history, system)
    return !remote.isZero && this.#arrivals.find(remote, timeline) === undefined
  }

  /**
   * For `explain()`, which queries no server: makes `causal` need a position of this region in place of those of other
   * regions. Returns whether that is only an assumption, which a real read would have to check first.
   */
  assumeArrived(causal: CausalHistory): boolean {
    const { system, timeline } = this.#options.cluster
    const all = remoteIn(causal.history, system)
    const remote = all.without(this.#orphansIn(all))
    const here = remote.isZero ? Position.zero : this.#arrivals.find(remote, timeline)

    causal.arrived(remote.join(SOMEWHERE), here ?? this.#arrivals.latest(timeline), true)
    return here === undefined || causal.isUnsureOfRemote
  }

  /** See {@link Missing.isUnsure}. */
  isUnsure(session: Session): boolean {
    const { cluster } = this.#options
    return session.causal.isUnsureOfRemote || (session.guarantee === 'monotonic-reads' && hasReadRemote(session, cluster.system))
  }

  #missing(session: Session): Missing | undefined {
    const { cluster, others } = this.#options
    // Most users never travel. For them, no position needs to be parsed.
    if (!session.causal.isUnsureOfRemote && !someTimeline(session.history, each => each !== cluster.timeline)) return undefined

    const remote = remoteIn(session.history, cluster.system)
    const isUnsure = this.isUnsure(session)
    if (remote.isZero && !isUnsure) return undefined

    const here = this.#arrivals.find(remote, cluster.timeline)
    // An earlier request of the session has asked already. A region still cannot be reached, so the answer would be the same.
    const wasQueried = session.causal.isUnsureOfRemote && session.causal.lacksAbroad && others.some(other => !other.isReachable)
    if (here !== undefined && wasQueried) return undefined
    if (here === undefined || isUnsure) return { remote, isUnsure }
    session.causal.arrived(remote, here, true)
    return undefined
  }

  async #arrive(session: Session, { remote, isUnsure }: Missing, isRead: boolean): Promise<GoOn> {
    const { cluster, clock } = this.#options
    const present = () => cluster.timeline
    // Most often it is here already, and this process only does not know that yet.
    const atOnce = await this.#arrivals.until(remote, present, () => true)
    if (atOnce !== undefined && !isUnsure) return () => this.#enter(session, remote, atOnce)

    const startedAt = clock.now()
    const responses = await this.#queryRegions(remote, isUnsure)
    const { needed, lost, isAll } = responses
    const { here, wait } = await this.#waitFor(session, responses)
    if (isUnsure && here === undefined) session.family.failedWaits.staysHere = true

    return () => {
      if (isRead) session.served.waitedForRegion({ wait, waitedMs: clock.now() - startedAt })
      session.causal.heardFromRemote(responses)
      const isKnown = !isUnsure || isAll
      if (here !== undefined && isKnown && session.guarantee === 'monotonic-reads')
        session.causal.sawAllUpTo(remote.join(needed), here)
      return this.#enter(session, here && needed, here ?? this.#arrivals.latest(present()), lost, isKnown)
    }
  }

  /** Waits for the writes up to `needed`. If they arrive, the position `here` includes them. */
  async #waitFor(session: Session, { needed, isAll }: RemoteResponses): Promise<{ here?: Position; wait: RegionWait['wait'] }> {
    const { cluster, clock, log } = this.#options
    const failed = session.family.failedWaits
    const isVain = this.#arrivals.standsStill(needed)
    const canArrive = () => isAll && this.#areReachable(needed)
    const limitMs = () => {
      if (failed.covers(this.#arrivals, needed) || (isVain && !canArrive())) return 0
      return isVain || !canArrive() ? SHORT_ARRIVAL_MS : ARRIVAL_MS
    }

    const startedAt = clock.now()
    const isSkipped = limitMs() === 0
    const isOver = () => clock.now() - startedAt >= limitMs()
    const here = await this.#arrivals.until(needed, () => cluster.timeline, isOver)
    if (here !== undefined) return { here, wait: 'succeeded' }
    if (isSkipped && limitMs() === 0) return { wait: 'skipped' }

    failed.add(this.#arrivals, needed)
    if (!isVain) {
      this.#arrivals.waitedInVain(needed)
      if (canArrive()) log.every(WARN_EVERY_MS, 'region-stuck', STUCK, needed.toString())
    }
    return { wait: 'timed-out' }
  }

  /**
   * Updates a session when its wait for other regions ends. Its next requests do not wait for them.
   *
   * - `arrived`: the writes that have arrived from other regions. The position `here` includes them.
   * - `lost`: the writes that will never arrive. They stay in the fence, so the next read tells the user.
   * - `isKnown`: the session can have written nothing else in other regions.
   *
   * Returns whether every write that the session is known to have made is here.
   */
  #enter(session: Session, arrived = Position.zero, here: Position, lost = Position.zero, isKnown = true): boolean {
    const { system } = this.#options.cluster
    // Meanwhile, another request of the session may have brought more.
    const remote = remoteIn(session.history, system).without(lost)
    session.causal.arrived(remote.join(SOMEWHERE), here, isKnown && !session.causal.isUnsureOfRemote && arrived.includes(remote))
    return arrived.includes(remoteIn({ ...EMPTY_HISTORY, writes: session.causal.knownWrites }, system))
  }

  /** Whether all regions where these writes were made can be reached now. */
  #areReachable({ entries }: Position): boolean {
    return this.#options.others.every(other => other.isReachable || !entries.some(({ lineage }) => other.writes(lineage)))
  }

  /** The writes that will never arrive, because their region is not configured any more. */
  #orphansIn(remote: Position): Position {
    const { others } = this.#options
    // With no other regions configured, any history may belong to a region that is not known here.
    const isOfNobody = ({ lineage }: PositionEntry) => others.length > 0 && others.every(other => other.writes(lineage) === false)
    // A region that was removed may have sent its writes before.
    return this.#arrivals.missingOf(Position.of(remote.entries.filter(isOfNobody)))
  }

  /** Asks the other regions where a session's writes are now. `isUnsure`: there may be more than `remote`. */
  async #queryRegions(remote: Position, isUnsure: boolean): Promise<RemoteResponses> {
    const { others } = this.#options
    await Promise.all(others.map(other => other.whenPolled()))
    const answers = await Promise.all(
      others.map(async other => {
        const written = Position.of(remote.entries.filter(({ lineage }) => other.writes(lineage)))
        if (written.isZero && !isUnsure) return { written, located: NOWHERE }
        return { written, located: other.isReachable ? await other.locate(written, isUnsure) : undefined }
      }),
    )

    let lost = this.#orphansIn(remote)
    let [moved, movedTo, upTo] = [Position.zero, Position.zero, Position.zero]
    for (const { written, located } of answers) {
      if (located === undefined) continue
      const old = written.without(located.position).without(located.lost)
      moved = moved.join(old)
      if (!old.isZero) movedTo = movedTo.join(located.position)
      lost = lost.join(located.lost)
      upTo = upTo.join(located.position)
    }

    const needed = remote.without(lost).without(moved).join(upTo)
    const isAll = others.length > 0 && answers.every(({ located }) => located !== undefined)
    return { needed, moved, movedTo, upTo, lost, isAll }
  }
}

/** A session's history without the positions that are only a precaution. Monotonic reads cannot tell those from rows seen. */
export function knownHistory(session: Session): History {
  const { causal, guarantee } = session
  const precautions = guarantee === 'monotonic-reads' ? SOMEWHERE : SOMEWHERE.join(causal.own.reads)
  return mapHistory(causal.own, position => position.without(precautions))
}

const NOWHERE: Located = { position: Position.zero, lost: Position.zero }

/** The positions of a session's writes and reads that belong to other regions. `system` identifies this region. */
function remoteIn(history: History, system: string | undefined): Position {
  const { entries } = allWrites(history).join(history.reads)
  return entries.every(entry => !isRemoteRegion(entry, system))
    ? Position.zero
    : Position.of(entries.filter(entry => isRemoteRegion(entry, system))).without(SOMEWHERE)
}

function hasReadRemote({ history }: Session, system: string | undefined): boolean {
  return history.reads.entries.some(entry => isRemoteRegion(entry, system))
}

function isRemoteRegion({ lineage }: PositionEntry, system: string | undefined): boolean {
  return system !== undefined && splitTimeline(lineage)?.system !== system
}
