import { setTimeout as sleep } from 'node:timers/promises'
import { ClusterTimeoutError } from './errors.ts'

const POLL_INTERVAL_MS = 10

export interface UntilOptions {
  readonly timeoutMs: number
  /** Completes the error's message, which begins with "Waited 500 ms in vain until". Called only after the time-out. */
  readonly describe: () => string
  readonly signal?: AbortSignal | undefined
  /** Whether the process may end during the wait. Default: false. */
  readonly background?: boolean
}

/**
 * Polls until `condition` is true.
 * Throws `ClusterTimeoutError` after `timeoutMs`, the signal's reason if it aborts, and any error of `condition`.
 */
export async function until(condition: () => boolean | Promise<boolean>, options: UntilOptions): Promise<void> {
  const { timeoutMs, describe, signal, background = false } = options
  const startedAt = performance.now()
  while (!(await condition())) {
    signal?.throwIfAborted()
    const waitedMs = performance.now() - startedAt
    if (waitedMs > timeoutMs) throw new ClusterTimeoutError(describe(), waitedMs)
    await sleep(POLL_INTERVAL_MS, undefined, { ref: !background })
  }
}
