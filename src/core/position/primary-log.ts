/**
 * Remembers the primary's position over time, to say how old a replica's data are, in milliseconds.
 *
 * All times come from this process's own monotonic clock, so no other host's clock has to be right. Each remembered
 * pair (t, offset) means: at some moment at or after t, the primary's log ended at `offset`. So a replica that has
 * applied `offset` shows everything that the primary showed at t.
 *
 * Memory is bounded. When there are more than `CAPACITY` pairs, old pairs are dropped where they lie close
 * together for their age. So any age is known to within a sixth, however busy the primary is.
 */
const CAPACITY = 512
const MIN_SPACING_MS = 2
/** So many of the newest pairs are never dropped. */
const EXACT = 200
const GAP_PER_AGE = 1 / 6

/** How far a node had applied the primary's log when it answered a query for its position, sent at `at`. */
export interface Applied {
  readonly at: number
  readonly applied: bigint
}

/** Remembers at which times the primary's log ended at which offsets, in one history. See the top of this file. */
export class PrimaryLog {
  #times: number[] = []
  #offsets: bigint[] = []
  /**
   * The greatest recorded offset of the primary. It may have no pair of time and offset, because it came too soon
   * after the previous pair.
   */
  #newest: bigint | undefined

  /** Forgets everything. To be called when the primary begins another history, and after a time in which no node was asked. */
  clear(): void {
    this.#times = []
    this.#offsets = []
    this.#newest = undefined
  }

  /**
   * Records that the primary's log ended at `offset`. `at` is the time when the primary was *asked*, not when it
   * answered. So data may seem older than they are, never younger.
   */
  record(at: number, offset: bigint): void {
    const last = this.#times.length - 1
    if (last >= 0 && at < this.#times[last]!) return

    if (this.#newest === undefined || offset > this.#newest) this.#newest = offset
    if (last >= 0) {
      if (offset <= this.#offsets[last]!) {
        // The primary has written nothing since, so the same offset gets the newer time.
        if (offset === this.#offsets[last]!) this.#refresh(last, at)
        return
      }
      if (at - this.#times[last]! < MIN_SPACING_MS) return
    }

    this.#times.push(at)
    this.#offsets.push(offset)
    if (this.#times.length > CAPACITY) this.#thin()
  }

  /**
   * The last known time at which the primary's log ended at `offset` or before it. `undefined` when that was
   * before the oldest remembered pair.
   */
  lastTimeAtOrBefore(offset: bigint): number | undefined {
    const index = this.#upperBound(offset) - 1
    return index < 0 ? undefined : this.#times[index]
  }

  /** The first known time at which the primary's log had passed `offset`. `undefined` when no recorded pair is beyond it. */
  firstTimeAfter(offset: bigint): number | undefined {
    return this.#times[this.#upperBound(offset)]
  }

  /**
   * Estimates how long it takes until a node has applied a write, from two successive answers of that node.
   * Milliseconds; a lower bound.
   *
   * The estimate is the greater of two delays: that of the writes which the node applied between the answers,
   * and that of the oldest write which it still lacks. `lagMs` is the previous estimate. While the node applies
   * nothing, the result is never less than `lagMs`.
   */
  lagMs(before: Applied, now: Applied, lagMs: number): number {
    const waitingSince = this.firstTimeAfter(now.applied)
    const behindMs = waitingSince === undefined ? 0 : Math.max(0, now.at - waitingSince)
    if (now.applied <= before.applied) return Math.max(lagMs, behindMs)
    // The primary had this offset at `passedAt`, but the node still lacked it when asked at `before.at`.
    const passedAt = this.firstTimeAfter(now.applied - 1n) ?? this.lastTimeAtOrBefore(now.applied)
    return Math.max(behindMs, passedAt === undefined ? 0 : before.at - passedAt)
  }

  /** The greatest known offset of the primary. */
  get newest(): bigint | undefined {
    return this.#newest
  }

  #refresh(last: number, at: number): void {
    // The first time of an offset stays: it proves when the primary passed the previous offset. So only a
    // second pair with the same offset gets the newer time.
    if (last > 0 && this.#offsets[last - 1] === this.#offsets[last]) this.#times[last] = at
    else {
      this.#times.push(at)
      this.#offsets.push(this.#offsets[last]!)
      if (this.#times.length > CAPACITY) this.#thin()
    }
  }

  /** The index of the first pair whose offset is greater than `offset`. */
  #upperBound(offset: bigint): number {
    let low = 0
    let high = this.#offsets.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#offsets[middle]! <= offset) low = middle + 1
      else high = middle
    }
    return low
  }

  #thin(): void {
    const times = this.#times
    let keptAt = Number.NEGATIVE_INFINITY
    const kept = times.map((at, index) => {
      const next = times[index + 1]!
      if (index < times.length - EXACT && next - keptAt <= (times.at(-1)! - next) * GAP_PER_AGE) return false
      keptAt = at
      return true
    })
    const keep = (_: unknown, index: number) => kept[index]
    this.#times = this.#times.filter(keep)
    this.#offsets = this.#offsets.filter(keep)
  }
}
