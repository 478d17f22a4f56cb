/**
 * A position is a place in one log, or in several logs. It says how far a node has got, or which writes a
 * session must see.
 *
 * A position maps a *timeline* to a 64-bit offset. A timeline is one line of history with totally ordered
 * offsets:
 *
 * - PostgreSQL: one timeline of one system (`<system id>/<timeline>`)
 * - several regions that take writes: at least one timeline for each region
 *
 * Offsets of different timelines are never compared. So the order of positions is partial. This protects users after a
 * failover: a server that still has the old history never counts as caught up with the new one.
 *
 * Positions are compared timeline by timeline. The join of two positions takes the greater offset of each
 * timeline. So joining is commutative, associative and idempotent. Tokens may arrive twice, late or in any
 * order.
 *
 * **Example.** Ann writes at LSN 90 of timeline 1. A standby is promoted at LSN 80, and timeline 2 reaches LSN 100.
 * That is a greater number, but it does not include her write.
 *
 * **Read in this order:** this file, `timeline.ts`, `failover-verdict.ts`, and `executed.ts` for GTID sets.
 */

/** The result of comparing two positions. `incomparable`: each contains something that the other lacks. */
export type Ordering = 'before' | 'equal' | 'after' | 'incomparable'

/** An offset on one timeline. */
export interface PositionEntry {
  /** The timeline's name; at most {@link MAX_TIMELINE_BYTES} bytes of UTF-8. */
  readonly lineage: string
  /** Unsigned 64-bit offset in the log. */
  readonly offset: bigint
}

/** The longest name of a timeline that a token can carry, in bytes of UTF-8. */
export const MAX_TIMELINE_BYTES = 48
/** An offset that means: an unknown place in this log. No replica reaches it, since it is greater than every real offset. */
export const MAX_OFFSET = 0xffff_ffff_ffff_ffffn

/** A place in a database's log: an offset, such as an LSN, for each timeline. Immutable. */
export class Position {
  /** The position without entries. Every position includes it, so a fence at `zero` requires nothing. */
  static readonly zero = new Position([])

  /** Sorted by timeline name (`lineage`), with at most one entry per timeline. */
  readonly entries: readonly PositionEntry[]

  private constructor(entries: readonly PositionEntry[]) {
    this.entries = entries
  }

  /** The position at `offset` on `timeline`. Throws `RangeError` when the offset does not fit 64 unsigned bits. */
  static at(timeline: string, offset: bigint): Position {
    if (offset < 0n || offset > MAX_OFFSET) throw new RangeError(`offset ${offset} does not fit in 64 unsigned bits`)
    return new Position([{ lineage: timeline, offset }])
  }

  /**
   * Combines entries into one position. If a log has several entries, the greatest offset counts. The order
   * does not matter.
   */
  static of(entries: Iterable<PositionEntry>): Position {
    let result = Position.zero
    for (const entry of entries) result = result.join(Position.at(entry.lineage, entry.offset))
    return result
  }

  /**
   * The greatest position such that each of its entries is included by at least `count` of `positions`. For `count` 1 it is their
   * join, for all of them their greatest lower bound. Throws `RangeError` when `count` is not from 1 to their number.
   */
  static sharedBy(count: number, positions: readonly Position[]): Position {
    if (!(Number.isInteger(count) && count >= 1 && count <= positions.length)) {
      throw new RangeError(`count is ${count}; expected a whole number from 1 to ${positions.length}`)
    }
    const timelines = new Set(positions.flatMap(({ entries }) => entries.map(({ lineage }) => lineage)))
    const shared: PositionEntry[] = []
    for (const timeline of timelines) {
      const offsets = positions.flatMap(position => position.offsetIn(timeline) ?? [])
      const offset = offsets.sort((a, b) => (a < b ? 1 : a > b ? -1 : 0))[count - 1]
      if (offset !== undefined) shared.push({ lineage: timeline, offset })
    }
    return Position.of(shared)
  }

  get isZero(): boolean {
    return this.entries.length === 0
  }

  /** This position's offset on `timeline`. `undefined`: this position has no entry for that timeline. */
  offsetIn(timeline: string): bigint | undefined {
    const { entries } = this
    // An iterator would be most of this method's cost, and every statement comes here.
    for (let i = 0; i < entries.length; i++) if (entries[i]!.lineage === timeline) return entries[i]!.offset
    return undefined
  }

  /** Whether this position is equal to `other` or after it: a server at this position has everything up to `other`. */
  includes(other: Position): boolean {
    for (let i = 0; i < other.entries.length; i++) {
      const entry = other.entries[i]!
      const mine = this.offsetIn(entry.lineage)
      if (mine === undefined || mine < entry.offset) return false
    }
    return true
  }

  compare(other: Position): Ordering {
    const after = this.includes(other)
    const before = other.includes(this)
    if (after) return before ? 'equal' : 'after'
    return before ? 'before' : 'incomparable'
  }

  /**
   * The least position that includes both this one and `other`. Returns one of the two objects itself when it
   * already includes the other.
   */
  join(other: Position): Position {
    if (other.entries.length === 0) return this
    if (this.entries.length === 0) return other
    if (this.includes(other)) return this
    if (other.includes(this)) return other

    const [mine, theirs] = [this.entries, other.entries]
    const merged: PositionEntry[] = []
    let i = 0
    let j = 0
    while (i < mine.length && j < theirs.length) {
      const a = mine[i]!
      const b = theirs[j]!
      merged.push(a.lineage < b.lineage || (a.lineage === b.lineage && a.offset > b.offset) ? a : b)
      if (a.lineage <= b.lineage) i++
      if (b.lineage <= a.lineage) j++
    }

    return new Position([...merged, ...mine.slice(i), ...theirs.slice(j)])
  }

  /** The entries of this position that `other` does not include. */
  without(other: Position): Position {
    const entries = this.entries.filter(({ lineage, offset }) => offset > (other.offsetIn(lineage) ?? -1n))
    return entries.length === this.entries.length ? this : new Position(entries)
  }

  /** The exact position as text, as events and the fields of errors carry it: `<timeline name>@<decimal offset>`. */
  toString(): string {
    return this.isZero ? 'zero' : this.entries.map(e => `${e.lineage}@${e.offset}`).join(' + ')
  }
}

/** Whether `test` holds for any timeline that the position names. */
export function hasTimeline({ entries }: Position, test: (timeline: string) => boolean): boolean {
  // Every statement comes here, so this creates neither a closure nor an iterator.
  for (let i = 0; i < entries.length; i++) if (test(entries[i]!.lineage)) return true
  return false
}
