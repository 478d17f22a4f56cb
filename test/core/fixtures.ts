/** What the unit tests of the core share. */
import { type ChannelListener, subscribe, unsubscribe } from 'node:diagnostics_channel'
import { onTestFinished } from 'vitest'
import { Cluster } from '../../src/core/cluster/cluster.ts'
import type { Events } from '../../src/core/events/events.ts'
import type { Served } from '../../src/core/events/outcome.ts'
import type { Node, NodeConfig } from '../../src/core/node/node.ts'
import { lineageOf, type Observation } from '../../src/core/position/timeline.ts'
import type { Rung } from '../../src/core/routing/ladder.ts'
import type { Router } from '../../src/core/walk/router.ts'
import { type ReadRequest, Walk } from '../../src/core/walk/walk.ts'

export const SYSTEM = '7000000000000000001'
export const T1 = lineageOf(SYSTEM, 1)
export const T2 = lineageOf(SYSTEM, 2)
export const SECRET = 'a secret of enough bytes'

/** What a node answers to a query sent at `at` and answered 1 ms later; of one system, in its first history and life. */
export function answer(
  role: Observation['role'],
  applied: bigint | number | undefined,
  at: number,
  other: Partial<Observation> = {},
): Observation {
  return {
    sentAt: at,
    receivedAt: at + 1,
    role,
    system: SYSTEM,
    epoch: 1,
    incarnation: 'life 1',
    applied: applied === undefined ? undefined : BigInt(applied),
    ...other,
  }
}

/** Gives each node a server of its own, unless an answer's incarnation begins with "server". */
export class SeparateServers extends Cluster {
  override observe(node: Node, seen: Observation): void {
    const { incarnation } = seen
    super.observe(node, incarnation.startsWith('server') ? seen : { ...seen, incarnation: `${incarnation} of ${node.id}` })
  }
}

/** A primary `p` and replicas `r1`, `r2`, … that have not been heard of yet. */
export function newCluster(replicas: number | readonly NodeConfig[] = 2, region?: string): Cluster {
  const configs = typeof replicas === 'number' ? Array.from({ length: replicas }, (_, i) => ({ id: `r${i + 1}` })) : replicas
  return new SeparateServers([{ id: 'p' }, ...configs], { region })
}

/** Of {@link newCluster}, all heard of at time 0: the primary at `at`, the replicas where they are said to be. */
export function clusterAt(at: bigint | number, ...applied: readonly (bigint | number)[]): Cluster {
  const cluster = newCluster(applied.length)
  cluster.observe(cluster.node('p'), answer('primary', at, 0))
  for (const [i, each] of applied.entries()) cluster.observe(cluster.node(`r${i + 1}`), answer('replica', each, 0))
  return cluster
}

/** A node answers none of several queries. */
export function fallSilent(cluster: Cluster, id: string): void {
  for (let i = 0; i < 3; i++) cluster.lose(cluster.node(id), { reason: 'did not answer in time' }, true)
}

/** The primary stops answering, and a replica is promoted. `seen` is the answer of the promoted server. */
export function promote(cluster: Cluster, id: string, seen: Observation): void {
  if (cluster.primary !== undefined) fallSilent(cluster, cluster.primary.id)
  cluster.observe(cluster.node(id), seen)
}

/** Everything published on a channel until the test ends. */
export function listen<K extends keyof Events>(name: K): Events[K][] {
  const heard: Events[K][] = []
  const listener: ChannelListener = message => heard.push(message as Events[K])
  subscribe(name, listener)
  onTestFinished(() => {
    unsubscribe(name, listener)
  })
  return heard
}

export const ids = (nodes: Iterable<Node>): string[] => [...nodes].map(node => node.id)

/** Answers a read on the node that its ladder has come to. Throws a `Reroute` when that node cannot. */
export type Attempt<R> = (node: Node, rung: Rung) => Promise<R>

/** Takes one read down its ladder, as `Reads` does with real connections. */
export async function readBy<R>(router: Router, request: ReadRequest, attempt: Attempt<R>): Promise<Served<R>> {
  const walk = new Walk(request)
  for (;;) {
    const next = router.next(walk)
    const stop = next instanceof Promise ? await next : next
    const node = stop.to as Node
    let result: R
    try {
      result = await attempt(node, stop.rung)
    } catch (error) {
      router.failed(walk, stop, error)
      continue
    } finally {
      stop.leave()
    }
    return { result, outcome: router.served(walk, stop.rung, node) }
  }
}
