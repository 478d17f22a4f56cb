/** Remembers how a session's reads were served. Caches decide by it whether they may keep what was read. */

import type { Outcome } from '../events/outcome.js'
import type { Position } from '../position/position.js'
import { CausalHistory } from './causal-history.js'

export class ServedReads extends CausalHistory {
  #lastOutcome: Outcome | undefined
  #gaveLess = false
  /** Every read of this session has seen at least the state at this position. `null`: not known for some read. */
  #readAt: Position | null | undefined
  #readStaleMs = 0

  /** How the last read of this session was served. Of concurrent reads, the one that ended last counts. */
  get lastOutcome(): Outcome | undefined {
    return this.#lastOutcome
  }

  /** @internal */
  set lastOutcome(outcome: Outcome | undefined) {
    this.#lastOutcome = outcome
    this.#gaveLess ||= outcome?.guarantee === 'eventual'
  }

  /** @internal Whether some read of this session got a weaker guarantee than it had asked for. */
  get gaveLess(): boolean {
    return this.#gaveLess
  }

  /**
   * @internal Records how far a read of this session could see: it has shown the state at `position`, or a later one.
   * The node that served it was at most `staleMs` behind the primary. If `position` is `undefined`, it is not known.
   */
  readFrom(position: Position | undefined, staleMs = Number.POSITIVE_INFINITY): void {
    this.#readStaleMs = Math.max(this.#readStaleMs, staleMs)
    if (position === undefined || this.#readAt === null) this.#readAt = null
    else if (this.#readAt === undefined || this.#readAt.includes(position)) this.#readAt = position
    else if (!position.includes(this.#readAt)) this.#readAt = null
  }

  /**
   * Every read of this session has seen at least the state at this position. `undefined` when there was no read, or
   * when the position of some read is not known.
   */
  get readAt(): Position | undefined {
    return this.#readAt ?? undefined
  }

  /**
   * How far the nodes that served this session's reads were behind the primary: the greatest value, in milliseconds.
   * Infinity: not known.
   */
  get readStaleMs(): number {
    return this.#readStaleMs
  }
}
