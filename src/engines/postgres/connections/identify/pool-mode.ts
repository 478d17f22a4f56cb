/**
 * Finds out whether a pooler runs in session mode or in transaction mode. The protocol does not say.
 *
 * In session mode a connection must be reset for its next user. In transaction mode a reset would hit a session that other
 * programs share, and remove their locks, or the settings of PgBouncer's `connect_query`. An unchanged process id proves
 * nothing, because a quiet pooler in transaction mode hands out the same session again and again.
 *
 * So two connections take turns asking for the process id. In transaction mode they meet in one session, or one of them
 * changes its session. Each asks twice in a row, since a round robin over two sessions would otherwise look like session
 * mode. Only the verdict `transaction` is a proof: `Pooler` corrects the other one as soon as it sees a session change.
 * Until then, several quiet poolers behind one address look like session mode. `pooled-reset.ts` allows for that.
 */
import type pg from 'pg'
import type { Clock } from '../../../../core/time/clock.ts'
import { byDeadline, LateError } from '../../driver/own/dialer.ts'
import { lastRows } from './kept-plan.ts'

export type PoolMode = 'session' | 'transaction'

/** Two servers behind one address may use the same process id. */
const SESSION_ID = `SELECT pg_catalog.concat_ws('/', pg_catalog.pg_backend_pid(),
  extract(epoch FROM pg_catalog.pg_postmaster_start_time())) AS id`

const ROUNDS = 3
/** A full pooler in session mode has no session for the second connection, and keeps it waiting. */
const WAIT_MS = 250

/** Both connections must be idle, and have the same user and database. Rejects if one of them fails. */
export async function probePoolMode(first: pg.ClientBase, second: pg.ClientBase, clock: Clock): Promise<PoolMode> {
  const ofFirst = new Set<string>()
  const ofSecond = new Set<string>()
  await collectProcessIds(first, ofFirst)

  for (let round = 0; round < ROUNDS; round++) {
    const isAnswered = await isInTime(collectProcessIds(second, ofSecond), clock)
    // In transaction mode this queues behind the second connection, so a late answer has arrived afterwards.
    await collectProcessIds(first, ofFirst)

    const haveMet = [...ofSecond].some(id => ofFirst.has(id))
    if (haveMet || ofFirst.size > 1 || ofSecond.size > 1) return 'transaction'
    if (!isAnswered) break
  }
  return 'session'
}

async function collectProcessIds(client: pg.ClientBase, ids: Set<string>): Promise<void> {
  for (let attempt = 0; attempt < 2; attempt++) {
    const rows = await lastRows<{ readonly id: string }>(client, SESSION_ID)
    for (const { id } of rows) ids.add(id)
  }
}

async function isInTime(work: Promise<void>, clock: Clock): Promise<boolean> {
  try {
    await byDeadline(work, clock.now() + WAIT_MS, clock)
    return true
  } catch (error) {
    if (error instanceof LateError) return false
    throw error
  }
}
