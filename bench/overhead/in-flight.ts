import { IN_FLIGHT } from '../operations.mjs'

/** Runs `operation` `count` times, `IN_FLIGHT` at a time. */
export async function inFlight(count: number, operation: () => Promise<unknown>): Promise<void> {
  let left = count
  const lane = async () => {
    while (left-- > 0) await operation()
  }
  await Promise.all(Array.from({ length: IN_FLIGHT }, lane))
}
