/** Remembers how a session's reads were served. Caches decide by it whether they may keep what was read. */
import type { Outcome } from '../events/outcome.js'
import type { Position } from '../position/position.js'

export class ServedReads {
  last: Outcome | undefined
  /** Whether some read got a weaker guarantee than it had asked for. */
  gaveLess = false
  /** Every read has seen at least the state at this position. `null`: not known for some read. */
  at: Position | null | undefined
  staleMs = 0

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
