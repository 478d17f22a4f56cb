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
import { numberIn, type Term } from './term.js'

/** A life that is forgotten costs one more question to the servers. */
const MAX_INCARNATIONS = 256

export class FormerIncarnations {
  /** For each former life, and each origin: the greatest number that can still name a commit of that life. */
  readonly #limits = new RecentMap<string, Map<string, bigint>>(MAX_INCARNATIONS)

  /** Records that `term` has followed the reign of the life `previous`. */
  succeed(previous: string, term: Term): void {
    const before = term.before!.executed
    this.#add(previous)
    this.#limits.delete(term.incarnationHash)
    for (const uuid of term.first.executed.own) {
      // The first look may come late. But what the previous primary had inherited is exact.
      const inherited = before.own.includes(uuid) ? undefined : numberIn(before.applied, uuid)
      for (const [, limits] of this.#limits.entries()) {
        limits.set(uuid, least(term.keptOf(uuid), least(inherited, limits.get(uuid)))!)
      }
    }
  }

  /** Records that the new primary may lack the former lives' commits after these numbers. */
  limit(kept: Vector): void {
    for (const [, limits] of this.#limits.entries()) {
      for (const [uuid, number] of kept) limits.set(uuid, least(number, limits.get(uuid))!)
    }
  }

  /** Records that the primary has answered after a position in `lineage` was met. */
  confirm(lineage: string, term: Term): void {
    const incarnationHash = lifePart(lineage)
    if (incarnationHash !== undefined && incarnationHash !== term.incarnationHash && term.uuids.has(term.renamed(lineage)))
      this.#add(incarnationHash)
  }

  /** Up to which number the primary has the commits of a former life's lineage. `undefined`: not known. */
  keptOf(lineage: string, term: Term): bigint | undefined {
    const limits = this.#limits.get(lifePart(lineage) ?? '')
    if (limits === undefined) return undefined
    const uuid = term.uuids.get(term.renamed(lineage))
    return uuid === undefined ? 0n : least(term.keptOf(uuid), limits.get(uuid))
  }

  verdict(lineage: string, offset: bigint, term: Term): Verdict {
    const incarnationHash = lifePart(lineage)
    if (incarnationHash === term.incarnationHash) return 'preserved'
    if (incarnationHash === undefined) return 'foreign'
    const kept = this.keptOf(lineage, term)
    if (kept === undefined) return 'unknown'
    return offset <= kept ? 'preserved' : 'possibly-lost'
  }

  #add(incarnationHash: string): void {
    this.#limits.set(incarnationHash, this.#limits.get(incarnationHash) ?? new Map())
  }
}

function least(one: bigint | undefined, other: bigint | undefined): bigint | undefined {
  return one === undefined || (other !== undefined && other < one) ? other : one
}
