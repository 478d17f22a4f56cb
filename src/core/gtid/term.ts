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
export type Look = Observation & { readonly executed: Executed }

export function isLook(seen: Observation | undefined): seen is Look {
  return seen?.executed !== undefined
}

export function numberIn(vector: Vector, origin: string): bigint {
  return vector.get(origin) ?? 0n
}

/** Whether a server has lost commits between two answers. Of answers that overlap in time, either may be the newer one. */
export function hasFallen(before: Look, now: Look): boolean {
  const { applied } = now.executed
  if (now.sentAt < before.receivedAt || applied === before.executed.applied) return false
  for (const [origin, number] of before.executed.applied) if (numberIn(applied, origin) < number) return true
  return false
}

export class Reign {
  /** The lineage of the primary's usual origin. */
  readonly lineage: string
  readonly life: string
  /** This process's first look at the primary. The reign began at these numbers, or before them. */
  readonly first: Look
  last: Look
  /** The last look at the previous primary. `undefined`: this process knew of none. */
  readonly before: Look | undefined
  /** The origin of each lineage that the primary has. */
  readonly origins = new Map<string, string>()
  /** For each own lineage: where it ended, and when. */
  readonly logs = new Map<string, PrimaryLog>()
  /** The own origins that had greater numbers before. The primary uses these numbers a second time. */
  readonly fallen: readonly string[]
  readonly #lineages = new Map<string, string>()

  /** `log`: for the usual origin. `most`: the greatest number that each origin is known to have reached. */
  constructor(first: Look, before: Look | undefined, log: PrimaryLog, most: Vector) {
    const { own, highest } = first.executed
    this.first = this.last = first
    this.before = before
    this.lineage = this.lineageOf(own[0]!)
    this.life = lifePart(this.lineage)!
    this.logs.set(this.lineage, log)
    this.fallen = own.filter(origin => numberIn(highest, origin) < numberIn(most, origin))
    this.enter(first)
  }

  /** Takes in the primary's next answer. */
  enter(look: Look): void {
    const { own, highest } = look.executed
    this.last = look
    for (const origin of highest.keys()) this.lineageOf(origin)
    for (const origin of own) {
      const lineage = this.lineageOf(origin)
      if (!this.logs.has(lineage)) this.logs.set(lineage, new PrimaryLog())
      this.logs.get(lineage)!.record(look.sentAt, numberIn(highest, origin))
    }
  }

  /** The primary's own origins, as far as it is known to have got. */
  get reached(): Position {
    let position = Position.zero
    for (const [lineage, { newest }] of this.logs)
      if (newest !== undefined) position = position.join(Position.at(lineage, newest))
    return position
  }

  isOwn(origin: string): boolean {
    return this.last.executed.own.includes(origin)
  }

  /** The name of the origin's numbers in this reign. */
  lineageOf(origin: string): string {
    let lineage = this.#lineages.get(origin)
    if (lineage === undefined) {
      lineage = lineageIn(origin, this.first.incarnation)
      this.#lineages.set(origin, lineage)
      this.origins.set(lineage, origin)
    }
    return lineage
  }

  /** The lineage of this reign that has the same origin as a lineage of any life. */
  renamed(lineage: string): string {
    return `${originPart(lineage)}.${this.life}`
  }

  /** Up to which number the primary has the commits that *earlier* reigns gave to the origin. */
  keptOf(origin: string): bigint {
    // Greater numbers of an own origin belong to this reign.
    const { executed } = this.isOwn(origin) ? this.first : this.last
    return numberIn(executed.applied, origin)
  }

  /** What a replica must have applied before its numbers count in this reign: everything that the primary has inherited. */
  base(): Vector {
    const base = new Map<string, bigint>()
    const { before } = this
    for (const origin of this.last.executed.applied.keys()) {
      // Tokens always name own origins. But the previous primary may have inherited this one.
      if (!this.isOwn(origin) || before?.executed.own.includes(origin) === false) base.set(origin, this.keptOf(origin))
    }
    return base
  }

  /** Whether a server has numbers of the origin that the last look at the primary lacks. */
  lacks({ applied, highest }: Executed, origin: string): boolean {
    const primary = this.last.executed
    if (numberIn(highest, origin) > numberIn(primary.highest, origin)) return true
    // The primary was promoted with a gap, which the other server has filled.
    return !this.isOwn(origin) && numberIn(applied, origin) > numberIn(primary.applied, origin)
  }
}
