/** A time limit for work that may hang, such as a query to a server or a store. */

import type { Clock } from './clock.ts'
import { setDeadline } from './deadline.ts'

/** The result of finished work: its value, or the error that it ended with. */
export type Settled<T> = { readonly value: T } | { readonly cause: unknown }

export interface LimitOptions {
  /** Whether the wait keeps the process alive. Default true. */
  readonly keepAlive?: boolean
  /** Counts only the time in which this process runs (`deadline.ts`). Set it if a time-out counts against a server. */
  readonly skipsStandstill?: boolean
  /** An abort during the wait ends it, with the signal's reason. */
  readonly signal?: AbortSignal | undefined
  /** Makes the error for a time-out. Default: "no answer within … ms". */
  readonly lateError?: () => Error
}

/** Runs `work` and waits for at most `timeoutMs`. Does not end `work`. Never rejects: an error or a time-out becomes `cause`. */
export function settleWithin<T>(
  clock: Clock,
  timeoutMs: number,
  work: () => Promise<T>,
  { keepAlive = true, skipsStandstill = false, signal, lateError }: LimitOptions = {},
): Promise<Settled<T>> {
  return new Promise(resolve => {
    const end = (settled: Settled<T>) => {
      timer.cancel()
      signal?.removeEventListener('abort', onAbort)
      resolve(settled)
    }
    const fail = (cause: unknown) => end({ cause })
    // One microtask later, so that work which has ended already keeps its result.
    const giveUp = (reason: unknown) => void Promise.reject(reason).catch(fail)
    const onLate = () => giveUp(lateError?.() ?? new Error(`no answer within ${timeoutMs} ms`))
    const onAbort = () => giveUp(signal?.reason)

    const timer = skipsStandstill
      ? setDeadline(clock, onLate, timeoutMs, { keepAlive })
      : clock.setTimer(onLate, timeoutMs, { keepAlive })
    signal?.addEventListener('abort', onAbort)

    try {
      Promise.resolve(work()).then(value => end({ value }), fail)
    } catch (cause) {
      fail(cause)
    }
  })
}

/** As {@link settleWithin}, but resolves to the value and rejects with the cause. */
export async function within<T>(clock: Clock, timeoutMs: number, work: () => Promise<T>, options?: LimitOptions): Promise<T> {
  const settled = await settleWithin(clock, timeoutMs, work, options)
  if ('cause' in settled) throw settled.cause
  return settled.value
}
