import { expect, test } from 'vitest'
import { answer, fallSilent, newCluster } from '../../../test/core/fixtures.ts'

test('when a decision ends a dispute, the other server is a stray: it does not take over when the primary falls silent', () => {
  const cluster = newCluster(1)
  const [p, r] = [cluster.node('p'), cluster.node('r1')]
  cluster.observe(p, answer('primary', 100, 0))
  cluster.observe(r, answer('replica', 100, 0))
  // After an idle time, both take writes, and no standby follows either.
  const promoted = { epoch: 2, incarnation: 'life 1', decided: 0 }
  cluster.resume(() => {
    cluster.observe(p, answer('primary', 110, 1_000, { decided: 0 }))
    cluster.observe(r, answer('primary', 110, 1_000, promoted))
  })
  expect(cluster.primary).toBeUndefined()
  // Another process has seen the primary live through the promotion, and has decided for it.
  cluster.observe(p, answer('primary', 120, 1_100, { decided: 1 }))
  expect(cluster.primary).toBe(p)
  fallSilent(cluster, 'p')
  cluster.observe(r, answer('primary', 130, 1_200, promoted))
  expect(cluster.primary).toBe(p)
})

test.each([
  ['after another promotion: the other server is a stray', 1_100, 'r1'],
  ['only before another promotion: the other server takes over', 900, 'r2'],
])('a server becomes the primary and dies at once. It had answered %s', (_, polledAt, expected) => {
  const cluster = newCluster(2)
  const [p, r1, r2] = [cluster.node('p'), cluster.node('r1'), cluster.node('r2')]
  for (const node of [p, r1, r2]) cluster.observe(node, answer(node === p ? 'primary' : 'replica', 100, 0))
  cluster.observe(r2, answer('primary', 110, 1_000, { epoch: 3 }))
  cluster.observe(r1, answer('primary', 110, polledAt, { epoch: 2 }))
  cluster.observe(p, answer('replica', 110, 1_200, { epoch: 2, incarnation: 'life 2' }))
  expect(cluster.primary).toBe(r1)
  fallSilent(cluster, 'r1')
  expect(cluster.primary?.id).toBe(expected)
})
