/**
 * Decides whether a failover kept a write, for servers that keep no record of promotions (rule 4 in ARCHITECTURE.md).
 *
 * A position names the life of the primary that told it. A write of another life is preserved if the primary has its
 * number. Two things make that sound:
 *
 * - **The life may be a later one,** which this process has missed. Then its picture of the primary is outdated, and may
 *   show the number although it names another commit now. So a life counts as a former one only if this process has seen
 *   it end, or has asked the primary after it first met the life.
 * - **The number may have been used again.** So numbers of the primary's own origins count only as far as they reached
 *   when its reign began. This limit stays with the former lives for good.
 *
 * If numbers were used again before this process first looked at the new primary, nothing can tell.
 */
import { lifePart } from '../position/executed.js'
import type { Verdict } from '../position/failover-verdict.js'
import type { Vector } from '../position/lineage.js'
import { RecentMap } from '../support/recent-map.js'
import { numberIn, type Reign } from './term.js'

/** A life that is forgotten costs one more question to the servers. */
const MAX_LIVES = 256

export class FormerLives {
  /** For each former life, and each origin: the greatest number that can still name a commit of that life. */
  readonly #limits = new RecentMap<string, Map<string, bigint>>(MAX_LIVES)

  /** Records that `reign` has followed the reign of the life `previous`. */
  succeed(previous: string, reign: Reign): void {
    const before = reign.before!.executed
    this.#add(previous)
    this.#limits.delete(reign.life)
    for (const origin of reign.first.executed.own) {
      // The first look may come late. But what the previous primary had inherited is exact.
      const inherited = before.own.includes(origin) ? undefined : numberIn(before.applied, origin)
      for (const [, limits] of this.#limits.entries()) {
        limits.set(origin, least(reign.keptOf(origin), least(inherited, limits.get(origin)))!)
      }
    }
  }

  /** Records that the new primary may lack the former lives' commits after these numbers. */
  limit(kept: Vector): void {
    for (const [, limits] of this.#limits.entries()) {
      for (const [origin, number] of kept) limits.set(origin, least(number, limits.get(origin))!)
    }
  }

  /** Records that the primary has answered after a position in `lineage` was met. */
  confirm(lineage: string, reign: Reign): void {
    const life = lifePart(lineage)
    if (life !== undefined && life !== reign.life && reign.origins.has(reign.renamed(lineage))) this.#add(life)
  }

  /** Up to which number the primary has the commits of a former life's lineage. `undefined`: not known. */
  keptOf(lineage: string, reign: Reign): bigint | undefined {
    const limits = this.#limits.get(lifePart(lineage) ?? '')
    if (limits === undefined) return undefined
    const origin = reign.origins.get(reign.renamed(lineage))
    return origin === undefined ? 0n : least(reign.keptOf(origin), limits.get(origin))
  }

  verdict(lineage: string, offset: bigint, reign: Reign): Verdict {
    const life = lifePart(lineage)
    if (life === reign.life) return 'preserved'
    if (life === undefined) return 'foreign'
    const kept = this.keptOf(lineage, reign)
    if (kept === undefined) return 'unknown'
    return offset <= kept ? 'preserved' : 'possibly-lost'
  }

  #add(life: string): void {
    this.#limits.set(life, this.#limits.get(life) ?? new Map())
  }
}

function least(one: bigint | undefined, other: bigint | undefined): bigint | undefined {
  return one === undefined || (other !== undefined && other < one) ? other : one
}
