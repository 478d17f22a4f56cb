/**
 * Applies faults to the simulated cluster, and repairs them. Faults may overlap. So each repair changes only what is still in the
 * state in which its fault left it.
 */
import type { SimulatedCluster } from '../simulated/cluster.ts'
import { changeMembers, unlist } from './membership.ts'
import { unseenFailover } from './quorum-outage.ts'
import { isNumbered } from './reused-numbers.ts'
import { hasLostCommit, rebuildStandbys, tidyRoles } from './roles.ts'
import type { Fault, Target } from './schedule.ts'
import type { SimWorld } from './sim-world.ts'

/** After this time, routers have missed the old primary and write to the promoted one. */
const USED_MS = 1_200

/** After this time, all routers have missed the first promoted server, and one of them has renumbered the next history. */
const RENUMBERED_MS = 5_000

/** Applies a fault, and settles when it is repaired. Never rejects. Does nothing if the fault has no target. */
export async function applyFault(fault: Fault, world: SimWorld): Promise<void> {
  const { cluster, simulation } = world
  const node = 'target' in fault ? nodeOf(fault.target, world) : undefined
  if ('target' in fault && node === undefined) return
  const router = 'router' in fault ? world.routers[fault.router]! : undefined
  const happens = (...about: readonly (string | number | undefined)[]) => {
    world.tally.add(`fault ${fault.name}`)
    world.note([fault.name, ...about].filter(each => each !== undefined).join(' '))
  }
  /** Begins a fault, waits, and ends it. */
  const lasts = async (ms: number, begin: () => void, end: () => void) => {
    happens(router?.id, node, `for ${ms} ms`)
    begin()
    await simulation.sleep(ms)
    end()
  }
  switch (fault.name) {
    case 'crash':
      happens(node, `for ${fault.ms} ms`)
      return crash(node!, fault, world)
    case 'lose-tail':
      return loseTail(fault, world, happens)
    case 'freeze':
      return lasts(
        fault.ms,
        () => cluster.freeze(node!),
        () => cluster.thaw(node!),
      )
    case 'cut':
      return lasts(
        fault.ms,
        () => cluster.cut(node!, router!.id, { oneWay: fault.oneWay }),
        () => cluster.heal(node!, router!.id),
      )
    case 'cut-replication':
      return lasts(
        fault.ms,
        () => eachOther(node!, world, id => cluster.cut(node!, id)),
        () => eachOther(node!, world, id => cluster.heal(node!, id)),
      )
    case 'slow-link':
      return lasts(
        fault.ms,
        () => cluster.delay(node!, router!.id, fault.delayMs),
        () => cluster.delay(node!, router!.id, 0),
      )
    case 'slow-replication':
      return lasts(
        fault.ms,
        () => eachOther(node!, world, id => cluster.delay(node!, id, fault.delayMs)),
        () => eachOther(node!, world, id => cluster.delay(node!, id, 0)),
      )
    case 'delay-replay':
      return lasts(
        fault.ms,
        () => cluster.delayReplay(node!, fault.delayMs),
        () => cluster.delayReplay(node!, 0),
      )
    case 'pause-replay':
      return lasts(
        fault.ms,
        () => cluster.pauseReplay(node!),
        () => cluster.resumeReplay(node!),
      )
    case 'overload': {
      const server = cluster.server(node!)
      return lasts(
        fault.ms,
        () => (server.readDelayMs = fault.delayMs),
        () => (server.readDelayMs = 0),
      )
    }
    case 'stuck-replicas': {
      const replicas = cluster.ids.filter(id => id !== cluster.primary?.id)
      const each = (change: (id: string) => void) => () => replicas.filter(id => cluster.ids.includes(id)).forEach(change)
      return lasts(
        fault.ms,
        each(id => cluster.pauseReplay(id)),
        each(id => cluster.resumeReplay(id)),
      )
    }
    case 'lose-answers':
      return lasts(
        fault.ms,
        () => cluster.unreliable(node!, router!.id, fault.chance),
        () => cluster.unreliable(node!, router!.id, 0),
      )
    case 'reset':
      happens(router!.id, node)
      return cluster.reset(router!.id, node!)
    case 'rebuild':
      return rebuild(node!, fault, world, happens)
    case 'failover':
      return failover(fault, world, happens)
    case 'unseen-failover':
      happens(router!.id)
      return unseenFailover(fault, world)
    case 'stray':
      return stray(fault, world, happens)
    case 'split':
      return split(fault, world, happens)
    case 'clock-jump':
      happens(router!.id, `by ${fault.byMs} ms`)
      return router!.clock.jumpWall(fault.byMs)
    case 'clock-drift':
      return lasts(
        fault.ms,
        () => router!.clock.setRate(fault.rate),
        () => router!.clock.setRate(router!.plan.rate),
      )
    case 'stop-process':
      router!.clock.stallTimers(fault.ms)
      return applyFault({ name: 'cut', router: fault.router, target: 'primary', oneWay: false, ms: fault.ms }, world).then(() =>
        happens(router!.id, 'goes on'),
      )
    case 'unlist':
      return unlist(node!, router!, fault.ms, world, happens)
    case 'lose-entry': {
      const showing = [...(cluster.primary?.backends ?? [])].filter(({ entry }) => entry !== undefined)
      happens(fault.nth)
      return showing[fault.nth]?.terminate(fault.isTold ? 'terminated' : undefined)
    }
    case 'join':
    case 'leave':
      return changeMembers(fault, node, world, happens)
    case 'store-fails':
      return lasts(
        fault.ms,
        () => {
          const fails = world.plan.store?.fails
          if (fails === 'gets' || fault.how === 'slow') world.storeGets.trouble = fault.how
          // A slow store still stores each position in time.
          if (fails === 'raises' || fault.how === 'slow') world.storeRaises.trouble = fault.how
        },
        () => {
          world.storeGets.trouble = world.storeRaises.trouble = undefined
        },
      )
    case 'store-cut':
      return lasts(
        fault.ms,
        () => world.storeCuts.set(fault.router, fault.how),
        () => world.storeCuts.delete(fault.router),
      )
    case 'store-forgets':
      happens('the shared writes')
      return world.sharing.forget(world.simulation.now())
    case 'cache-fails':
      if (fault.how === 'forgets') {
        happens('and forgets')
        return world.forgetCache()
      }
      return lasts(
        fault.ms,
        () => {
          world.cacheCalls.trouble = fault.how as 'fails' | 'hangs'
        },
        () => {
          world.cacheCalls.trouble = undefined
        },
      )
    case 'authority-fails':
      return lasts(
        fault.ms,
        () => {
          world.manager!.trouble = fault.how
        },
        () => {
          world.manager!.trouble = undefined
        },
      )
    case 'router-restart':
      if (world.promotesInTurn && world.excuse('no-start-between-timelines')) return
      if (world.hasLostTail && world.excuse('no-start-after-lost-gtids')) return
      happens(router!.id)
      return router!.restart()
  }
}

