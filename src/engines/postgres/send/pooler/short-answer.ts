/**
 * Behind a pooler, asks a known primary with a short query, and turns its answer into that of the full position query. Nothing
 * can be prepared there, and planning the full query costs the server more than a cheap statement does.
 *
 * **Why no second query may follow.** It would wait in the pooler's queue again, after the statement has committed, and the
 * statement's timeout could end that wait. So the short answer alone must identify the server.
 *
 * **Why the postmaster's start is enough.** The connection check has seen this postmaster as a primary. A restart, a restore and
 * another server all have another start. A primary gets a new timeline only by being a standby first, so the timeline is the one
 * that the check has found. The proxy relies on the same (`proxy/backend/socket-check.ts`).
 *
 * **What that leaves to the monitor.** The postmaster survives the crash of a backend, and only the full query shows that restart.
 * The primary recovers every flushed commit, so answers stay correct. It may lose commits with `synchronous_commit = off`, and
 * such a loss is not reported before the next poll.
 *
 * Callers compare the incarnation with the expected one, as for any answer through a pooler.
 */
import type { Lease } from '../../connections/application/lease.ts'
import type { PooledRow } from '../../connections/identify/pooler.ts'
import { type Given, sendPlan } from '../../driver/send-plan.ts'
import type { Plan, Reply } from '../../driver/steps.ts'
import type { ShortQueries, ShortRow } from '../../server/internal-queries.ts'

const NO_POSITION = { received: null, applied: null, timeline: null }

/** `undefined`: the connection is direct, or was not checked as a primary's. */
export function shortQueriesOf({ writes, internalQueries }: Lease): ShortQueries | undefined {
  return writes === undefined ? undefined : internalQueries.short
}

/** As `sendPlan`. If the plan has a short query, `Reply.position` is a `PooledRow` all the same, but without a timeline. */
export function sendAndIdentify(lease: Lease, plan: Plan, given: Given | undefined, done: (reply: Reply) => void): void {
  const onReply = (reply: Reply) => {
    if (reply.positionError === undefined) reply.position = pooledRowOf(reply.position as ShortRow | undefined, lease)
    done(reply)
  }

  sendPlan(lease.connection, plan, given, hasShortQuery(lease, plan) ? onReply : done)
}

function hasShortQuery(lease: Lease, { requests }: Plan): boolean {
  const short = shortQueriesOf(lease)
  if (short === undefined) return false

  return requests.some(steps => steps.some(({ sql }) => sql === short.position || sql === short.whichServer))
}

/**
 * A standby answers without a row. A primary's incarnation lacks the checkpointer's start, which `isSameIncarnation` allows.
 * The system is assumed, since no other system has the expected start.
 */
function pooledRowOf(row: ShortRow | undefined, { identity: { pid, system } }: Lease): PooledRow {
  if (row === undefined) return { ...NO_POSITION, recovering: true, pid, incarnation: 'unknown' }

  return { ...NO_POSITION, ...row, recovering: false, incarnation: `${system}/${row.started}` }
}
