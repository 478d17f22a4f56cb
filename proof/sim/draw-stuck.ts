/** Draws an ending in which all replicas get stuck. Requests come while routers leave them, and while they catch up. */
import { LAG_DEFAULTS } from '../../src/core/node/lag-limits.ts'
import { REPLICA_FIRST } from './final-reads.ts'
import type { Random } from './random.ts'
import type { RequestStep, Step, World } from './schedule.ts'

/** The devices' earlier requests have ended by then, as a rule. */
const CALM_MS = 30_000
const BUSY_MS = 8_000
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
  const stuckAt = at + LAG_DEFAULTS.stuckMs
  const steps: Step[] = [
    { kind: 'fault', at, fault: { name: 'stuck-replicas', ms: LAG_DEFAULTS.stuckMs + random.int(0.75 * BUSY_MS, BUSY_MS) } },
    { ...random.pick(writes), at: at + 1 },
    { kind: 'fault', at: at + 500, fault: { name: 'router-restart', router: random.int(0, world.routers.length - 1) } },
  ]
  for (let i = 0; i < REQUESTS; i++) {
    const afterMs = random.int(0, BUSY_MS)
    const request = random.pick(afterMs > BUSY_MS / 2 && random.chance(0.2) ? writes : reads)
    const actions = request.actions.map(each =>
      each.action === 'read' && random.chance(0.5) ? { ...each, ladder: REPLICA_FIRST } : each,
    )
    steps.push({ ...request, actions, at: stuckAt + afterMs })
  }
  // Simulated replicas report no lag, so each router has to see them behind before it becomes idle.
  for (const router of world.routers.keys()) steps.push({ ...random.pick(reads), router, at: at + 1_000 })
  return { steps, endMs: stuckAt + BUSY_MS }
}
