/**
 * The question behind the guarantee `latest`: where does the primary's log end, and which transactions have ended?
 * `core/execution/latest-questions.ts` says how the answers are used.
 *
 * **The order matters.** A statement takes its snapshot before it runs. So the position is read after the snapshot, and
 * includes the commit record of every transaction that the snapshot shows as ended. And a transaction leaves the
 * snapshots before its client is told of the commit. So two equal snapshots prove that no commit was acknowledged
 * between them.
 */
import type { LatestAnswer } from '../../../core/execution/engine.js'
import type { Clock } from '../../../core/support/clock.js'
import { settleWithin } from '../../../core/support/settle-within.js'
import { destroy, OWN_TYPES, sendAndWait } from '../driver/driver.js'
import { observationOf, type PositionRow } from '../server/position-query.js'
import type { Lease } from './lease.js'

interface LatestRow extends PositionRow {
  readonly snapshot: string
}

/**
 * Runs `work` on the connection that `acquire` gives, and releases it. Rejects when there is no answer within `timeoutMs`.
 * Then `work` is not begun any more, or its connection is closed.
 */
export async function withinOn<T>(
  acquire: () => Promise<Lease>,
  clock: Clock,
  timeoutMs: number,
  work: (lease: Lease) => Promise<T>,
): Promise<T> {
  let inUse: Lease | undefined
  let isLate = false
  const settled = await settleWithin(clock, timeoutMs, async () => {
    const lease = await acquire()
    let hasFailed = false
    try {
      if (isLate) throw new Error('too late')
      inUse = lease
      hasFailed = true
      const answer = await work(lease)
      hasFailed = false
      return answer
    } finally {
      inUse = undefined
      lease.release(hasFailed)
    }
  })
  if ('value' in settled) return settled.value
  isLate = true
  if (inUse !== undefined) destroy(inUse.connection)
  throw settled.cause
}

/** Runs a query of Tidemark's own, as the prepared statement `name`. Not through a pooler: its next session may lack that. */
export async function askOwn<R>(lease: Lease, name: string, text: string, values?: readonly string[]): Promise<R[]> {
  const input = { text, types: OWN_TYPES, ...(values && { values: [...values] }), ...(lease.pooler === undefined && { name }) }
  return (await sendAndWait(lease.connection, input)).rows
}

export async function askLatest(lease: Lease, clock: Clock): Promise<LatestAnswer> {
  const text = `SELECT q.*, pg_catalog.pg_current_snapshot()::text AS snapshot FROM (${lease.questions.position.text}) q`
  const sentAt = clock.now()
  const [row] = await askOwn<LatestRow>(lease, 'tidemark_latest', text)
  return { seen: observationOf(row!, lease.identity, sentAt, clock.now()), ended: row!.snapshot }
}
