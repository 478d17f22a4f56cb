/**
 * A *reign*: the time in which one life of a server with numbered commits is the primary (`position/executed.ts`). It
 * stands for the history that such servers do not name.
 *
 * During a reign, only the primary's *own* origins get new numbers. It has *inherited* the others.
 */
import { lifePart, lineageIn, originPart } from '../position/executed.js'
import type { Executed, Observation, Vector } from '../position/lineage.js'
import { Position } from '../position/position.js'
import { PrimaryLog } from '../position/primary-log.js'

/** The answer of a server with numbered commits. */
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
  /** The lineage of the primary's usual origin. */
  readonly lineage: string
  readonly incarnationHash: string
  /** This process's first look at the primary. The reign began at these numbers, or before them. */
  readonly first: GtidSnapshot
  last: GtidSnapshot
  /** The last look at the previous primary. `undefined`: this process knew of none. */
  readonly before: GtidSnapshot | undefined
  /** The origin of each lineage that the primary has. */
  readonly uuids = new Map<string, string>()
  /** For each own lineage: where it ended, and when. */
  readonly logs = new Map<string, PrimaryLog>()
  /** The own origins that had greater numbers before. The primary uses these numbers a second time. */
  readonly reusedUuids: readonly string[]
  readonly #lineages = new Map<string, string>()

  /** `log`: for the usual origin. `most`: the greatest number that each origin is known to have reached. */
  constructor(first: GtidSnapshot, before: GtidSnapshot | undefined, log: PrimaryLog, most: Vector) {
    const { own, highest } = first.executed
    this.first = this.last = first
    this.before = before
    this.lineage = this.lineageOf(own[0]!)
    this.incarnationHash = lifePart(this.lineage)!
    this.logs.set(this.lineage, log)
    this.reusedUuids = own.filter(uuid => numberIn(highest, uuid) < numberIn(most, uuid))
    this.enter(first)
  }

  /** Takes in the primary's next answer. */
  enter(snapshot: GtidSnapshot): void {
    const { own, highest } = snapshot.executed
    this.last = snapshot
    for (const uuid of highest.keys()) this.lineageOf(uuid)
    for (const uuid of own) {
      const lineage = this.lineageOf(uuid)
      if (!this.logs.has(lineage)) this.logs.set(lineage, new PrimaryLog())
      this.logs.get(lineage)!.record(snapshot.sentAt, numberIn(highest, uuid))
    }
  }

  /** The primary's own origins, as far as it is known to have got. */
  get reached(): Position {
    let position = Position.zero
    for (const [lineage, { newest }] of this.logs)
      if (newest !== undefined) position = position.join(Position.at(lineage, newest))
    return position
  }

  isOwn(uuid: string): boolean {
    return this.last.executed.own.includes(uuid)
  }

  /** The name of the origin's numbers in this reign. */
  lineageOf(uuid: string): string {
    let lineage = this.#lineages.get(uuid)
    if (lineage === undefined) {
      lineage = lineageIn(uuid, this.first.incarnation)
      this.#lineages.set(uuid, lineage)
      this.uuids.set(lineage, uuid)
    }
    return lineage
  }

  /** The lineage of this reign that has the same origin as a lineage of any life. */
  renamed(lineage: string): string {
    return `${originPart(lineage)}.${this.incarnationHash}`
  }

  /** Up to which number the primary has the commits that *earlier* reigns gave to the origin. */
  keptOf(uuid: string): bigint {
    // Greater numbers of an own origin belong to this reign.
    const { executed } = this.isOwn(uuid) ? this.first : this.last
    return numberIn(executed.applied, uuid)
  }

  /** What a replica must have applied before its numbers count in this reign: everything that the primary has inherited. */
  base(): Vector {
    const base = new Map<string, bigint>()
    const { before } = this
    for (const uuid of this.last.executed.applied.keys()) {
      // Tokens always name own origins. But the previous primary may have inherited this one.
      if (!this.isOwn(uuid) || before?.executed.own.includes(uuid) === false) base.set(uuid, this.keptOf(uuid))
    }
    return base
  }

  /** Whether a server has numbers of the origin that the last look at the primary lacks. */
  lacks({ applied, highest }: Executed, uuid: string): boolean {
    const primary = this.last.executed
    if (numberIn(highest, uuid) > numberIn(primary.highest, uuid)) return true
    // The primary was promoted with a gap, which the other server has filled.
    return !this.isOwn(uuid) && numberIn(applied, uuid) > numberIn(primary.applied, uuid)
  }
}
