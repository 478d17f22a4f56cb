/** The positions that the demo's page marks on the replication log: each server's, and that of the author's token. */

import { formatLsn } from '../../../core/position/readable-position.ts'
import type { ObservedNode } from '../../../database/observed.ts'
import { parseLsn } from '../../../engines/postgres/server/wal/lsn.ts'
import { allWrites } from '../../../modes/sessions/token/history.ts'
import type { ToolDatabase, ToolSession } from '../../../verify/engines/tool-engine.ts'
import type { CompleteDatabase } from './complete-database.ts'

export interface LogPosition {
  /** Offsets can be compared only within one timeline. A failover begins a new one. */
  readonly timeline: string
  /** In bytes on PostgreSQL, and in commits on MySQL. A demo's log is far too short to exceed a safe integer. */
  readonly offset: number
  /** As the server writes it, such as `0/1BC9E50`. */
  readonly text: string
}

/** By the server's name. A server is absent while it is down, or has not followed the last promotion. */
export type ServerPositions = Readonly<Record<string, LogPosition | undefined>>

/** The servers' positions at Tidemark's last poll. Each call keeps an idle database polling. */
export function serverPositions(db: ToolDatabase): ServerPositions {
  const complete = db as CompleteDatabase
  void db.wake()

  return Object.fromEntries(complete.status().map(server => [server.node, positionAt(complete, appliedBy(server))]))
}

/** `undefined` if the session's token has no position on the primary's timeline. */
export function tokenPosition(db: ToolDatabase, session: ToolSession): LogPosition | undefined {
  const complete = db as CompleteDatabase
  const { timeline } = complete
  return timeline === undefined ? undefined : positionAt(complete, allWrites(session.history).offsetIn(timeline))
}

function appliedBy({ usable, applied, behindBytes, behind }: ObservedNode): bigint | undefined {
  if (!usable || applied === undefined) return undefined

  // Only a server on the primary's timeline has a distance from the primary, and its unit depends on the engine.
  if (behindBytes !== undefined) return parseLsn(applied)
  return behind === undefined ? undefined : BigInt(applied)
}

function positionAt({ timeline, system }: CompleteDatabase, offset: bigint | undefined): LogPosition | undefined {
  if (timeline === undefined || offset === undefined) return undefined
  return { timeline, offset: Number(offset), text: system === 'postgresql' ? formatLsn(offset) : `GTID ${offset}` }
}
