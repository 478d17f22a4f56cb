/** Adds a last phase to some schedules: replicas are overloaded, and one router gets more reads than they have room for. */
import { Random } from './random.ts'
import type { Fault, RequestStep, Schedule, Step } from './schedule.ts'

const EVERY = 8
const OVERLOAD_MS = 4_000
const BURST_EVERY_MS = 500

/** The bursts repeat the schedule's own requests. One replica also lags, so a moved read must still mind its fence. */
export function drawOverload(schedule: Schedule): Schedule {
  const { seed, world, steps, endMs } = schedule
  const requests = steps.filter(
    (step): step is RequestStep => step.kind === 'request' && step.actions.length === 1 && !step.newDevice,
  )
  const reads = requests.filter(({ actions }) => actions[0]!.action === 'read')
  if (seed % EVERY !== 3 || reads.length === 0) return schedule
  const random = new Random(Math.imul(seed, 0x165667b1))
  const router = random.int(0, world.routers.length - 1)
  const delayMs = random.pick([450, 900])
  const faults: Fault[] = [
    ...random.pick([[0], [0, 1, 2]]).map((target): Fault => ({ name: 'overload', target, delayMs, ms: OVERLOAD_MS })),
    { name: 'delay-replay', target: 1, delayMs: 700, ms: OVERLOAD_MS },
  ]
  const added: Step[] = faults.map(fault => ({ kind: 'fault', at: endMs, fault }))
  for (let at = endMs; at < endMs + OVERLOAD_MS; at += BURST_EVERY_MS)
    for (let i = random.int(10, 30); i > 0; i--)
      added.push({ ...random.pick(random.chance(0.9) ? reads : requests), at, router, parallel: true })
  return { ...schedule, steps: [...steps, ...added].sort((a, b) => a.at - b.at), endMs: endMs + OVERLOAD_MS }
}
