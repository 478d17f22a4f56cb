/**
 * Behind a pooler, asks a known primary with a short query, and turns its answer into that of the full position query. Nothing
 * can be prepared there, and planning the full query costs the server more than a cheap statement does.
 *
 * **Why the timeline need not be asked.** A server changes its timeline only during recovery or when it leaves recovery, and
 * enters recovery again only by a restart. The connection check has seen this incarnation as a primary. So every later answer
 * from the same incarnation is on the timeline that the check has found.
 *
 * **Which incarnation has answered** follows from the session's note (`pooler.ts`), or else from `KnownBackends`. For a backend
 * that has neither, the full query follows. That may reach another session, so it counts only if both answers name the same
 * postmaster. If it then shows the expected incarnation, that one ran both before and after the statement, and so has run it.
 *
 * Callers compare the incarnation with the expected one, as for any answer through a pooler. An answer that cannot be attributed
 * matches none: its rows are discarded, and a write stands but makes its session uncertain.
 */
import type { Lease } from '../connections/lease.js'
import type { PooledRow } from '../connections/pooler.js'
import { type Given, sendPlan } from '../driver/send-plan.js'
import type { Plan, Reply } from '../driver/steps.js'
import { isSameIncarnation } from '../server/answerer.js'
import type { ShortQueries, ShortRow } from '../server/internal-queries.js'
import { hasStartedAt } from '../server/position-query.js'
import { planPositionQuery } from './plan.js'

type Done = (reply: Reply) => void

const UNKNOWN_INCARNATION = 'unknown'
const NO_POSITION = { received: null, applied: null, timeline: null }

/** `undefined`: the connection is direct, or was not checked as a primary's. */
export function shortQueriesOf({ writes, internalQueries }: Lease): ShortQueries | undefined {
  return writes === undefined ? undefined : internalQueries.short
}

/** As `sendPlan`. If the plan has a short query, `Reply.position` is a `PooledRow` all the same, but without a timeline. */
export function sendAndIdentify(lease: Lease, plan: Plan, given: Given | undefined, done: Done): void {
  const onReply = hasShortQuery(lease, plan) ? (reply: Reply) => identify(lease, plan, given, reply, done) : done
  sendPlan(lease.connection, plan, given, onReply)
}

function hasShortQuery(lease: Lease, { requests }: Plan): boolean {
  const short = shortQueriesOf(lease)
  if (short === undefined) return false

  return requests.some(steps => steps.some(({ sql }) => sql === short.position || sql === short.whichServer))
}

function identify(lease: Lease, { withFullQuery }: Plan, given: Given | undefined, reply: Reply, done: Done): void {
  const row = reply.position as ShortRow | undefined
  if (row === undefined) {
    if (reply.positionError === undefined) reply.position = standbyRow(lease)
    done(reply)
    return
  }

  const attributeTo = (incarnation = UNKNOWN_INCARNATION) => {
    reply.position = { ...NO_POSITION, ...row, recovering: false, incarnation } satisfies PooledRow
    rememberAndEnd(reply)
  }
  const rememberAndEnd: Done = final => {
    if (final.position !== undefined && lease.internalQueries.short?.mayRemember)
      lease.pooler?.backends.add(final.position as PooledRow)
    done(final)
  }

  const known = row.note || rememberedIncarnation(lease, row)
  if (known !== undefined) attributeTo(known)
  else if (withFullQuery === undefined) queryIncarnation(lease, row, given, attributeTo)
  else if (reply.error === undefined) sendPlan(lease.connection, withFullQuery, given, rememberAndEnd)
  else attributeTo(undefined)
}

/** A standby answers the short position query without a row. */
function standbyRow({ identity: { pid } }: Lease): PooledRow {
  return { ...NO_POSITION, recovering: true, pid, incarnation: UNKNOWN_INCARNATION }
}

/** Only the expected incarnation counts, so that the full query corrects an entry whose process id was reused. */
function rememberedIncarnation({ pooler, identity }: Lease, { pid, started }: ShortRow): string | undefined {
  const incarnation = pooler?.backends.incarnationOf(pid, Number(started))
  return incarnation !== undefined && isSameIncarnation(incarnation, identity.incarnation) ? incarnation : undefined
}

/** Calls back with `undefined` if the full query fails, or reaches another server than the one that has sent `row`. */
function queryIncarnation(lease: Lease, row: ShortRow, given: Given | undefined, done: (incarnation?: string) => void): void {
  sendPlan(lease.connection, planPositionQuery(lease.internalQueries.position), given, ({ position }) => {
    const incarnation = (position as PooledRow | undefined)?.incarnation
    const isSameServer = incarnation !== undefined && hasStartedAt(incarnation, Number(row.started))
    done(isSameServer ? incarnation : undefined)
  })
}
