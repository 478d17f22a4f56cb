import { expect, test } from 'vitest'
import { answer, clusterAt, promote } from '../../../test/core/fixtures.ts'
import { VirtualClock } from '../time/virtual-clock.ts'
import { InFlight } from './in-flight.ts'
import { PrimaryAccess } from './primary-access.ts'

/** `r2` is chosen as the primary, and its timeline has the same number as that of `r1`. */
function whileRenumbering() {
  const clock = new VirtualClock()
  const cluster = clusterAt(100, 80, 70)
  promote(cluster, 'r1', answer('primary', 85, 10, { epoch: 2 }))
  promote(cluster, 'r2', answer('primary', 75, 20, { epoch: 2 }))
  const nodes = new Map(cluster.nodes.map(node => [node, { spec: {}, take: () => ({ writes: node.position.timeline }) }]))
  const monitor = { nudge() {}, reconnect() {} }
  const context = { cluster, clock, nodes, monitor, pollTimeoutMs: 1_000 }
  return { clock, cluster, access: new PrimaryAccess(context as never, new InFlight(cluster, () => {})) }
}

test('writes wait while the timeline of the new primary gets another number, and then go there', async () => {
  const { clock, cluster, access } = whileRenumbering()
  const writes = Promise.all([access.acquire(), access.acquire()])
  await clock.advance(1_500)
  cluster.leftDecision(cluster.decision!, true)
  cluster.observe(cluster.node('r2'), answer('primary', 76, 25, { epoch: 2.001, decided: 2 }))
  expect((await writes).map(({ node }) => node.id)).toEqual(['r2', 'r2'])
})

test('if the server does not store the number, the wait ends, and no message advises promoting a standby', async () => {
  const { clock, access } = whileRenumbering()
  const failure = access.acquire().catch(error => error.message)
  await clock.advance(3_000)
  expect(await failure).toMatch(/r2: was promoted, and is about to be used\. Retry in a moment\.$/)
})
