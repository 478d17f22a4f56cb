/** How much the least value may grow with each greater sample. */
const GROWTH = 1.01
/** Lets a value of 0 grow too. Milliseconds. */
const STEP_MS = 0.001

/**
 * The least of roughly the last hundred durations. A busy event loop makes most durations longer, and so inflates an average, but it
 * makes none shorter. Begin with `Infinity`.
 */
export function recentLeast(leastMs: number, sampleMs: number): number {
  return Math.min(sampleMs, leastMs * GROWTH + STEP_MS)
}
