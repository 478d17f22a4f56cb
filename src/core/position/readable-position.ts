/** Formats positions for people. Events, JSON and the fields of errors keep the exact form of `Position.toString()`. */

import { MAX_OFFSET } from './position.ts'
import { incarnationPart, splitTimeline } from './timeline.ts'

/** Formats an LSN as PostgreSQL does, such as `16/B374D848`. */
export function formatLsn(lsn: bigint): string {
  return `${(lsn >> 32n).toString(16).toUpperCase()}/${(lsn & 0xffff_ffffn).toString(16).toUpperCase()}`
}

/**
 * Rewrites the result of `Position.toString()` in the server's own terms: `0/1BC9E50, timeline 1` or `GTID number 42`. Any
 * other text, such as the position of a custom engine, is returned unchanged.
 */
export function readablePosition(text: string): string {
  const entries = text.split(' + ').map(readableEntry)
  return entries.includes(undefined) ? text : entries.join(' and ')
}

/** Returns `timeline 2` for the name of a PostgreSQL timeline, and `undefined` for any other name. */
export function readableTimeline(timeline: string): string | undefined {
  const parsed = splitTimeline(timeline)
  return parsed !== undefined && /^\d+$/.test(parsed.system) ? `timeline ${parsed.timelineId}` : undefined
}

function readableEntry(entry: string): string | undefined {
  const [, timeline, digits] = /^(\S+)@(\d+)$/.exec(entry) ?? []
  if (timeline === undefined || digits === undefined) return undefined

  const offset = BigInt(digits)
  const isUnknown = offset === MAX_OFFSET
  const label = readableTimeline(timeline)
  if (label !== undefined) return `${isUnknown ? 'an unknown LSN' : formatLsn(offset)}, ${label}`

  // A position holds only a hash of the GTID's source, which would mean nothing to the reader.
  if (incarnationPart(timeline) !== undefined) return isUnknown ? 'an unknown GTID' : `GTID number ${offset}`
  return undefined
}
