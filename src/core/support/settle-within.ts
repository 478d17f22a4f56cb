/** A time limit for work that may hang, such as a question to a server or a store. */

import type { Clock, Timer } from './clock.js'
import { setDeadline } from './deadline.js'

/** The result of finished work: its value, or the error that it ended with. */
export type Settled<T> = { readonly value: T } | { readonly cause: unknown }

/** Runs `work` and waits for at most `timeoutMs`. Never rejects: an error or a time-out becomes `cause`. */
export function settleWithin<T>(clock: Clock, timeoutMs: number, work: () => Promise<T>): Promise<Settled<T>> {
  return settle(onLate => clock.setTimer(onLate, timeoutMs, { keepAlive: true }), timeoutMs, work)
}

/** As {@link settleWithin}, where a time-out counts against a server. Only the time in which this process runs counts. */
export function answerWithin<T>(clock: Clock, timeoutMs: number, work: () => Promise<T>): Promise<Settled<T>> {
  return settle(onLate => setDeadline(clock, onLate, timeoutMs), timeoutMs, work)
}

async function settle<T>(limit: (onLate: () => void) => Timer, timeoutMs: number, work: () => Promise<T>): Promise<Settled<T>> {
  let timer: Timer | undefined
  const timeout = new Promise<never>((_, reject) => {
    timer = limit(() => reject(new Error(`no answer within ${timeoutMs} ms`)))
  })
  try {
    return { value: await Promise.race([work(), timeout]) }
  } catch (cause) {
    return { cause }
  } finally {
    timer?.cancel()
  }
}
