import { expect, test } from 'vitest'
import { answer, clusterAt } from '../../../test/core/fixtures.ts'
import type { EngineNode, Lease } from '../../core/engine/engine.ts'
import type { Node } from '../../core/node/node.ts'
import { NO_FENCE } from '../../core/routing/fence.ts'
import { Reroute } from '../../core/routing/reroute.ts'
import { systemClock } from '../../core/time/clock.ts'
import { gatherFreshest } from './gather.ts'

const A_LONG_TIME_MS = 600_000

test('a quorum fails as soon as too few nodes are left, and releases every connection', async () => {
  const cluster = clusterAt(100, 100, 100)
  const [slow, ...broken] = cluster.nodes
  let returnPosition = () => {}
  let released = 0
  const lease: Lease = { incarnation: 'life 1', writes: undefined, release: () => void released++ }
  const nodeOf = (node: Node) => ({
    cut() {},
    locate: () =>
      node === slow
        ? new Promise(resolve => (returnPosition = () => resolve(answer('primary', 100, 1))))
        : Promise.reject(new Error('broken')),
  })
  const nodes = new Map(cluster.nodes.map(node => [node, nodeOf(node) as unknown as EngineNode<Lease>]))
  const step = { kind: 'gather' as const, candidates: [slow!, ...broken], size: 2, timeoutMs: A_LONG_TIME_MS, fence: NO_FENCE }
  const connections = { take: () => lease, acquire: async () => lease, poll() {}, isOnlyQueued: () => false }
  const gathered = gatherFreshest(step as never, { cluster, nodes, clock: systemClock, connections }, undefined)
  await expect(gathered).rejects.toBeInstanceOf(Reroute)
  expect(released).toBe(2)
  returnPosition()
  await new Promise(resolve => setImmediate(resolve))
  expect(released).toBe(3)
})
