/**
 * Takes an idle client from the driver's pool within the same call. The pool's `connect()` answers only after a `process.nextTick`,
 * which an application's fake timers may hold back. So this file does what that tick would do, through the pool's private members.
 */
import type pg from 'pg'
import type { Connection } from '../driver.ts'

interface IdleItem {
  readonly client: Connection
  /** Of the timers that the global `setTimeout` may return, only those of Node itself have `close`. */
  timeoutId: { close?(): void } | undefined
}

interface PoolInternals {
  /** The client that was released last is at the end, and is taken first. */
  readonly _idle?: readonly IdleItem[]
  readonly _pendingQueue?: { callback(): void }[]
  _pulseQueue?(): void
}

const REQUEST = { callback() {} }

/** The client that {@link takeIdleClient} would return. There is none while an earlier request waits, or if the pool is of another make. */
export function nextIdleClient(pool: pg.Pool): Connection | undefined {
  const { _idle, _pendingQueue, _pulseQueue } = pool as PoolInternals
  return _pendingQueue?.length === 0 && _pulseQueue !== undefined ? _idle?.at(-1)?.client : undefined
}

/** Checks a client out as `connect()` does, with the pool's events. Never opens a connection. */
export function takeIdleClient(pool: pg.Pool): Connection | undefined {
  const client = nextIdleClient(pool)
  if (client === undefined) return undefined

  const internals = pool as unknown as Required<PoolInternals>
  stopTimer(internals._idle.at(-1)!)
  internals._pendingQueue.push(REQUEST)
  internals._pulseQueue()
  return client
}

/** Call it before the pool's `end()`. A timer that survived would keep the process alive. */
export function stopIdleTimers(pool: pg.Pool): void {
  for (const item of (pool as PoolInternals)._idle ?? []) stopTimer(item)
}

/** The pool calls the global `clearTimeout`. A fake one cannot cancel a real timer, which would then close a connection in use. */
function stopTimer(item: IdleItem): void {
  if (item.timeoutId?.close === undefined) return

  item.timeoutId.close()
  item.timeoutId = undefined
}
