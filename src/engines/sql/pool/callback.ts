import { nextTick } from '../../../core/time/timers.ts'

/** A callback as the driver takes it: it gets an error or a result. */
export type Callback<R> = (error: Error | null | undefined, result?: R) => void

/**
 * Gives the result of `work` to `callback`, outside the promise chain. So an exception in the callback is an uncaught
 * exception for the application, and not an unhandled rejection.
 */
export function callBack<R>(work: Promise<R>, callback: Callback<R>): void {
  work.then(
    result => nextTick(callback, null, result),
    error => nextTick(callback, error),
  )
}
