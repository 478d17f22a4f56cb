/**
 * Applies `query_timeout` to a statement on a connection that a client keeps.
 *
 * At a timeout, the driver closes a connection that pipelines. The client would lose its settings and locks. So
 * Tidemark cancels the statement first, and the connection stays. The driver's own timer is only the last resort.
 */
import { clearTimeout, setTimeout } from '../../../core/time/timers.ts'
import type { ClientStatement } from '../../sql/pool/held-connection.ts'
import type { Lease } from '../connections/application/lease.ts'
import type { PostgresNode } from '../connections/postgres-node.ts'
import type { Connection, QueryInput } from '../driver/driver.ts'
import { DRIVER_TIMEOUT } from '../driver/driver-errors.ts'
import { timeoutOf } from '../driver/query-timeout.ts'
import { withSettings } from '../driver/with-settings.ts'
import type { PostgresTypes } from '../postgres-types.ts'
import { Interrupt, type Sending } from '../send/interrupt.ts'

/** Longer than `Interrupt` waits for a cancelled statement. */
const DRIVER_LATER_MS = 2_000
const MAX_TIMER_MS = 2 ** 31 - 1

export interface StatementTimer {
  /** The timeout for the driver's own timer. */
  readonly timeoutMs: number
  /** To be called when the server has answered. The timer still ends a position query that follows, but the statement stands. */
  readonly noteAnswer: () => void
  /** To be called when the statement has ended. Returns the driver's error for a timeout, if the time was up. */
  readonly stop: () => Error | undefined
}

/** Lets its signal or its timeout cancel a statement that is about to be sent. */
export function watch(
  { input, options }: ClientStatement<PostgresTypes>,
  lease: Lease,
  target: PostgresNode,
): { readonly sending: Sending; readonly timer: StatementTimer | undefined } {
  const sending: Sending = { lease, target, interrupt: Interrupt.of(options.signal, lease, target) }
  const timer = startTimer(lease.connection, input, timeout => {
    sending.interrupt ??= new Interrupt<Lease>(undefined, lease, target)
    sending.interrupt.abort(timeout)
  })
  return { sending, timer }
}

/** Starts the timer of a statement that is about to be sent. `undefined`: it has no timeout. */
function startTimer(connection: Connection, input: QueryInput, onTimeout: (error: Error) => void): StatementTimer | undefined {
  const limitMs = timeoutOf(connection, input)
  if (limitMs === undefined) return undefined

  let timeout: Error | undefined
  let isAnswered = false
  const timer = setTimeout(() => {
    const error = new Error(DRIVER_TIMEOUT)
    if (!isAnswered) timeout = error
    onTimeout(error)
  }, limitMs)

  return {
    timeoutMs: Math.min(limitMs + DRIVER_LATER_MS, MAX_TIMER_MS),
    noteAnswer() {
      isAnswered = true
    },
    stop() {
      clearTimeout(timer)
      return timeout
    },
  }
}

/**
 * Runs a single read with its timeout. Such a read may also wait in the core, before and after it is sent, and only a signal
 * ends those waits. So `read` gets one that aborts at the timeout, or with the caller's `signal`.
 */
export function readWithTimeout<R>(
  connection: Connection,
  input: QueryInput,
  signal: AbortSignal | undefined,
  read: (input: QueryInput, signal: AbortSignal | undefined) => Promise<R>,
): Promise<R> {
  const timer = startTimer(connection, input, timeout => ended.abort(timeout))
  if (timer === undefined) return read(input, signal)

  const ended = new AbortController()
  const either = signal === undefined ? ended.signal : AbortSignal.any([signal, ended.signal])

  return read(withSettings(input, { query_timeout: timer.timeoutMs }), either).finally(() => timer.stop())
}
