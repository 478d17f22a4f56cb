/**
 * How long a test waits for something that must happen. It only ends a wait that would otherwise hang, so no test may
 * depend on its value. `TIDEMARK_TEST_PATIENCE_MS` raises it, for a very slow machine or a debugger.
 */
export const PATIENCE_MS = Number(process.env.TIDEMARK_TEST_PATIENCE_MS || 30_000)

if (!Number.isInteger(PATIENCE_MS) || PATIENCE_MS <= 0) {
  throw new Error(`TIDEMARK_TEST_PATIENCE_MS must be milliseconds, such as 60000, not "${process.env.TIDEMARK_TEST_PATIENCE_MS}"`)
}

/** For a timer that must not end a wait by itself, such as a pool's idle timeout while a test waits for a connection to close. */
export const BEYOND_PATIENCE_MS = 10 * PATIENCE_MS

/** Vitest's limits. A test outlasts its waits, so that the failure names the condition. */
export const TIME_LIMITS = {
  testTimeout: 4 * PATIENCE_MS,
  hookTimeout: 4 * PATIENCE_MS,
  expect: { poll: { timeout: PATIENCE_MS } },
}
