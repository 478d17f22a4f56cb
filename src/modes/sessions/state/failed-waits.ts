/**
 * Remembers what a session has waited for in vain, so that a page with ten reads waits for a lagging region once.
 *
 * No timer ends this memory. A region's writes arrive in order, so while the position of the failed wait is missing, every
 * later one is missing too. Once it has arrived, a long-lived session waits again. Skipping a wait never hides a missing
 * write, because the outcome depends only on what has arrived.
 */
import { Position } from '../../../core/position/position.ts'

/** The part of a region's `Arrivals` that is used here. */
interface Arrivals {
  missingOf(remote: Position): Position
}

export class FailedWaits {
  /** No other region could give the guarantee either, so they are asked again only for a known write. */
  staysHere = false
  /** By the region in which the session has waited. */
  readonly #positions = new Map<Arrivals, Position>()

  add(arrivals: Arrivals, needed: Position): void {
    this.staysHere = false
    this.#positions.set(arrivals, this.#stillMissing(arrivals).join(arrivals.missingOf(needed)))
  }

  /** Whether some of `needed` is missing, and all of that comes from regions for which the session has waited in vain. */
  covers(arrivals: Arrivals, needed: Position): boolean {
    const failed = this.#stillMissing(arrivals)
    const missing = arrivals.missingOf(needed)
    return !missing.isZero && missing.entries.every(({ lineage }) => failed.offsetIn(lineage) !== undefined)
  }

  #stillMissing(arrivals: Arrivals): Position {
    return arrivals.missingOf(this.#positions.get(arrivals) ?? Position.zero)
  }
}
