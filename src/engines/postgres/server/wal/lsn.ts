/**
 * PostgreSQL's log sequence numbers (LSN): 64-bit byte positions in the write-ahead log, written `16/B374D848`
 * (PostgreSQL manual, "pg_lsn Type"). They are bigints here, since a double loses bits beyond 2^53.
 */

export { formatLsn } from '../../../../core/position/readable-position.ts'

const LSN = /^([0-9A-Fa-f]{1,8})\/([0-9A-Fa-f]{1,8})$/
/**
 * The sizes of the headers in the log, in bytes. Each page begins with a short header, and the first page of a
 * segment with a long one (PostgreSQL: XLogShortPHD, XLogLongPHD).
 */
const SHORT_PAGE_HEADER = 24n
const LONG_PAGE_HEADER = 40n

/** The LSNs of one answer are mostly equal, to each other and to those of the last answer. */
let last = { text: '0/0', lsn: 0n }

/**
 * Parses an LSN such as `16/B374D848`. Throws `SyntaxError` for any other text, so that malformed input is never mistaken for
 * a position.
 */
export function parseLsn(text: string): bigint {
  if (text === last.text) return last.lsn

  const match = LSN.exec(text)
  if (match === null) throw new SyntaxError(`not a PostgreSQL LSN: ${JSON.stringify(text)}`)
  last = { text, lsn: (BigInt(Number.parseInt(match[1]!, 16)) << 32n) | BigInt(Number.parseInt(match[2]!, 16)) }
  return last.lsn
}

export interface WalGeometry {
  /** Bytes in a WAL segment file (`wal_segment_size`). */
  readonly segmentSize: bigint
  /** Bytes in a WAL page (`wal_block_size`). */
  readonly blockSize: bigint
}

/**
 * Rounds the result of `pg_current_wal_insert_lsn()` down to the end of the last record.
 *
 * That function returns where the *next* record will begin. At a page boundary, that is after the header of the new page: 24
 * bytes past the last record, or 40 at the start of a segment. But a standby's replay position is the end of the last record.
 * If the system then falls idle, no standby would ever reach the unrounded position, and reads would wait in vain.
 *
 * The rounding is exact. No record ends 24 bytes into a page, since a continued record has at least 8 bytes there.
 * Nor does one end 40 bytes into a segment.
 */
export function endOfLastRecord(insertLsn: bigint, { segmentSize, blockSize }: WalGeometry): bigint {
  if (insertLsn % segmentSize === LONG_PAGE_HEADER) return insertLsn - LONG_PAGE_HEADER
  if (insertLsn % blockSize === SHORT_PAGE_HEADER && insertLsn % segmentSize !== SHORT_PAGE_HEADER)
    return insertLsn - SHORT_PAGE_HEADER
  return insertLsn
}
