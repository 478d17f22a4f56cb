/**
 * Asks the driver's pool for a client, by a request that can be withdrawn.
 *
 * The pool has no way to withdraw one. Releasing the client when it comes is not enough: `release()` serves the next request
 * within the same call, so a long row of abandoned requests overflows the stack. They also keep their memory, and count as
 * waiting. A second queue in front of the pool would starve while the application uses its own pool directly. So the
 * request is taken out of the pool's private queue, as the pool's own time-out does.
 */
import type pg from 'pg'
import type { Withdraw } from '../../../../core/fairness/pool-turns.ts'
import { queueMicrotask } from '../../../../core/time/timers.ts'
import type { Connection } from '../driver.ts'
import { poolEnded } from '../driver-errors.ts'

interface Pending {
  callback(error: Error): void
}

const WITHDRAWN = new Error('the request has stopped waiting for a connection')

/** Calls back once, unless the request is withdrawn first. A client that is already being opened for it goes to the pool. */
export function requestClient(pool: pg.Pool, callback: (error: unknown, connection: Connection | undefined) => void): Withdraw {
  const queue = queueOf(pool)
  const place = queue.length
  let isOver = false
  pool.connect((error, client) => {
    // Not within this call: a pool of another make may have kept all withdrawn requests.
    if (isOver) return queueMicrotask(() => client?.release())
    isOver = true
    callback(error, client as Connection | undefined)
  })

  const pending = queue[place]
  return () => {
    const at = isOver || pending === undefined ? -1 : queue.indexOf(pending)
    isOver = true
    // The call ends the pool's timer for `connectionTimeoutMillis`.
    if (at >= 0) queue.splice(at, 1)[0]!.callback(WITHDRAWN)
  }
}

/** Ends the pool, and fails the requests in its queue. The pool would never answer them, so they would wait for their timeout. */
export function endPool(pool: pg.Pool): Promise<void> {
  const ended = pool.end()
  for (const pending of queueOf(pool).splice(0)) pending.callback(poolEnded())
  return ended
}

function queueOf(pool: pg.Pool): Pending[] {
  return (pool as { readonly _pendingQueue?: Pending[] })._pendingQueue ?? []
}
