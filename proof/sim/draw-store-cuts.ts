/** Draws a token store like Redis: single processes lose their connection to it, and cannot report that to the store. */
import { MARK_MS } from '../../src/modes/sessions/store/store-mark.ts'
import { atOnce, plain } from './draw-situations.ts'
import { REPLICA_FIRST } from './final-reads.ts'
import { Random } from './random.ts'
import type { Fault, RequestStep, Schedule, Step, World } from './schedule.ts'

/** The opening ends after this time. It comes first, because later requests queue and miss their moment. */
const OPENING_MS = 12_000
const CUT_AT_MS = 1_000
/** The mark assumes that the clocks of two processes run at the same rate within 5 %. */
const MIN_RATE = 0.98
const MAX_RATE = 1.02

/** Changes half of the worlds that have a store and several routers. It has its own random generator, so the others stay the same. */
export function drawStoreCuts(schedule: Schedule): Schedule {
  const { seed, world, steps, endMs } = schedule
  const random = new Random(Math.imul(seed, 0x165667b1))
  const like = steps.find(step => step.kind === 'request')
  if (world.store === undefined || world.routers.length < 2 || like === undefined || !random.chance(0.5)) return schedule

  const cuts = Array.from({ length: random.int(1, 3) }, () =>
    faultAt(random.int(0, endMs), drawCut(random, random.int(0, world.routers.length - 1))),
  )
  const later = [...steps.map(withSteadyClock), ...cuts].map(step => ({ ...step, at: step.at + OPENING_MS }))
  return {
    seed,
    world: {
      ...world,
      summary: `${world.summary}; routers are cut off from the store`,
      store: { ...world.store, isRemote: true },
      routers: world.routers.map(router => ({ ...router, rate: steady(router.rate) })),
    },
    steps: [...drawOpening(random, world, like), ...later].sort((a, b) => a.at - b.at),
    endMs: endMs + OPENING_MS,
  }
}

/** While the replicas are stuck, users write through router 0, which is cut off. Their other devices read through router 1. */
function drawOpening(random: Random, { devices, keys }: World, like: RequestStep): Step[] {
  const write = plain('write', keys.slice(0, 1))
  const read = { ...plain('read', keys.slice(0, 1)), ladder: REPLICA_FIRST }
  const cut = drawCut(random, 0)
  const endsAt = CUT_AT_MS + cut.ms
  const steps = [faultAt(CUT_AT_MS, cut), faultAt(CUT_AT_MS, { name: 'stuck-replicas', ms: cut.ms + 2 * MARK_MS })]

  // The writer takes its unstored positions with it, and a crash of the primary takes the mark.
  if (random.chance(0.7)) steps.push(faultAt(endsAt - 200, { name: 'router-restart', router: 0 }))
  if (random.chance(0.3)) steps.push(faultAt(endsAt, { name: 'crash', target: 'primary', how: 'crashes', behind: 0, ms: 50 }))

  const device = devices.find(({ user }) => user !== undefined)?.id ?? like.device
  for (const at of [0, CUT_AT_MS + 10, random.int(CUT_AT_MS, endsAt)])
    steps.push(atOnce({ ...like, device, router: 0 }, at, [write]))
  for (let at = CUT_AT_MS - 10; at < OPENING_MS; at += random.int(50, 700)) {
    steps.push({ ...atOnce({ ...like, device, router: 1 }, at, [read]), newDevice: true })
  }
  return steps
}

function drawCut(random: Random, router: number) {
  return { name: 'store-cut', router, how: random.pick(['fails', 'hangs'] as const), ms: random.int(300, 4_500) } as const
}

function faultAt(at: number, fault: Fault): Step {
  return { kind: 'fault', at, fault }
}

function withSteadyClock(step: Step): Step {
  if (step.kind !== 'fault' || step.fault.name !== 'clock-drift') return step
  return { ...step, fault: { ...step.fault, rate: steady(step.fault.rate) } }
}

function steady(rate: number): number {
  return Math.min(MAX_RATE, Math.max(MIN_RATE, rate))
}
