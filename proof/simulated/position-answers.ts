/** Converts the answers of simulated servers into `Position` and the other types that `src/core` uses. */

import type { Cluster } from '../../src/core/cluster/cluster.ts'
import type { OlderTimeline } from '../../src/core/engine/engine.ts'
import { timelineIn } from '../../src/core/position/executed.ts'
import { Position } from '../../src/core/position/position.ts'
import { lineageOf, type Observation } from '../../src/core/position/timeline.ts'
import type { CheckRow, Geometry, LogEnd, PositionRow, TimelineHistoryRows } from './protocol.ts'

/** What a server says about itself on a new connection. The client keeps this answer as long as the connection is open. */
export interface ServerIdentity {
  readonly system: string
  readonly incarnation: string
  readonly record: number | undefined
  readonly geometry: Geometry
}

export function identityOf({ system, started, record, geometry }: CheckRow): ServerIdentity {
  return { system, incarnation: incarnationOf(system, started), record, geometry }
}

export function incarnationOf(system: string, started: string): string {
  return `${system}/${started}`
}

export function observationOf(
  row: PositionRow & Partial<CheckRow>,
  identity: ServerIdentity,
  sentAt: number,
  receivedAt: number,
): Observation {
  const { system, incarnation } = identity
  const { executed } = row
  const role = row.recovering ? 'replica' : 'primary'
  if (executed) return { sentAt, receivedAt, role, system, incarnation, epoch: undefined, applied: undefined, executed }

  return {
    sentAt,
    receivedAt,
    role,
    system,
    incarnation,
    promotion: row.recovering || row.received === null ? undefined : incarnation,
    epoch: row.timeline ?? undefined,
    record: identity.record,
    decided: row.decided,
    applied: row.recovering ? row.applied : endOfLastRecord(row.applied, identity.geometry),
  }
}

/**
 * Converts a primary's answer about the end of its log into a position. The position includes all earlier commits on
 * the same connection (rule 2 in ARCHITECTURE.md). Returns `undefined` for a replica.
 */
export function capturedPosition(
  end: LogEnd,
  writes: string | undefined,
  identity: ServerIdentity,
  cluster: Cluster,
): Position | undefined {
  const { system, incarnation, geometry } = identity
  const { own, executed } = end
  if (writes === undefined) return undefined
  if (own !== undefined) return Position.at(timelineIn(own.origin, incarnation), own.number)
  if (executed === undefined) return Position.at(writes, endOfLastRecord(end.insert, geometry))

  return cluster.positionOf({
    sentAt: 0,
    receivedAt: 0,
    role: 'primary',
    system,
    incarnation,
    epoch: undefined,
    applied: undefined,
    executed,
  })
}

const LONG_PAGE_HEADER = 40
const SHORT_PAGE_HEADER = 24

/**
 * Returns the end of the log's last record. `insert` is the position where the next record will begin. If the last
 * record fills its page, the next page's header lies between the two. A standby that has applied everything reports
 * the end of the last record. So the positions of both servers can be compared.
 */
export function endOfLastRecord(insert: bigint, { blockSize, segmentSize }: Geometry): bigint {
  const inSegment = Number(insert % BigInt(segmentSize))
  if (inSegment === LONG_PAGE_HEADER) return insert - BigInt(LONG_PAGE_HEADER)
  return inSegment % blockSize === SHORT_PAGE_HEADER && inSegment !== SHORT_PAGE_HEADER
    ? insert - BigInt(SHORT_PAGE_HEADER)
    : insert
}

/**
 * Returns a position that includes everything that a read has shown. `row` is the server's answer to a position query that
 * the client sent after the read, on the same connection.
 *
 * On a standby, readers see a commit a moment before the replay position includes it. So the read may have shown one
 * record more, which begins at the replay position. The result is then one byte after the replay position: only a
 * node that has applied this record gets that far. If the standby has received no further record, the result is the
 * replay position itself.
 */
export function upperBoundOf(row: PositionRow, identity: ServerIdentity, cluster: Cluster): Position | undefined {
  const seen = observationOf(row, identity, 0, 0)
  if (seen.executed !== undefined) return cluster.positionOf(seen)
  const { epoch, applied, role } = seen
  if (epoch === undefined || applied === undefined) return undefined
  const mayBeInFlight = role === 'replica' && (row.received === null || row.received > applied)
  return Position.at(lineageOf(identity.system, epoch), mayBeInFlight ? applied + 1n : applied)
}

/**
 * Lists the older timelines that the server's present timeline continues, each with the position up to which it is
 * included. This position is never higher for an older timeline than for a newer one: `parseTimelineHistory` of the
 * PostgreSQL engine says why.
 */
export function olderTimelines({ ancestors }: TimelineHistoryRows): readonly OlderTimeline[] {
  let limit: bigint | undefined
  const capped = [...ancestors].reverse().map(({ timeline, switchAt }) => {
    if (limit === undefined || switchAt < limit) limit = switchAt
    return { epoch: timeline, includedUpTo: limit, exact: true }
  })
  return capped.reverse()
}