type Happens = (...about: readonly (string | number | undefined)[]) => void

async function crash(node: string, { how, behind, ms }: Extract<Fault, { name: 'crash' }>, world: SimWorld): Promise<void> {
  const { cluster, simulation } = world
  const server = cluster.server(node)
  if (server.state !== 'running') return
  world.kill(node, how)
  const { life } = server
  await simulation.sleep(ms)
  if (server.life === life) world.revive(node, behind)
}

/** The replicas are ahead of the primary then. They follow it again when it has used the lost numbers a second time. */
async function loseTail(
  { commits, ms }: Extract<Fault, { name: 'lose-tail' }>,
  world: SimWorld,
  happens: Happens,
): Promise<void> {
  const { cluster, simulation } = world
  const { primary } = cluster
  const isRestarting = world.routers.some(({ running }) => running === undefined)
  if (primary === undefined || world.changingRoles || world.changingMembers || isRestarting) return
  world.changingRoles = world.hasLostTail = world.hasFallen = true
  happens(primary.id, `loses ${commits} commits`)
  const written = primary.wal.records.map(({ versions }) => versions).filter(versions => versions.length > 0)
  if (isNumbered(primary)) world.reused.losesTail(primary, written.slice(-commits))
  cluster.loseTail(primary.id, commits)
  await simulation.sleep(ms)
  world.revive(primary.id)
  await simulation.sleep(ms + USED_MS)
  tidyRoles(world)
  rebuildStandbys(cluster)
  world.changingRoles = world.hasLostTail = false
}

async function failover(fault: Extract<Fault, { name: 'failover' }>, world: SimWorld, happens: Happens): Promise<void> {
  const { cluster, simulation } = world
  const old = cluster.primary
  if (old === undefined || world.changingRoles) return
  world.changingRoles = true
  happens(old.id, 'dies')
  world.kill(old.id, 'loses power')
  const { life } = old
  await simulation.sleep(fault.afterMs)
  let promoted: string | undefined
  world.promotesInTurn = fault.inTurn && fault.promote.length > 1
  for (const target of fault.promote) {
    if (promoted !== undefined && fault.inTurn) await endPromoted(promoted, fault, world, cluster)
    const id = nodeOf(target, world)
    // Also without a second standby: the old primary then returns, with the writes that the first promotion had lost.
    if (promoted !== undefined && (fault.inTurn || id !== undefined)) world.rivalHistories = true
    if (id === undefined) continue
    const server = cluster.server(id)
    const isDiverged = hasLostCommit(server, old)
    if (world.plan.model !== undefined && (isDiverged || server.frozen || server.state !== 'running')) continue
    world.rivalHistories ||= isDiverged
    world.note(`${id} is promoted`)
    cluster.promote(id, { archive: !fault.inTurn })
    promoted = id
  }
  if (promoted !== undefined) followAll(promoted, cluster)
  await simulation.sleep(world.promotesInTurn ? fault.ms + RENUMBERED_MS : fault.ms)
  world.promotesInTurn = false
  if (old.life === life && fault.comesBack === 'as-primary') {
    world.note(`${old.id} comes back as it was`)
    world.rivalHistories = true
    world.revive(old.id)
    await simulation.sleep(fault.ms)
  }
  // A frozen server is promoted only when it wakes. By then, the operator has gone back to the old primary.
  if (promoted !== undefined && cluster.server(promoted).recovering) world.rivalHistories = true
  tidyRoles(world)
  world.changingRoles = false
}

