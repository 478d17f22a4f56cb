/**
 * The question behind the guarantee `latest`: where does the primary's log end, and which transactions have ended?
 * `core/execution/latest-questions.ts` says how the answers are used.
 *
 * **The order matters.** A statement takes its snapshot before it runs. So the position is read after the snapshot, and
 * includes the commit record of every transaction that the snapshot shows as ended. And a transaction leaves the
 * snapshots before its client is told of the commit. So two equal snapshots prove that no commit was acknowledged
 * between them.
 */
import type { LatestAnswer } from '../../core/execution/engine.js'
import type { Clock } from '../../core/support/clock.js'
import { settleWithin } from '../../core/support/settle-within.js'
import { destroy, OWN_TYPES, sendAndWait } from './driver.js'
import type { Lease } from './lease.js'
import { observationOf, type PositionRow } from './position-query.js'

interface LatestRow extends PositionRow {
  readonly snapshot: string
}

/** Asks on the connection that `acquire` gives. Rejects when there is no answer within `timeoutMs`. */
export async function askLatest(acquire: () => Promise<Lease>, clock: Clock, timeoutMs: number): Promise<LatestAnswer> {
  let inUse: Lease | undefined
  let isLate = false
  const settled = await settleWithin(clock, timeoutMs, async () => {
    const lease = await acquire()
    let answer: LatestAnswer | undefined
    try {
      if (isLate) throw new Error('too late')
      inUse = lease
      answer = await askOn(lease, clock)
      return answer
    } finally {
      inUse = undefined
      lease.release(answer === undefined && !isLate)
    }
  })
  if ('value' in settled) return settled.value
  if (inUse === undefined) isLate = true
  else destroy(inUse.connection)
  throw settled.cause
}

async function askOn({ connection, identity, questions, pooler }: Lease, clock: Clock): Promise<LatestAnswer> {
  const text = `SELECT q.*, pg_catalog.pg_current_snapshot()::text AS snapshot FROM (${questions.position.text}) q`
  const sentAt = clock.now()
  // Through a pooler the next statement may reach a session that does not know the name.
  const { rows } = await sendAndWait(connection, {
    text,
    types: OWN_TYPES,
    ...(pooler === undefined && { name: 'tidemark_latest' }),
  })
  const row = rows[0] as LatestRow
  return { seen: observationOf(row, identity, sentAt, clock.now()), ended: row.snapshot }
}
