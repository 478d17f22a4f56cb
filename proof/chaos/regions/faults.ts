/** The faults of a run with several regions: in the network between them, and inside of a region. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cluster, Regions } from '../../../src/testing/index.ts'
import { until } from '../../../src/testing/until.ts'
import type { Applications } from '../../../src/verify/regions/applications.ts'
import { CLOCKS, DISTANCES } from '../../../src/verify/regions/start-world.ts'
import { setClock } from '../../../src/verify/regions/versions.ts'
import type { Planned, Rules } from '../deal-rounds.ts'

export interface World {
  readonly regions: Regions
  readonly applications: Applications
}

/** A region, or two regions and the network between them. */
type Place = readonly string[]
type Fault = (world: World, plan: Pick<Planned<string, Place>, 'target' | 'holdMs' | 'variant'>) => Promise<() => Promise<void>>

const PAIRS: readonly Place[] = DISTANCES.map(([a, b]) => [a, b])
const REGIONS: readonly Place[] = [...new Set(PAIRS.flat())].map(region => [region])
/** An unplugged region stays so for this many times as long as other faults. */
const LONG = 4
const MOST_DISTANCE_MS = 500
const MOST_CLOCK_ERROR_MS = 10_000
const START_TIMEOUT_MS = 60_000

const NETWORK = {
  distance: PAIRS,
  partition: PAIRS,
  unplug: REGIONS,
}

const INSIDE = {
  promote: REGIONS,
  promoteLagging: REGIONS,
  pauseReplay: REGIONS,
  crashPrimary: REGIONS,
  restartReplica: REGIONS,
  restartApplication: REGIONS,
  wrongClock: REGIONS,
}

export type RegionFault = keyof typeof NETWORK | keyof typeof INSIDE

export const RULES: Rules<RegionFault, Place> = {
  targets: { ...NETWORK, ...INSIDE },
  // A fault in the network and one inside of a region may meet.
  collide: (a, b) => a.kind in NETWORK === b.kind in NETWORK && a.target.some(region => b.target.includes(region)),
  mostInARound: 3,
  holdMs: [1_000, 4_000],
}

export const REGION_FAULTS = Object.keys(RULES.targets) as RegionFault[]

export const BEGIN: Readonly<Record<RegionFault, Fault>> = {
  async distance({ regions }, { target: [a, b], variant }) {
    await regions.distance(a!, b!, Math.floor(variant * MOST_DISTANCE_MS))
    const [, , usualMs] = DISTANCES.find(each => each[0] === a && each[1] === b)!
    return () => regions.distance(a!, b!, usualMs)
  },
  async partition({ regions }, { target: [a, b] }) {
    await regions.partition(a!, b!)
    return () => regions.heal(a, b)
  },
  async unplug({ regions }, { target: [region], holdMs }) {
    await regions.unplug(region!)
    await sleep((LONG - 1) * holdMs)
    return () => regions.heal(region)
  },
  promote: inside(cluster => failOver(cluster)),
  promoteLagging: inside(async (cluster, { holdMs }) => {
    await cluster.pauseReceiver(replicaOf(cluster))
    await sleep(holdMs)
    return failOver(cluster)
  }),
  pauseReplay: inside(async cluster => {
    const replica = replicaOf(cluster)
    await cluster.pause(replica)
    return () => cluster.resume(replica)
  }),
  crashPrimary: inside(async cluster => {
    const { primary } = cluster
    await cluster.kill(primary)
    return () => cluster.start(primary)
  }),
  restartReplica: inside(async cluster => {
    const replica = replicaOf(cluster)
    await cluster.stop(replica)
    return () => cluster.start(replica)
  }),
  async wrongClock({ regions }, { target: [region], variant }) {
    const cluster = regions.cluster(region!)
    await setClock(cluster, (2 * variant - 1) * MOST_CLOCK_ERROR_MS)
    return () => setClock(cluster, CLOCKS[region!]!)
  },
  async restartApplication({ applications }, { target: [region] }) {
    await applications.stop(region!)
    return () => started(applications, region!)
  },
}

/** An application cannot start while none of its region's servers answers. So this tries again. */
async function started(applications: Applications, region: string): Promise<void> {
  const isStarted = () =>
    applications.start(region).then(
      () => true,
      () => false,
    )
  await until(isStarted, { timeoutMs: START_TIMEOUT_MS, describe: () => `the application in ${region} had started` })
}

function inside(begin: (cluster: Cluster, plan: Parameters<Fault>[1]) => Promise<() => Promise<void>>): Fault {
  return ({ regions }, plan) => begin(regions.cluster(plan.target[0]!), plan)
}

/** The primary dies and the replica takes over. Later the old primary is rebuilt as a replica. */
async function failOver(cluster: Cluster): Promise<() => Promise<void>> {
  const old = cluster.primary
  await cluster.kill(old)
  await cluster.promote(replicaOf(cluster))
  return () => cluster.rejoin(old)
}

function replicaOf(cluster: Cluster): string {
  return cluster.replicas[0]!
}
