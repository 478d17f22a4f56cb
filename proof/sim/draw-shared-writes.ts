/** Draws the world of a seed in which writes are shared with other users. It has the faults and requests of an ordinary world. */
import { drawSchedule } from './draw-schedule.ts'
import { drawStoreCuts } from './draw-store-cuts.ts'
import { REPLICA_FIRST } from './final-reads.ts'
import { Random } from './random.ts'
import type { Fault, Schedule, SharedReadStep, SharedWriteStep, Step, World } from './schedule.ts'
import { MATES } from './shared-write-log.ts'

/** The part of the operations that are ordinary requests. */
const REQUESTS = 0.4
/** After the ordinary steps, the store is trusted again for long enough that its positions decide the reads. */
const CALM_MS = 4_000
const ENDING_MS = 3_000

export function drawSharedWrites(seed: number, ops: number): Schedule {
  const random = new Random(Math.imul(seed, 0x61c88647))
  const drawn = drawSchedule(seed, Math.ceil(ops * REQUESTS))
  const base = drawStoreCuts(random.chance(0.85) ? { ...drawn, world: withStore(drawn.world) } : drawn)
  const { world } = base
  const calmAt = base.endMs + CALM_MS

  const episodes = Math.ceil((ops * (1 - REQUESTS)) / 6)
  const timeOf = () => (random.chance(0.6) ? random.int(0, base.endMs) : calmAt + random.int(0, ENDING_MS))
  const shared = Array.from({ length: episodes }, () => drawEpisode(random, world, timeOf()))

  return {
    seed,
    world: { ...world, summary: `${world.summary}; shared writes`, sharesWrites: true },
    steps: [...base.steps, ...shared.flat()].sort((a, b) => a.at - b.at),
    endMs: calmAt + ENDING_MS,
  }
}

/** A token store keeps writes, not reads, so no device of a user has monotonic reads. */
function withStore(world: World): World {
  const devices = world.devices.map(device =>
    device.user !== undefined && device.guarantee === 'monotonic-reads'
      ? { ...device, guarantee: 'read-your-writes' as const }
      : device,
  )
  return { ...world, devices, store: world.store ?? { fails: 'never' }, summary: world.summary.replace('no store', 'a store') }
}

/** A shared write, whose readers follow at once and later. Often the replicas lag just then, and sometimes the store forgets. */
function drawEpisode(random: Random, world: World, at: number): Step[] {
  const key = random.pick(world.keys)
  const router = () => random.int(0, world.routers.length - 1)
  const user = world.store !== undefined && random.chance(0.4) ? random.pick(MATES) : undefined
  const read = (afterMs: number): SharedReadStep => ({
    kind: 'shared-read',
    at: at + afterMs,
    router: router(),
    key,
    user: random.chance(0.6) ? user : undefined,
    alsoIncludes: random.chance(0.3) ? random.pick(world.keys) : undefined,
    againAfterMs: random.chance(0.3) ? random.around(400) : undefined,
    ladder: random.chance(0.6) ? REPLICA_FIRST : undefined,
  })

  const how = random.pick<SharedWriteStep['how']>(['after', 'transaction', 'transaction without a session', 'beside a rollback'])
  const steps: Step[] = [
    { kind: 'shared-write', at, router: router(), key, user, how, reader: read(0) },
    read(random.around(200)),
  ]

  const fault = (afterMs: number, fault: Fault) => steps.push({ kind: 'fault', at: at + afterMs, fault })
  if (random.chance(0.3)) fault(0, { name: 'pause-replay', target: random.int(0, 3), ms: 50 + random.around(200) })
  if (world.store !== undefined && random.chance(0.1)) fault(random.around(60), { name: 'store-forgets' })
  return steps
}
