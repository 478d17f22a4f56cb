/**
 * A *term* is the time in which one incarnation of a server with GTIDs is the primary. It takes the place of a timeline,
 * which these servers lack (`position/executed.ts`).
 *
 * During a term, only the primary's *own* source UUIDs get new GTIDs. The primary has *inherited* the other source UUIDs.
 */
import { incarnationPart, originPart, timelineIn } from '../position/executed.ts'
import { Position } from '../position/position.ts'
import { PrimaryLog } from '../position/primary-log.ts'
import type { Executed, Observation, Vector } from '../position/timeline.ts'

/** A server's answer to the position query, with its GTID set. */
export type GtidSnapshot = Observation & { readonly executed: Executed }

export function isGtidSnapshot(seen: Observation | undefined): seen is GtidSnapshot {
  return seen?.executed !== undefined
}

export function numberIn(vector: Vector, uuid: string): bigint {
  return vector.get(uuid) ?? 0n
}

/** Whether a server has lost commits between two answers. Of answers that overlap in time, either may be the newer one. */
export function hasLostGtids(before: GtidSnapshot, now: GtidSnapshot): boolean {
  const { applied } = now.executed
  if (now.sentAt < before.receivedAt || applied === before.executed.applied) return false
  for (const [uuid, number] of before.executed.applied) if (numberIn(applied, uuid) < number) return true
  return false
}

export class Term {
  /** The timeline of the primary's usual source UUID. */
  readonly timeline: string
  /** The primary's incarnation, as the timelines of this term contain it. */
  readonly incarnationHash: string
  /** This process's first snapshot of the primary. The term began at this GTID set, or before it. */
  readonly first: GtidSnapshot
  last: GtidSnapshot
  /** The last snapshot of the previous primary. `undefined`: this process knew of none. */
  readonly before: GtidSnapshot | undefined
  /** The source UUID of each timeline that the primary has. */
  readonly uuids = new Map<string, string>()
  /** For the timeline of each own source UUID: which transaction number the primary had reached at which time. */
  readonly logs = new Map<string, PrimaryLog>()
  /** The primary's own source UUIDs that had greater transaction numbers before. The primary uses those GTIDs a second time. */
  readonly reusedUuids: readonly string[]
  readonly #timelines = new Map<string, string>()

  /** `log`: for the usual source UUID. `most`: the greatest number that each source UUID is known to have reached. */
  constructor(first: GtidSnapshot, before: GtidSnapshot | undefined, log: PrimaryLog, most: Vector) {
    const { own, highest } = first.executed
    this.first = this.last = first
    this.before = before
    this.timeline = this.timelineOf(own[0]!)
    this.incarnationHash = incarnationPart(this.timeline)!
    this.logs.set(this.timeline, log)
    this.reusedUuids = own.filter(uuid => numberIn(highest, uuid) < numberIn(most, uuid))
    this.enter(first)
  }

  /** Takes in the primary's next answer. */
  enter(snapshot: GtidSnapshot): void {
    const { own, highest } = snapshot.executed
    this.last = snapshot
    for (const uuid of highest.keys()) this.timelineOf(uuid)
    for (const uuid of own) {
      const timeline = this.timelineOf(uuid)
      this.logs.getOrInsertComputed(timeline, () => new PrimaryLog()).record(snapshot.sentAt, numberIn(highest, uuid))
    }
  }

  /** The primary's newest known position in its own source UUIDs. */
  get reached(): Position {
    let position = Position.zero
    for (const [timeline, { newest }] of this.logs)
      if (newest !== undefined) position = position.join(Position.at(timeline, newest))
    return position
  }

  isOwn(uuid: string): boolean {
    return this.last.executed.own.includes(uuid)
  }

  /** The timeline that names this source UUID in this term. */
  timelineOf(uuid: string): string {
    let timeline = this.#timelines.get(uuid)
    if (timeline === undefined) {
      timeline = timelineIn(uuid, this.first.incarnation)
      this.#timelines.set(uuid, timeline)
      this.uuids.set(timeline, uuid)
    }
    return timeline
  }

  /** Returns this term's timeline for the source UUID of `timeline`, which may be of any incarnation. */
  renamed(timeline: string): string {
    return `${originPart(timeline)}.${this.incarnationHash}`
  }

  /** Up to which transaction number the primary has this source UUID's commits from *earlier* terms. */
  keptOf(uuid: string): bigint {
    // Greater numbers of an own source UUID belong to this term.
    const { executed } = this.isOwn(uuid) ? this.first : this.last
    return numberIn(executed.applied, uuid)
  }

  /** The GTID set that the primary has inherited. A replica must have applied it to be trusted in this term. */
  base(): Vector {
    const base = new Map<string, bigint>()
    const { before } = this
    for (const uuid of this.last.executed.applied.keys()) {
      // Tokens always name the primary's own source UUIDs. But tokens of the previous term may omit one that was inherited then.
      if (!this.isOwn(uuid) || before?.executed.own.includes(uuid) === false) base.set(uuid, this.keptOf(uuid))
    }
    return base
  }

  /** Whether the primary's last snapshot lacks GTIDs of this source UUID that the given server has. */
  lacks({ applied, highest }: Executed, uuid: string): boolean {
    const primary = this.last.executed
    if (numberIn(highest, uuid) > numberIn(primary.highest, uuid)) return true
    // The primary was promoted with a gap, which the other server has filled.
    return !this.isOwn(uuid) && numberIn(applied, uuid) > numberIn(primary.applied, uuid)
  }
}
