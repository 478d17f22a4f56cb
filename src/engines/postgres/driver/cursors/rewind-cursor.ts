/**
 * Lets a `pg-cursor` that has failed before its first row be sent again, on another connection. Query streams have such a cursor
 * inside. Other submittables, such as COPY, offer no way to start over.
 */
import type { EventEmitter } from 'node:events'
import type { Submittable } from './submittable.ts'

type Read = [rows: number, callback: unknown]

/** The members of `pg-cursor` that are used here. */
interface Cursor extends EventEmitter {
  state: string
  connection: (EventEmitter & { sync(): void }) | null
  /** The callback of the running read, and the rows that it has received. */
  _cb: unknown
  readonly _rows: readonly unknown[] | null
  /** Reads that have not begun. */
  readonly _queue: Read[]
  _getRows(...read: Read): void
  _sendRows(): void
  _ifNoData(): void
  _rowDescription(): void
  close(...args: unknown[]): unknown
}

export interface CursorRetry {
  willRetry(error: unknown): boolean
  onRewound(): void
  /** Called at the first row, or at once for a submittable that cannot start over. */
  onSpent(): void
  onClose(): void
}

/**
 * Call it before anything else wraps the submittable's methods. If the cursor fails before it has delivered a row, and
 * `willRetry` returns true, the cursor never learns of the error. It is then like one that has not been sent, and its pending
 * reads stay pending.
 */
export function rewindOnFailure(submittable: Submittable, { willRetry, onRewound, onSpent, onClose }: CursorRetry): void {
  const cursor = (submittable.cursor ?? submittable) as Cursor
  const { _getRows, _sendRows, close } = cursor
  if (!Array.isArray(cursor._queue) || typeof _getRows !== 'function' || typeof _sendRows !== 'function') {
    onSpent()
    return
  }

  cursor.once('row', onSpent)
  const { handleError, handleReadyForQuery, callback } = submittable
  let running: Read | undefined
  let hasSentRows = false
  cursor._getRows = (...read) => {
    running = read
    _getRows.apply(cursor, read)
  }
  cursor._sendRows = () => {
    hasSentRows = true
    _sendRows.call(cursor)
  }
  cursor.close = (...args) => {
    onClose()
    return close.apply(cursor, args)
  }

  submittable.handleError = (error, connection) => {
    const hasEmittedRows = Boolean(cursor._rows?.length) && cursor.listenerCount('row') > 0
    const isFresh = !hasSentRows && !hasEmittedRows && cursor.state !== 'done' && cursor.state !== 'error'
    if (!isFresh || !willRetry(error)) return handleError.call(submittable, error, connection)

    Object.assign(submittable, { handleError, handleReadyForQuery, callback })
    Object.assign(cursor, { _getRows, _sendRows, close })
    rewind(cursor, running)
    onRewound()
  }
}

function rewind(cursor: Cursor, running: Read | undefined): void {
  cursor.connection?.removeListener('noData', cursor._ifNoData).removeListener('rowDescription', cursor._rowDescription)
  // After an error, the server ignores all messages until Sync.
  cursor.connection?.sync()

  if (running !== undefined) cursor._queue.unshift(running)
  Object.assign(cursor, { state: 'initialized', connection: null, _cb: null })
}
