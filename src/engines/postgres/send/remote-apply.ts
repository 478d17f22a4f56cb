/**
 * Lets PostgreSQL itself hold a COMMIT until standbys have applied it: as many as `synchronous_standby_names` says
 * (`synchronous_commit = remote_apply`; PostgreSQL manual, "Synchronous Replication").
 *
 * Tidemark itself waits for enough nodes in any case. The setting adds durability: an acknowledged write survives the
 * loss of the primary, if one of those standbys is promoted.
 *
 * The setting is made before the statement and reset after it. So no other user of the connection gets it. `SET LOCAL`
 * would need a transaction block, and some statements cannot run in one. The statement waits for the answer to the SET:
 * pipelined behind a SET that fails, it would commit without the standbys.
 */
import type { Clock, Timer } from '../../../core/time/clock.ts'
import { type Lease, PooledLease } from '../connections/application/lease.ts'
import type { PostgresNode } from '../connections/postgres-node.ts'
import { destroy, type QueryInput, sendAndWait } from '../driver/driver.ts'
import { timeoutOf } from '../driver/query-timeout.ts'
import { Reply } from '../driver/steps.ts'
import { type Sendable, sendStatement } from './send.ts'

/** Makes the COMMIT of an open transaction wait for standbys. To be sent before the COMMIT. */
export const REMOTE_APPLY_LOCAL = "SET LOCAL synchronous_commit = 'remote_apply'"
const REMOTE_APPLY = "SET synchronous_commit = 'remote_apply'"

/**
 * Sends a statement whose commit waits for the standbys. After `timeoutMs` the server is asked to stop waiting. The
 * commit then returns as committed, with a warning from the server. Tidemark itself then finds out whether enough
 * nodes have applied the write.
 */
export async function sendDurably(
  lease: Lease,
  target: PostgresNode,
  sendable: Sendable,
  timeoutMs: number,
  clock: Clock,
): Promise<Reply> {
  const { connection } = lease
  try {
    await sendAndWait(connection, { text: REMOTE_APPLY, query_timeout: timeoutOf(connection, sendable.input) } as QueryInput)
  } catch (error) {
    return Object.assign(new Reply(), { error })
  }

  const stopWatching = endLongCommit(lease, target, timeoutMs, clock)
  const reply = await new Promise<Reply>(resolve => sendStatement(lease, { ...sendable, needs: 'remote-apply' }, resolve))
  // The connection must not be given back while a request to stop waiting is under way.
  await stopWatching()
  // With the setting still on, the next user's commits would wait for standbys, and nothing would end that.
  if (reply.cleanUp === undefined) destroy(connection)
  return reply
}

/**
 * Ends the wait for standbys, if a commit on this connection takes too long. Asks the server to stop waiting after
 * `timeoutMs`, and then again and again. A statement that is still running is not affected.
 *
 * Returns a function that ends these requests. It resolves when no request is under way any more, since a late
 * request would hit the next user's commit.
 */
export function endLongCommit(lease: Lease, target: PostgresNode, timeoutMs: number, clock: Clock): () => Promise<void> {
  let timer: Timer | undefined
  let over = false

  let querying = Promise.resolve()
  const watch = (delayMs: number) => {
    timer = clock.setTimer(() => {
      // If the server cannot be asked, the statement ends by its own deadline, or because the connection breaks.
      querying = target
        .endSyncWait(lease)
        .catch(() => {
          // Through a pooler, an unconfirmed cancel request may still arrive.
          if (lease instanceof PooledLease && lease.pooler !== undefined) lease.isSpoiled = true
        })
        .then(() => {
          if (!over) watch(RETRY_MS)
        })
    }, delayMs)
  }

  watch(timeoutMs)
  return () => {
    over = true
    timer?.cancel()
    return querying
  }
}

const RETRY_MS = 250

/**
 * How many standbys a commit waits for, by the primary's `synchronous_standby_names`. The setting is `ANY k (…)`,
 * `FIRST k (…)`, `k (…)`, or a plain list, which means one standby.
 */
export function standbysWaitedFor(setting: string): number {
  const text = setting.trim()
  if (text === '') return 0
  const counted = /^(?:(?:ANY|FIRST)\s+)?(\d+)\s*\(/i.exec(text)
  return counted === null ? 1 : Number(counted[1])
}
