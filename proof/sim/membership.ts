/** Adds and removes servers while everything is running, one at a time, as the documentation requires. */
import { ConfigurationError } from '../../src/core/support/errors.ts'
import type { Fault } from './schedule.ts'
import type { SimWorld } from './sim-world.ts'

type Change = Extract<Fault, { name: 'join' | 'leave' }>

/** The time between the changes on two routers. */
const BETWEEN_MS = 15

/**
 * Adds or removes a server for a while. Never rejects.
 *
 * It does nothing during another change, or during a change of roles: a standby may be the only evidence for which of two
 * primaries is right, and no operator would remove it then.
 */
export async function changeMembers(
  change: Change,
  node: string | undefined,
  world: SimWorld,
  happens: (...about: readonly string[]) => void,
): Promise<void> {
  if (world.changingMembers || world.changingRoles || world.cluster.primary === undefined) return
  world.changingMembers = true
  try {
    if (change.name === 'join') await joinAndLeave(change, world, happens)
    else if (node !== undefined) await leaveAndJoin(node, change.ms, world, happens)
  } finally {
    world.changingMembers = false
  }
}

/**
 * Takes a standby off the list of one router for a while. As {@link changeMembers}, it does nothing during a change of roles.
 *
 * In half of the cases the router's entry of commit wait ignores what others read from, as an older release's does. Its writes
 * then skip a replica that is well, which tests the readers' leases hardest.
 */
export async function unlist(
  id: string,
  router: SimWorld['routers'][number],
  ms: number,
  world: SimWorld,
  happens: (...about: readonly string[]) => void,
): Promise<void> {
  if (world.changingMembers || world.changingRoles) return
  happens(router.id, id)
  const choice = router.running?.db.core.executor.context.inSync?.choice
  if (choice !== undefined && ms % 2 === 0) choice.entry = choice.entry.bind(choice, [])
  await router.removeNode(id).catch(error => {
    if (!(error instanceof ConfigurationError)) throw error
  })
  await world.simulation.sleep(ms)
  await router.conform()
}

async function joinAndLeave(
  { applyDelayMs, ms }: Extract<Change, { name: 'join' }>,
  world: SimWorld,
  happens: (...about: readonly string[]) => void,
): Promise<void> {
  const { cluster, simulation } = world
  const id = `db-${cluster.ids.length + 1}`
  happens(id)
  cluster.addServer({ id, region: world.plan.nodes[0]!.region })
  cluster.delayReplay(id, applyDelayMs)
  world.members.push(id)
  if (!(await everywhere(world, router => router.addNode(id)))) {
    world.members.splice(world.members.indexOf(id), 1)
    return conform(world)
  }
  await simulation.sleep(ms)
  if (!world.changingRoles) await leave(id, world)
}

async function leaveAndJoin(
  id: string,
  ms: number,
  world: SimWorld,
  happens: (...about: readonly string[]) => void,
): Promise<void> {
  happens(id)
  if (!(await leave(id, world))) return
  await world.simulation.sleep(ms)
  world.members.push(id)
  if (!(await everywhere(world, router => router.addNode(id)))) world.members.splice(world.members.indexOf(id), 1)
}

/**
 * Removes a server from all routers. Returns false if a router refuses, because the server is the primary or a quorum needs it.
 */
async function leave(id: string, world: SimWorld): Promise<boolean> {
  if (!world.cluster.server(id).recovering) return false
  world.members.splice(world.members.indexOf(id), 1)
  if (await everywhere(world, router => router.removeNode(id))) return true
  world.members.push(id)
  await conform(world)
  return false
}

/** Makes all routers use the same servers again. */
async function conform(world: SimWorld): Promise<void> {
  for (const router of world.routers) await router.conform()
}

type RouterChange = (router: SimWorld['routers'][number]) => Promise<void>

/** Applies a change to one router after the other. Stops and returns false if a router refuses. */
async function everywhere(world: SimWorld, change: RouterChange): Promise<boolean> {
  for (const router of world.routers) {
    try {
      await change(router)
    } catch (error) {
      if (!(error instanceof ConfigurationError)) throw error
      world.note(`${router.id} refuses: ${error.message}`)
      world.tally.add('membership change refused')
      return false
    }
    await world.simulation.sleep(BETWEEN_MS)
  }
  return true
}
