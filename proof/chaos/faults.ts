/** Starts and ends each kind of fault. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cluster } from '../../src/testing/cluster.ts'
import { backUpStray, lateName, promote, promoteBehind, promoteStray, promoteTwice, switchBack } from './promotion.ts'
import { type Router, untilRouters } from './routers.ts'
import type { Scene } from './scene.ts'
import type { FaultKind, PlannedFault, Target } from './schedule.ts'

/** Starts a fault. Resolves when the fault is in effect, to the function that ends it. */
type Fault = (scene: Scene, plan: PlannedFault) => Promise<() => Promise<void>>

/** Twice the number of connections that a router's pools have to one node. */
const OCCUPIERS = 8
const FOLLOWED_TIMEOUT_MS = 60_000

export const FAULTS: Readonly<Record<FaultKind, Fault>> = {
  kill: onNode(
    (cluster, node) => cluster.kill(node),
    (cluster, node) => cluster.start(node),
  ),
  freeze: onNode(
    (cluster, node) => cluster.freeze(node),
    (cluster, node) => cluster.thaw(node),
  ),
  pause: onNode(
    (cluster, node) => cluster.pause(node),
    (cluster, node) => cluster.resume(node),
  ),
  lag: onNode(
    (cluster, node, variant) => cluster.lag(node, 50 + Math.floor(variant * 1_000)),
    (cluster, node) => cluster.lag(node, 0),
  ),
  deafen: onNode(
    (cluster, node) => cluster.pauseReceiver(node),
    (cluster, node) => cluster.resumeReceiver(node),
  ),
  delay: onNode(
    (cluster, node, variant) => cluster.delay(node, 10 + Math.floor(variant * 200)),
    (cluster, node) => cluster.heal(node),
  ),
  cut: onNode(
    (cluster, node) => cluster.cut(node),
    (cluster, node) => cluster.heal(node),
  ),
  halfOpen: onNode(
    (cluster, node) => cluster.halfOpen(node),
    (cluster, node) => cluster.heal(node),
  ),
  promote: onCluster(promote),
  promoteBehind: onCluster(promoteBehind),
  promoteStray: onCluster(promoteStray),
  backUpStray: onCluster(backUpStray),
  promoteTwice: onCluster(promoteTwice),
  switchBack: onCluster(switchBack),
  moveAddress: onCluster(moveAddress),
  lateName: onCluster(lateName),
  rebuild: onNode(
    (cluster, node) => cluster.rejoin(node),
    async () => {},
  ),
  fillPools: async ({ routers, injected }, { target, variant }) => {
    const stop = occupy(routerOf(routers, target), variant < 0.5 ? 'primary' : 'replica')
    injected('fillPools')
    return stop
  },
  restartRouter: onRouter('SIGTERM'),
  killRouter: onRouter('SIGKILL'),
}

/**
 * The addresses of the primary and of a replica change places. Only one of them loses its connections, so a router sees one
 * server at both. It must find the other server by itself. Finally the addresses move back.
 */
async function moveAddress({ cluster, addresses, routers, injected, nextWrite }: Scene, plan: PlannedFault): Promise<void> {
  const { primary } = cluster
  const replica = nodeOf(cluster, plan.variant < 0.5 ? 'replica 1' : 'replica 2')
  addresses.swap(primary, replica)
  addresses.disconnect((plan.variant * 10) % 1 < 0.5 ? primary : replica)
  injected('moveAddress')
  await untilRouters(
    routers,
    status => status.every(({ node, role, usable }) => usable && (role === 'primary') === (node === replica)),
    'every router had followed the addresses',
    FOLLOWED_TIMEOUT_MS,
  )
  await Promise.all([sleep(plan.holdMs), nextWrite()])
  addresses.swap(primary, replica)
  for (const node of [primary, replica]) addresses.disconnect(node)
}

/** A fault that ends by itself. */
function onCluster(play: (scene: Scene, plan: PlannedFault) => Promise<void>): Fault {
  return async (scene, plan) => {
    await play(scene, plan)
    return async () => {}
  }
}

function onNode(
  begin: (cluster: Cluster, node: string, variant: number) => Promise<unknown>,
  end: (cluster: Cluster, node: string) => Promise<unknown>,
): Fault {
  return async ({ cluster, injected }, { kind, target, variant }) => {
    const node = nodeOf(cluster, target)
    await begin(cluster, node, variant)
    injected(kind)
    return async () => {
      await end(cluster, node)
    }
  }
}

function onRouter(signal: 'SIGTERM' | 'SIGKILL'): Fault {
  return async ({ routers, injected }, { kind, target }) => {
    const router = routerOf(routers, target)
    await router.stop(signal)
    injected(kind)
    return () => router.start()
  }
}

/**
 * Resolves the role at the start of a round. So the node that is killed as the primary is also the node that is started again.
 */
export function nodeOf(cluster: Cluster, target: Target): string {
  if (target === 'primary') return cluster.primary
  return [...cluster.replicas].sort()[numberOf(target) - 1]!
}

function routerOf(routers: readonly Router[], target: Target): Router {
  return routers[numberOf(target) - 1]!
}

function numberOf(target: Target): number {
  return Number(target.split(' ')[1])
}

/** Keeps all connections of a router to a node busy until it is stopped. */
function occupy(router: Router, role: 'primary' | 'replica'): () => Promise<void> {
  let stopped = false
  const occupiers = Array.from({ length: OCCUPIERS }, async () => {
    while (!stopped) {
      // The router is down, or cannot reach the node.
      await router.get(`/occupy/${role}`).catch(() => sleep(100))
    }
  })
  return async () => {
    stopped = true
    await Promise.all(occupiers)
  }
}
