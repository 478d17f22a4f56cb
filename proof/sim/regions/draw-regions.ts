import { drawFailoverWait } from '../draw-failover-wait.ts'
import { Random } from '../random.ts'
import { drawWitnesses } from './draw-witnesses.ts'
import type { RegionFault, RegionPair, RegionPlan, RegionSchedule, RegionStep, TravellerPlan, VisitStep } from './schedule.ts'

const NAMES = ['eu', 'us', 'ap'] as const
/** The number of requests in each world. */
const VISITS = 30
const ACTIONS = { read: 4, write: 4, update: 1, follow: 2 } as const
const FAULTS: Readonly<Record<RegionFault['name'], number>> = {
  cut: 3,
  'slow-link': 2,
  pause: 2,
  'standby-behind': 2,
  crash: 2,
  failover: 4,
  'router-restart': 1,
  'clock-jump': 1,
}

/** Draws the world with several regions that belongs to a seed. It does not depend on the seed's other schedule. */
export function drawRegions(seed: number): RegionSchedule {
  const random = new Random(~seed)
  const plans = NAMES.slice(0, random.int(2, 3)).map(name => drawRegion(name, random))
  const regions = drawFailoverWait(seed, plans)
  const travellers = Array.from(
    { length: random.int(2, 3) },
    (_, i): TravellerPlan => ({
      id: `t${i + 1}`,
      guarantee: random.chance(0.5) ? 'monotonic-reads' : 'read-your-writes',
    }),
  )
  const waitsForStandbys = random.chance(0.5)
  const steps: RegionStep[] = drawVisits(random, travellers.length, regions.length)
  const endMs = steps.at(-1)!.at
  const faults = random.chance(0.2) ? 0 : random.int(1, 4)
  for (let i = 0; i < faults; i++) {
    const at = random.int(0, endMs)
    const fault = drawFault(random, regions.length)
    steps.push({ kind: 'fault', at, fault })
    steps.push(...drawWitnesses(random, at, fault, travellers.length, regions.length))
  }
  const authority = waitsForStandbys && random.chance(0.5) ? random.pick(['slow', 'fails', 'hangs'] as const) : undefined
  const summary = [
    `regions ${regions.map(({ name, servers }) => `${name} (${servers.length} servers)`).join(', ')}`,
    `${travellers.length} travellers`,
    waitsForStandbys ? 'other regions wait for standbys' : 'other regions may be ahead of standbys',
    ...(authority ? ['with an authority'] : []),
  ].join('; ')
  return {
    seed,
    world: { summary, regions, travellers, waitsForStandbys, authority },
    steps: steps.sort((a, b) => a.at - b.at),
    endMs,
  }
}

function drawRegion(name: string, random: Random): RegionPlan {
  return {
    name,
    servers: Array.from({ length: random.int(2, 3) }, (_, i) => `${name}-${i + 1}`),
    distanceMs: random.pick([10, 30, 80]),
    lostWrites: random.pick(['error', 'reissue']),
    wallOffsetMs: random.int(-15_000, 15_000),
    rate: random.pick([0.999, 1, 1.001]),
    pollIntervalMs: random.pick([100, 500]),
  }
}

function drawVisits(random: Random, travellers: number, regions: number): VisitStep[] {
  let at = 0
  return Array.from({ length: VISITS }, () => {
    at += random.around(random.chance(0.1) ? 800 : 60)
    return {
      kind: 'visit',
      at,
      traveller: random.below(travellers),
      region: random.below(regions),
      action: random.weighted(ACTIONS),
      newDevice: random.chance(0.08),
    }
  })
}

function drawFault(random: Random, regions: number): RegionFault {
  const name = random.weighted(FAULTS)
  const region = random.below(regions)
  const ms = 100 + random.around(800)
  const between = (): RegionPair => [region, (region + random.int(1, regions - 1)) % regions]
  switch (name) {
    case 'cut':
    case 'pause':
      return { name, between: between(), ms }
    case 'slow-link':
      return { name, between: between(), delayMs: random.int(50, 500), ms }
    case 'standby-behind':
    case 'crash':
      return { name, region, ms }
    case 'failover':
      return { name, region, behindMs: random.pick([0, 100, 500, 1_000]), ms }
    case 'router-restart':
      return { name, region }
    case 'clock-jump':
      return { name, region, byMs: random.int(-5_000, 5_000) }
  }
}
