/** Remembers how a session's reads were served. Caches decide by it whether they may keep what was read. */
import type { Outcome } from '../../../core/events/outcome.ts'
import type { Position } from '../../../core/position/position.ts'
import { type Freshness, isWorse } from './freshness.ts'

/** A read's wait for writes from other regions. */
export type RegionWait = Pick<Outcome, 'wait' | 'waitedMs'>

export class ServedReads {
  last: Outcome | undefined
  /** Whether some read got a weaker guarantee than it had asked for. */
  gaveLess = false
  /** Whether some read was not sent through `db.primary.pool`. */
  hasUsedOtherPool = false
  /** Every read has seen at least the state at this position. `null`: not known for some read. */
  at: Position | null | undefined
  staleMs = 0
  freshness: Freshness = 'fresh'
  /** The session's read competes with one in another region. `regions/read-soonest.ts` counts only the winner. */
  isUncounted = false
  #regionWait: RegionWait | undefined

  /** Keeps a wait for the outcome of the read that follows it. Of overlapping waits, the longest counts. */
  waitedForRegion(wait: RegionWait): void {
    if (wait.waitedMs >= (this.#regionWait?.waitedMs ?? 0)) this.#regionWait = wait
  }

  takeRegionWait(): RegionWait | undefined {
    const wait = this.#regionWait
    this.#regionWait = undefined
    return wait
  }

  /** Has no effect if an earlier read was worse. */
  degradeTo(freshness: Freshness): void {
    if (freshness !== 'fresh' && isWorse(freshness, this.freshness)) this.freshness = freshness
  }

  /**
   * Records how far a read could see: it has shown the state at `position`, or a later one. The node that served it was
   * at most `staleMs` behind the primary. If `position` is `undefined`, it is not known.
   */
  readFrom(position: Position | undefined, staleMs = Number.POSITIVE_INFINITY): void {
    this.staleMs = Math.max(this.staleMs, staleMs)
    if (position === undefined || this.at === null) this.at = null
    else if (this.at === undefined || this.at.includes(position)) this.at = position
    else if (!position.includes(this.at)) this.at = null
  }
}
