/** Carries out faults in a world with several regions. Each fault ends by itself. */
import type { SimulatedCluster } from '../../simulated/cluster.ts'
import { tidyRoles } from '../roles.ts'
import type { Region, RegionsWorld } from './regions-world.ts'
import type { RegionFault, RegionPair } from './schedule.ts'

/** Settles when the fault has ended. */
export async function applyRegionFault(fault: RegionFault, world: RegionsWorld): Promise<void> {
  const { simulation, regions } = world
  const { name } = fault
  const region = 'region' in fault ? regions[fault.region]! : regions[fault.between[0]]!
  const changesRoles = name === 'crash' || name === 'failover' || name === 'standby-behind'
  const isUnderWay = changesRoles ? region.isChanging : name === 'router-restart' && region.db === undefined
  if (isUnderWay) return
  world.faults++
  world.tally.add(`regions: fault ${name}`)
  world.note(`fault ${JSON.stringify(fault)}`)
  switch (name) {
    case 'cut':
      forEachLink(world, fault.between, (cluster, a, b) => cluster.cut(a, b))
      await simulation.sleep(fault.ms)
      forEachLink(world, fault.between, (cluster, a, b) => cluster.heal(a, b))
      break
    case 'slow-link':
      forEachLink(world, fault.between, (cluster, a, b) => cluster.delay(a, b, fault.delayMs))
      await simulation.sleep(fault.ms)
      forEachLink(world, fault.between, (cluster, a, b) => cluster.delay(a, b, 0))
      break
    case 'pause': {
      const subscription = world.subscription(region, regions[fault.between[1]]!)
      subscription.isPaused = true
      await simulation.sleep(fault.ms)
      subscription.isPaused = false
      break
    }
    case 'router-restart': {
      const old = region.db
      region.db = undefined
      await world.start(region)
      await old?.close()
      break
    }
    case 'clock-jump':
      region.clock.jumpWall(fault.byMs)
      break
    default:
      region.isChanging = true
      await changeRoles(fault, region, world)
      region.isChanging = false
  }
  world.faults--
  world.lastFaultAt = simulation.now()
  world.note(`end of ${name}`)
}

type RoleFault = Extract<RegionFault, { readonly name: 'crash' | 'failover' | 'standby-behind' }>

async function changeRoles(fault: RoleFault, region: Region, world: RegionsWorld): Promise<void> {
  const { simulation } = world
  const { cluster, manager } = region
  const { id: old } = cluster.primary!
  const standbys = cluster.ids.filter(id => id !== old)
  if (fault.name === 'crash') {
    cluster.crash(old)
    await simulation.sleep(fault.ms)
    cluster.restart(old)
  } else if (fault.name === 'standby-behind') {
    for (const id of standbys) cluster.pauseReplay(id)
    await simulation.sleep(fault.ms)
    for (const id of standbys) cluster.resumeReplay(id)
  } else {
    for (const id of standbys) cluster.cut(old, id)
    await simulation.sleep(fault.behindMs)
    cluster.crash(old)
    const end = (id: string) => cluster.server(id).wal.end
    const successor = standbys.reduce((best, id) => (end(id) > end(best) ? id : best))
    world.cutOff(region, old, successor)
    if (manager) manager.trouble = world.plan.authority
    cluster.promote(successor)
    for (const id of standbys) {
      cluster.heal(old, id)
      if (id !== successor) cluster.follow(id, successor)
    }
    await simulation.sleep(fault.ms)
    if (manager) manager.trouble = undefined
    tidyRoles({ cluster, revive: id => cluster.restart(id) })
  }
}

/** Calls back for each link between the two regions: those to the servers of one, and those to the servers of the other. */
function forEachLink(
  { regions }: RegionsWorld,
  [one, other]: RegionPair,
  change: (cluster: SimulatedCluster, process: string, server: string) => void,
): void {
  for (const [from, to] of [
    [regions[one]!, regions[other]!],
    [regions[other]!, regions[one]!],
  ] as const) {
    for (const process of [from.process, ...from.cluster.ids])
      for (const server of to.cluster.ids) change(to.cluster, process, server)
  }
}