/**
 * Ends the first promoted server, after clients have written to it. The next promoted server begins a history with the same
 * number.
 */
async function endPromoted(
  id: string,
  { ms }: { readonly ms: number },
  world: SimWorld,
  cluster: SimulatedCluster,
): Promise<void> {
  await world.simulation.sleep(ms + USED_MS)
  world.note(`${id} dies, too`)
  world.kill(id, 'loses power')
  cluster.strays.add(id)
}

async function stray(fault: Extract<Fault, { name: 'stray' }>, world: SimWorld, happens: Happens): Promise<void> {
  const { cluster, simulation } = world
  const { primary } = cluster
  const promoted = nodeOf(fault.promote, world)
  if (primary === undefined || promoted === undefined || world.changingRoles) return
  world.changingRoles = true
  happens(promoted, 'is promoted by mistake while', primary.id, fault.restarts ? 'goes on, and then restarts' : 'goes on')
  cluster.strays.add(promoted)
  cluster.promote(promoted)
  world.rivalHistories = true
  await simulation.sleep(fault.ms)
  if (fault.restarts) await crash(primary.id, { name: 'crash', target: 'primary', how: 'stops', behind: 0, ms: fault.ms }, world)
  await simulation.sleep(fault.ms)
  tidyRoles(world)
  world.changingRoles = false
}

async function split(fault: Extract<Fault, { name: 'split' }>, world: SimWorld, happens: Happens): Promise<void> {
  const { cluster, simulation } = world
  const old = cluster.primary
  const promoted = nodeOf(fault.promote, world)
  if (old === undefined || promoted === undefined || world.changingRoles) return
  world.changingRoles = true
  const blind = fault.cutRouters.map(index => world.routers[index]!.id)
  happens(promoted, 'is promoted while', old.id, 'goes on; unseen by', blind.join() || 'nobody')
  for (const router of blind) cluster.cut(router, promoted)
  cluster.promote(promoted)
  world.rivalHistories = true
  followAll(promoted, cluster, fault.loyal)
  // If no standby follows the promoted server, the operator also keeps the old primary.
  const standbys = cluster.ids.map(id => cluster.server(id)).filter(({ recovering }) => recovering)
  if (!standbys.some(({ receiver }) => receiver.upstream === promoted)) cluster.strays.add(promoted)
  await simulation.sleep(fault.ms)
  for (const router of blind) cluster.heal(router, promoted)
  await simulation.sleep(fault.ms)
  tidyRoles(world)
  world.changingRoles = false
}

/** The current target of a fault. A number selects one of the standbys. */
function nodeOf(target: Target, { cluster, members }: SimWorld): string | undefined {
  if (target === 'primary') return cluster.primary?.id
  const standbys = members.filter(id => cluster.server(id).recovering)
  return standbys[target % standbys.length]
}

/** Rebuilds a standby from a copy of the primary. */
async function rebuild(
  node: string,
  fault: Extract<Fault, { name: 'rebuild' }>,
  world: SimWorld,
  happens: Happens,
): Promise<void> {
  const { cluster, simulation } = world
  const { ageMs, detached, ms } = fault
  const { primary } = cluster
  if (primary === undefined || primary.id === node) return
  happens(node, `from a copy ${ageMs} ms old`)
  if (ms > 0 && !detached) cluster.pauseReplay(node)
  cluster.rebuild(node, { ageMs, from: primary.id, isRenamed: world.plan.model !== undefined })
  if (ms === 0) return
  if (detached) cluster.detach(node)
  await simulation.sleep(ms)
  cluster.resumeReplay(node)
  const upstream = cluster.primary?.id
  if (detached && upstream !== undefined && upstream !== node && cluster.server(node).recovering) cluster.follow(node, upstream)
}

/** Makes all standbys follow the primary, except those whose indices are in `loyal`. */
function followAll(primary: string, cluster: SimulatedCluster, loyal: readonly number[] = []): void {
  const standbys = cluster.ids.filter(id => id !== primary && cluster.server(id).recovering)
  for (const [i, id] of standbys.entries()) if (!loyal.includes(i)) cluster.follow(id, primary)
}

function eachOther(node: string, { cluster }: SimWorld, act: (id: string) => void): void {
  for (const id of cluster.ids) if (id !== node) act(id)
}
