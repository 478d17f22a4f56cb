import { setTimeout as sleep } from 'node:timers/promises'
import { PATIENCE_MS } from './patience.ts'

const MIN_PAUSE_MS = 5
const MAX_PAUSE_MS = 50

/**
 * Polls until `condition` holds, and rejects with `what` if it does not. Pass `timeoutMs` only if the wait includes a long
 * timer, such as Patroni's.
 */
export async function until(condition: () => boolean | Promise<boolean>, what: string, timeoutMs = PATIENCE_MS): Promise<void> {
  const startedAt = performance.now()

  while (!(await condition())) {
    const waitedMs = performance.now() - startedAt
    if (waitedMs > timeoutMs) throw new Error(`not within ${timeoutMs} ms: ${what}`)

    // Many conditions log in to a server, which takes CPU from the work that they wait for.
    await sleep(Math.min(MAX_PAUSE_MS, MIN_PAUSE_MS + waitedMs / 50))
  }
}
