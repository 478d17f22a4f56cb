/** Lets the routers of some worlds wait for the next primary. */
import { Random } from './random.ts'

/** Of so many seeds, one has the option. */
const WAITS_EVERY = 3
/** Most outages outlast the first budget, some the second, and hardly any the third. */
const BUDGETS_MS = [100, 1_000, 10_000]

/** Has its own random numbers, so that the rest of the schedule does not depend on it. */
export function drawFailoverWait<Plan extends { readonly failoverWaitMs?: number }>(
  seed: number,
  plans: readonly Plan[],
): readonly Plan[] {
  if (seed % WAITS_EVERY !== 0) return plans

  const random = new Random(Math.imul(seed, 0x165667b1))
  return plans.map(plan => ({ ...plan, failoverWaitMs: random.pick(BUDGETS_MS) }))
}
