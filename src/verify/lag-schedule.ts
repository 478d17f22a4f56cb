import { setTimeout as sleep } from 'node:timers/promises'
import type { LagControl } from './targets/target.ts'

/** The lag changes in steps. Each lasts a tenth of the run, but at least `MIN_STEP_MS` and at most `MAX_STEP_MS`. */
const STEPS = 10
const MIN_STEP_MS = 400
const MAX_STEP_MS = 5_000
/** How far replicas lag, in ms. With the default ladder, a read waits for a replica `SHORT_MS` behind, not for `LONG_MS`. */
const SHORT_MS = 30
const LONG_MS = 500

/**
 * Makes replicas lag in four steps, again and again until the signal aborts:
 *
 * 1. All replicas are far behind.
 * 2. One of them also applies no log at all, because its replay is paused.
 * 3. All are a little behind.
 * 4. None lags.
 *
 * May end while the replicas lag. The caller has to restore them.
 */
export async function runLagSchedule(
  lag: LagControl,
  replicas: readonly string[],
  durationMs: number,
  until: AbortSignal,
): Promise<void> {
  const stepMs = Math.min(MAX_STEP_MS, Math.max(MIN_STEP_MS, durationMs / STEPS))
  const delayAll = (ms: number) => Promise.all(replicas.map(node => lag.delay(node, ms)))
  const rest = () => sleep(stepMs, undefined, { signal: until }).catch(() => {})
  for (let round = 0; !until.aborted; round++) {
    const paused = replicas[round % replicas.length]
    await delayAll(LONG_MS)
    await rest()
    if (until.aborted || paused === undefined) return
    await lag.pause(paused)
    await rest()
    await lag.resume(paused)
    if (until.aborted) return
    await delayAll(SHORT_MS)
    await rest()
    if (until.aborted) return
    await delayAll(0)
    await rest()
  }
}
