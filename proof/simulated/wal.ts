/**
 * A write-ahead log with PostgreSQL's layout: records at byte positions, on pages with headers. Timelines branch off
 * from one another. Every server has its own copy, and copies share their common records.
 *
 * Positions here are plain numbers that count from the beginning of the log. {@link Geometry.origin} turns them into
 * 64-bit positions.
 */
import type { Geometry, KeptDecision } from './protocol.ts'
import type { Random } from './random.ts'

/** One value of a key. All values of a key are different, so `prev` connects them into a tree. */
export interface Version {
  readonly key: string
  readonly value: string
  /** The value before this one. `null`: there was none. */
  readonly prev: string | null
}

/** The other region's commit that a record of this log repeats (in PostgreSQL: the replication origin). */
export interface Origin {
  readonly system: string
  /** The end of the commit's record in that region's log. */
  readonly position: number
}

export interface WalRecord {
  /** The end of the record. A standby that has applied the record reports this position. */
  readonly end: number
  readonly timeline: number
  /** The virtual time of the insertion. */
  readonly insertedAt: number
  /** The changes of one transaction. Empty for a record without data. */
  readonly versions: readonly Version[]
  /** A decision about who is the primary, if this record stores one. */
  readonly decision?: KeptDecision | undefined
  /** The other region's commit that this record repeats. `undefined`: the changes were made in this region. */
  readonly origin?: Origin | undefined
}

export interface Ancestor {
  readonly timeline: number
  /** The next timeline includes this one up to and including this position. */
  readonly switchAt: number
}

/** The bytes in front of the first record of a page, and of the first page of a segment (XLogShortPHD, XLogLongPHD). */
const SHORT_PAGE_HEADER = 24
const LONG_PAGE_HEADER = 40
const ALIGNMENT = 8
/** The share of records that end exactly at the end of a page. On real servers that is rare, but it must be tested. */
const PAGE_END_SHARE = 0.1

export class Wal {
  readonly geometry: Geometry
  readonly records: WalRecord[]
  timeline: number
  /** The timelines before the present one, oldest first. */
  ancestors: readonly Ancestor[]
  #lsnOf = -1
  #lsn = 0n

  constructor(geometry: Geometry, records: readonly WalRecord[] = [], timeline = 1, ancestors: readonly Ancestor[] = []) {
    this.geometry = geometry
    this.records = [...records]
    this.timeline = timeline
    this.ancestors = ancestors
  }

  /** The end of the last record. */
  get end(): number {
    return this.records.at(-1)?.end ?? LONG_PAGE_HEADER
  }

  /**
   * The position where the next record will begin, like `pg_current_wal_insert_lsn()`. If the last record fills its
   * page, this position is after the next page's header.
   */
  get insertPosition(): number {
    return beginAfter(this.end, this.geometry)
  }

  /** How many records end at or before `position`. */
  countUpTo(position: number): number {
    let low = 0
    let high = this.records.length
    while (low < high) {
      const middle = (low + high) >> 1
      if (this.records[middle]!.end <= position) low = middle + 1
      else high = middle
    }
    return low
  }

  /** Appends a record of random size. */
  insert(
    versions: readonly Version[],
    now: number,
    random: Random,
    { decision, origin }: Pick<WalRecord, 'decision' | 'origin'> = {},
  ): WalRecord {
    const size = 64 + versions.length * 48 + random.below(12) * ALIGNMENT
    const end = endOfRecord(this.insertPosition, size, random.chance(PAGE_END_SHARE), this.geometry)
    const record = { end, timeline: this.timeline, insertedAt: now, versions, decision, origin }
    this.records.push(record)
    return record
  }

  /** Removes all records that end after `position`. */
  truncate(position: number): void {
    this.records.length = this.countUpTo(position)
  }

  /** Begins a new timeline at the end of the last record. */
  branch(timeline: number): void {
    this.ancestors = [...this.ancestors, { timeline: this.timeline, switchAt: this.end }]
    this.timeline = timeline
  }

  /** Copies the first `count` records, with the timeline of the last one. */
  copy(count = this.records.length): Wal {
    const end = this.records[count - 1]?.end ?? 0
    const passed = this.ancestors.findIndex(ancestor => end <= ancestor.switchAt)
    return passed < 0
      ? new Wal(this.geometry, this.records.slice(0, count), this.timeline, this.ancestors)
      : new Wal(this.geometry, this.records.slice(0, count), this.ancestors[passed]!.timeline, this.ancestors.slice(0, passed))
  }

  /**
   * Converts a position of this log into a 64-bit position. Remembers the last result, since clients ask an idle
   * server for the same position again and again.
   */
  lsn(position: number): bigint {
    if (position !== this.#lsnOf) {
      this.#lsnOf = position
      this.#lsn = this.geometry.origin + BigInt(position)
    }
    return this.#lsn
  }
}

function beginAfter(end: number, { blockSize, segmentSize }: Geometry): number {
  if (end % segmentSize === 0) return end + LONG_PAGE_HEADER
  return end % blockSize === 0 ? end + SHORT_PAGE_HEADER : end
}

/**
 * Returns the position where a record of `size` bytes ends. A long record continues on the next pages, and each page
 * has a header. No record ends within 8 bytes after a header.
 */
function endOfRecord(start: number, size: number, fillsPage: boolean, geometry: Geometry): number {
  const { blockSize, segmentSize } = geometry
  const pageEnd = start + blockSize - (start % blockSize)
  const end = start + size
  if (end < pageEnd) return fillsPage && pageEnd - start >= ALIGNMENT * 3 ? pageEnd : end
  if (end === pageEnd) return end
  const header = pageEnd % segmentSize === 0 ? LONG_PAGE_HEADER : SHORT_PAGE_HEADER
  return endOfRecord(pageEnd + header, Math.max(ALIGNMENT, end - pageEnd), false, geometry)
}
