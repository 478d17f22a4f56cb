/**
 * Makes sure that nobody waits for ever on a `pg-cursor` that has failed. Query streams have such a cursor inside.
 *
 * `pg-cursor` waits for the server to confirm its end, even if the connection has broken. Applications release their
 * client only after that. So each cursor that a failover cuts would cost the pool one connection.
 */

import { promisify } from 'node:util'
import { setImmediate } from '../../../../core/time/timers.ts'
import type { Submittable } from './submittable.ts'

type Callback = (error?: unknown) => void

/** The members of `pg-cursor` that are used here. */
interface Cursor {
  state: string
  /** The callback of the running read. */
  readonly _cb: unknown
  /** Reads that have not begun. */
  readonly _queue: readonly unknown[]
  close(callback?: Callback): unknown
}

/**
 * After a failure of the cursor, its running read fails and its `close()` finishes. Call it before the cursor is sent.
 *
 * `commitsAtEnd`: the cursor may write outside a transaction, so its end is the commit. Then `close()` must not look like
 * a success: it fails, unless a running read has got the error. And it finishes only when the cursor is told of its
 * end, which commit wait holds. `pg-cursor` itself listens to the connection.
 */
export function settleOnFailure(submittable: Submittable, commitsAtEnd: boolean): void {
  const cursor = (submittable.cursor ?? submittable) as Cursor
  if (!Array.isArray(cursor._queue) || typeof cursor.close !== 'function') return
  const { handleError, handleReadyForQuery } = submittable
  const { close } = cursor
  const closing = new Set<Callback>()
  let failure: { readonly forClose: unknown } | undefined
  const finish = (callback: Callback) => closing.delete(callback) && callback(failure?.forClose)

  submittable.handleError = (error, connection) => {
    const isReading = Boolean(cursor._cb) || cursor._queue.length > 0
    failure ??= { forClose: commitsAtEnd && !isReading ? error : undefined }
    // After its last row the cursor is "done", and ignores errors. An "initialized" cursor passes the error to
    // its reads, and sends nothing to the server.
    if (cursor.state === 'done' && isReading) cursor.state = 'initialized'
    for (const callback of closing) setImmediate(finish, callback)
    handleError.call(submittable, error, connection)
  }
  let mayFinish = !commitsAtEnd
  submittable.handleReadyForQuery = connection => {
    mayFinish = true
    handleReadyForQuery.call(submittable, connection)
    for (const callback of closing) setImmediate(finish, callback)
  }
  const closeAndCall = (callback: Callback) => {
    closing.add(callback)
    if (failure === undefined) close.call(cursor, () => mayFinish && finish(callback))
    else setImmediate(finish, callback)
  }
  cursor.close = callback => (callback ? closeAndCall(callback) : promisify(closeAndCall)())
}
