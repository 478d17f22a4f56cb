/** Plays a schedule with several regions in virtual time, and judges the result. */
import type { Played } from '../play-schedule.ts'
import { mendAll } from '../roles.ts'
import { applyRegionFault } from './region-faults.ts'
import { RegionsWorld } from './regions-world.ts'
import type { RegionSchedule } from './schedule.ts'
import { visit } from './visit.ts'

/** Longer than the sum of all remaining deadlines of a traveller. A request without an answer by then will never get one. */
const OVERTIME_MS = 600_000
/** After this time without faults and requests, everything has arrived. */
const QUIET_MS = 3_000
const CLOSING_MS = 1_000

/** The same schedule gives the same history, byte for byte. */
export async function playRegions(schedule: RegionSchedule): Promise<Played> {
  const { steps, endMs } = schedule
  const world = new RegionsWorld(schedule)
  const { simulation, regions, travellers, violations, tally, records, events } = world
  let open = 0
  const begin = (work: Promise<unknown>) => {
    open++
    return work
      .catch((error: unknown) => violations.add('everything-ends', `the simulator itself failed: ${String(error)}`))
      .finally(() => open--)
  }
  const finish = async () => {
    await simulation.run({ until: simulation.now() + OVERTIME_MS, isDone: () => open === 0 })
    if (open > 0) world.complain('everything-ends', `${open} requests had no answer ${OVERTIME_MS} ms after all repairs`)
  }
  for (const region of regions) begin(world.start(region))
  await finish()
  const startedAt = simulation.now()
  /** A traveller sends the next request when the last one has been answered. */
  const answered = travellers.map(() => Promise.resolve<unknown>(undefined))
  for (const step of steps) {
    simulation.at(startedAt + step.at, () => {
      if (step.kind === 'fault') begin(applyRegionFault(step.fault, world))
      else answered[step.traveller] = begin(answered[step.traveller]!.then(() => visit(step, world)))
    })
  }
  await simulation.run({ until: startedAt + endMs })
  await finish()
  for (const { cluster } of regions) mendAll({ cluster, revive: id => cluster.restart(id) })
  await simulation.run({ until: simulation.now() + QUIET_MS })
  begin(Promise.all(travellers.map((_, traveller) => readEverywhere(traveller, world))))
  await finish()
  checkRegions(world)
  for (const { db } of regions) begin(db!.close())
  await finish()
  await simulation.run({ until: simulation.now() + CLOSING_MS })
  for (const { cluster } of regions)
    for (const id of cluster.ids) {
      const { size } = cluster.server(id).backends
      if (size > 0) world.complain('everything-ends', `${size} connections to ${id} are open`)
    }
  tally.add('regions: worlds')
  tally.add('regions: operations', records.length)
  return {
    records,
    events,
    violations: violations.all,
    broken: world.broken,
    coverage: tally.coverage,
    operations: records.length,
  }
}

/** A last read of the traveller's own key in each region. */
async function readEverywhere(traveller: number, world: RegionsWorld): Promise<void> {
  for (const region of world.regions.keys())
    await visit({ kind: 'visit', at: 0, traveller, region, action: 'read', newDevice: false }, world)
}

/** All regions must have the same rows now. Only then not, if they may have been ahead of a standby that was promoted. */
function checkRegions(world: RegionsWorld): void {
  const skipped = world.subscriptions.reduce((sum, subscription) => sum + subscription.skipped, 0)
  world.tally.add('regions: commits skipped', skipped)
  for (const { id } of world.travellers) {
    const values = world.regions.map(
      ({ cluster, plan }) => `${cluster.primary!.data.get(id)?.value ?? 'nothing'} in ${plan.name}`,
    )
    if (new Set(values.map(value => value.split(' ')[0])).size > 1 && !world.excuse('region-ahead'))
      world.complain('regions-agree', `${id} has written ${values.join(', ')}`)
  }
}
