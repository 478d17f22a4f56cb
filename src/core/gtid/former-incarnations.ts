/**
 * Decides whether a failover kept a write, on servers with GTIDs (rule 4 in ARCHITECTURE.md).
 *
 * A position names the incarnation of the primary that reported it. A write of another incarnation is preserved if the
 * present primary has its GTID. That test alone would fail in two cases:
 *
 * - **The incarnation may be a later primary,** which this process has missed. Then this process's snapshot is outdated,
 *   and the same GTID there may name another commit. So an incarnation counts as *former* only if this process saw its term
 *   end, or has polled the primary after receiving the position.
 * - **The GTID may have been used again.** So the primary's own GTIDs count only up to its first snapshot. Each former
 *   incarnation keeps this limit through all later terms.
 *
 * **Known limit:** a process cannot notice GTIDs that were used again before its first snapshot of the new primary.
 */
import { incarnationPart } from '../position/executed.ts'
import type { Verdict } from '../position/failover-verdict.ts'
import type { Vector } from '../position/timeline.ts'
import { RecentMap } from '../support/recent-map.ts'
import { numberIn, type Term } from './term.ts'

/** A forgotten incarnation costs one more poll of the servers. */
const MAX_INCARNATIONS = 256

export class FormerIncarnations {
  /**
   * By the hash of a former incarnation, and by source UUID: the greatest transaction number that still names the same
   * commit.
   */
  readonly #limits = new RecentMap<string, Map<string, bigint>>(MAX_INCARNATIONS)

  /** Records that `term` has begun. `previous`: the incarnation hash of the term before it. */
  succeed(previous: string, term: Term): void {
    const before = term.before!.executed
    this.#add(previous)
    this.#limits.delete(term.incarnationHash)
    for (const uuid of term.first.executed.own) {
      // The first snapshot may already include commits of the new term. The previous primary's inherited GTIDs are an exact
      // limit.
      const inherited = before.own.includes(uuid) ? undefined : numberIn(before.applied, uuid)
      for (const [, limits] of this.#limits.entries()) {
        limits.set(uuid, least(term.keptOf(uuid), least(inherited, limits.get(uuid)))!)
      }
    }
  }

  /** Records that the new primary may lack the former incarnations' commits after these numbers. */
  limit(kept: Vector): void {
    for (const [, limits] of this.#limits.entries()) {
      for (const [uuid, number] of kept) limits.set(uuid, least(number, limits.get(uuid))!)
    }
  }

  /** Records that the primary was polled after this process received a position in `timeline`. */
  confirm(timeline: string, term: Term): void {
    const incarnationHash = incarnationPart(timeline)
    if (incarnationHash !== undefined && incarnationHash !== term.incarnationHash && term.uuids.has(term.renamed(timeline)))
      this.#add(incarnationHash)
  }

  /** Up to which number the primary has the commits of a former incarnation's timeline. `undefined`: not known. */
  keptOf(timeline: string, term: Term): bigint | undefined {
    const limits = this.#limits.get(incarnationPart(timeline) ?? '')
    if (limits === undefined) return undefined
    const uuid = term.uuids.get(term.renamed(timeline))
    return uuid === undefined ? 0n : least(term.keptOf(uuid), limits.get(uuid))
  }

  verdict(timeline: string, offset: bigint, term: Term): Verdict {
    const incarnationHash = incarnationPart(timeline)
    if (incarnationHash === term.incarnationHash) return 'preserved'
    if (incarnationHash === undefined) return 'foreign'
    const kept = this.keptOf(timeline, term)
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
