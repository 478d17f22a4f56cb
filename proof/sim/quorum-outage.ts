/**
 * A world in which quorums must serve without a primary. First the primary is only down. Later a standby is promoted and dies
 * too, unseen by one router. That takes five servers, since a majority must be left.
 */
import { drawNumbered } from './draw-numbered.ts'
import { RequestDrawer } from './draw-schedule.ts'
import { drawWorld } from './draw-world.ts'
import { Random } from './random.ts'
import { tidyRoles } from './roles.ts'
import type { Fault, RouterPlan, Schedule, Step, World } from './schedule.ts'
import type { SimWorld } from './sim-world.ts'

/** The length of each outage, and of each healthy period around them. */
const PHASE_MS = 2_000
const END_MS = 6 * PHASE_MS
/** Long enough for a message between two servers. */
const DELIVERY_MS = 50

export function drawQuorumOutage(seed: number, ops: number): Schedule {
  const random = new Random(Math.imul(seed, 0x7feb352d))
  const world = withFiveServers(drawWorld(random))
  const requests = new RequestDrawer(random, world).draw(ops)
  const stretch = END_MS / Math.max(1, ...requests.map(({ at }) => at))

  const how = random.pick(['crashes', 'loses power', 'stops'] as const)
  const faults: [number, Fault][] = [
    [PHASE_MS / 2, { name: 'pause-replay', target: random.int(0, 3), ms: PHASE_MS }],
    [PHASE_MS, { name: 'crash', target: 'primary', how, behind: 0, ms: PHASE_MS }],
    [3 * PHASE_MS, { name: 'unseen-failover', router: 0, ahead: random.pick([0, 200, 200]), ms: PHASE_MS }],
  ]
  // New devices have no token, and do not queue behind a request that waits for the primary.
  const fromNewDevices = requests.filter(({ actions }) => actions.length === 1 && random.chance(0.5))
  const all = [...requests, ...fromNewDevices.map(request => ({ ...request, newDevice: true }))]
  const steps: Step[] = [
    ...all.map(request => ({ ...request, at: Math.round(request.at * stretch) })),
    ...faults.map(([at, fault]): Step => ({ kind: 'fault', at, fault })),
  ]
  steps.sort((a, b) => a.at - b.at)
  return { seed, ...drawNumbered(seed, random, { world, steps }), endMs: END_MS }
}

function withFiveServers(world: World): World {
  const router: RouterPlan = {
    ...world.routers[0]!,
    region: 'eu',
    strategy: 'quorum',
    writePolicy: { where: 'quorum', timeoutMs: 400, onTimeout: 'error' },
    balanced: false,
  }
  return {
    ...world,
    summary: `5 nodes; routers quorum | quorum; ${world.devices.length} devices; outages; inside the model, without an authority`,
    nodes: [1, 2, 3, 4, 5].map(number => ({ id: `db-${number}`, region: 'eu' })),
    routers: [router, router],
    quorums: true,
    asyncCommit: false,
    model: 'without an authority',
  }
}

/** Afterwards no standby names its timeline. One is left on the old timeline, possibly with the highest LSN of all. */
export async function unseenFailover(fault: Extract<Fault, { name: 'unseen-failover' }>, world: SimWorld): Promise<void> {
  const { cluster, simulation } = world
  const old = cluster.primary
  if (old === undefined) return
  const blind = world.routers[fault.router]!.id
  const [, ...followers] = cluster.ids.filter(id => id !== old.id).map(id => cluster.server(id))

  for (const { id } of followers) cluster.detach(id)
  for (let i = 0; i < fault.ahead; i++) old.checkpoint()
  await simulation.sleep(DELIVERY_MS)
  world.kill(old.id, 'crashes')

  const promoted = followers.reduce((best, each) => (each.wal.end > best.wal.end ? each : best))
  world.note(`${promoted.id} is promoted`)
  for (const { id } of followers) cluster.cut(blind, id)
  cluster.promote(promoted.id)
  for (const { id } of followers) if (id !== promoted.id) cluster.follow(id, promoted.id)
  await simulation.sleep(fault.ms)

  world.note(`${promoted.id} dies, too`)
  world.kill(promoted.id, 'crashes')
  await simulation.sleep(DELIVERY_MS)
  for (const { id } of followers) cluster.heal(blind, id)
  await simulation.sleep(fault.ms)
  tidyRoles(world)
}
