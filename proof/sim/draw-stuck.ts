/** Draws an ending in which all replicas get stuck. Requests come while routers leave them, and while they catch up. */
import { STUCK_MS } from '../../src/core/node/backlog.js'
import type { Random } from './random.js'
import type { RequestStep, Step, World } from './schedule.js'

/** Earlier faults are repaired by then, as a rule. */
const CALM_MS = 2_000
const BUSY_MS = 4_000
const REQUESTS = 40

/** Repeats some of the earlier `requests`. Most only read: a stuck replica would not serve a recent author anyway. */
export function drawStuck(
  random: Random,
  world: World,
  requests: readonly RequestStep[],
  fromMs: number,
): { steps: Step[]; endMs: number } {
  const writes = requests.filter(({ actions }) => actions.some(({ action }) => action === 'write' || action === 'transaction'))
  const reads = requests.filter(request => !writes.includes(request))
  if (writes.length === 0 || reads.length === 0) return { steps: [], endMs: fromMs }
  const at = fromMs + CALM_MS
  const stuckAt = at + STUCK_MS
  const steps: Step[] = [
    { kind: 'fault', at, fault: { name: 'stuck-replicas', ms: STUCK_MS + random.int(BUSY_MS / 2, BUSY_MS) } },
    { ...random.pick(writes), at: at + 1 },
    { kind: 'fault', at: stuckAt, fault: { name: 'router-restart', router: random.int(0, world.routers.length - 1) } },
  ]
  for (let i = 0; i < REQUESTS; i++)
    steps.push({ ...random.pick(random.chance(0.1) ? writes : reads), at: stuckAt + random.int(0, BUSY_MS) })
  return { steps, endMs: stuckAt + BUSY_MS }
}
