/**
 * Decides whether a failover kept a write.
 *
 * After a promotion the cluster writes a new history. A position from an older history gets one of four verdicts.
 * Offsets of different histories are never compared as plain numbers. Instead, the present history has a record of
 * the offset at which it branched off from each older one (PostgreSQL: the timeline history file). Writes up to that
 * offset were kept.
 */
import { cutOffFrom, isLater, splitTimeline } from './timeline.ts'

/** Whether the cluster's current timeline contains the write at a position. */
export type Verdict =
  /** The position is on the current timeline, or on an ancestor at or before the switch point. */
  | 'preserved'
  /**
   * The position is on an earlier timeline after the switch point, so the failover may have lost the write. This also
   * applies to a position beyond the end of the primary's log after a restore.
   */
  | 'possibly-lost'
  /** The position belongs to another database system, or to a timeline that is not an ancestor of the current one. */
  | 'foreign'
  /** Tidemark could neither read nor observe the switch point. This is treated as possibly lost. */
  | 'unknown'

/** An older history that the present history descends from. */
export interface Ancestor {
  readonly timeline: string
  /** The present history contains everything up to and including this offset of the older one. */
  readonly includedUpTo: bigint
  /** `true`: the present history branched off exactly at `includedUpTo`. `false`: it branched off there or later. */
  readonly exact: boolean
}

/** Which older timelines `timeline` descends from, and where it branched off from each. */
export class Ancestry {
  readonly timeline: string
  readonly #ancestors = new Map<string, Ancestor>()
  /**
   * Whether all older histories are listed, each with its exact branch point. Then any history that is not
   * listed is foreign.
   */
  complete: boolean

  constructor(timeline: string, ancestors: readonly Ancestor[] = [], complete = false) {
    this.timeline = timeline
    this.complete = complete
    for (const ancestor of ancestors) this.#ancestors.set(ancestor.timeline, ancestor)
  }

  /**
   * Adds older histories, each with the offset where the present history branched off. An exact offset replaces a
   * lower bound. Of two lower bounds the greater stays.
   */
  learn(ancestors: readonly Ancestor[], complete: boolean): void {
    for (const ancestor of ancestors) {
      const known = this.#ancestors.get(ancestor.timeline)
      if (known?.exact) continue
      if (ancestor.exact || known === undefined || known.includedUpTo < ancestor.includedUpTo) {
        this.#ancestors.set(ancestor.timeline, ancestor)
      }
    }
    this.complete ||= complete
  }

  /**
   * Returns which older histories `promoted` descends from: the history that a standby begins when it is promoted.
   * Asks no server.
   *
   * `applied` is the offset up to which the standby had applied the present history when it was last seen. It
   * must not have restarted since. A promotion keeps everything that the standby has applied. So the new
   * history branches off at `applied` or later.
   */
  continuedBy(promoted: string, applied: bigint): Ancestry {
    const kept = [...this.#ancestors.values()].map(({ timeline, includedUpTo }) => ({
      timeline,
      includedUpTo: includedUpTo < applied ? includedUpTo : applied,
      exact: false,
    }))
    return new Ancestry(promoted, [...kept, { timeline: this.timeline, includedUpTo: applied, exact: false }])
  }

  /** Where the present history branched off from the older `timeline`. `undefined`: that history is not listed. */
  ancestor(timeline: string): Ancestor | undefined {
    return this.#ancestors.get(timeline)
  }

  /** Decides whether the present history contains the write at `offset` of `timeline`. */
  verdict(timeline: string, offset: bigint): Verdict {
    if (timeline === this.timeline) return 'preserved'
    if (splitTimeline(timeline)?.system !== splitTimeline(this.timeline)?.system) return 'foreign'
    if (timeline === cutOffFrom(this.timeline)) return 'possibly-lost'
    // The record of a history lists only histories that began before it.
    if (isLater(timeline, this.timeline)) return 'unknown'
    const ancestor = this.#ancestors.get(timeline)
    if (ancestor === undefined) return this.complete ? 'foreign' : 'unknown'
    if (offset <= ancestor.includedUpTo) return 'preserved'
    return ancestor.exact ? 'possibly-lost' : 'unknown'
  }
}
