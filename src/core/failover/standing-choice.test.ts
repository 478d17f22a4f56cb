import { expect, test } from 'vitest'
import { answer, clusterAt, listen } from '../../../test/core/fixtures.ts'
import type { Cluster } from '../cluster/cluster.ts'
import type { Observation } from '../position/timeline.ts'

/** Records an answer, and returns whether the rules have run. Each run makes a new choice. */
function elects(cluster: Cluster, id: string, seen: Observation): boolean {
  const { choice } = cluster
  cluster.observe(cluster.node(id), seen)
  return cluster.choice !== choice
}

test('a new position is recorded without an election', () => {
  const cluster = clusterAt(100, 100, 100)

  expect(elects(cluster, 'p', answer('primary', 200, 10))).toBe(false)
  expect(elects(cluster, 'r1', answer('replica', 150, 10))).toBe(false)
  expect([cluster.log.newest, cluster.node('r1').position.applied]).toEqual([200n, 150n])
})

test.each<[string, Partial<Observation>]>([
  ['role', { role: 'primary' }],
  ['incarnation', { incarnation: 'restarted' }],
  ['timeline', { epoch: 2 }],
  ['system', { system: '1' }],
  ['record', { record: 2 }],
  ['decision', { decided: 1 }],
  ['refusal', { refusal: 'permission denied' }],
])('a new %s causes an election', (_, change) => {
  expect(elects(clusterAt(100, 100, 100), 'r1', answer('replica', 100, 10, change))).toBe(true)
})

test("the primary's unchanged answer makes a promoted server a stray", () => {
  const cluster = clusterAt(100, 100, 100)
  const strays = listen('tidemark:stray')
  cluster.observe(cluster.node('r1'), answer('primary', 100, 10, { epoch: 2 }))
  expect(strays).toEqual([])

  cluster.observe(cluster.node('p'), answer('primary', 100, 20))
  expect(strays).toMatchObject([{ node: 'r1' }])
})

test("the primary's unchanged answer proves that it lacks a standby's decision", () => {
  const cluster = clusterAt(100, 100)
  cluster.observe(cluster.node('r1'), answer('replica', 100, 10, { decided: 1 }))
  expect(cluster.writable).toBe(true)

  cluster.observe(cluster.node('p'), answer('primary', 100, 20, { decided: 0 }))
  expect(cluster.writable).toBe(false)
})

test('a silent standby is a witness again with its first unchanged answer', () => {
  const cluster = clusterAt(100, 100)
  const standby = cluster.node('r1')
  cluster.observe(standby, answer('replica', 100, 10, { epoch: 2 }))
  cluster.lose(standby, { reason: 'silent' }, true)
  expect(cluster.writable).toBe(true)

  cluster.observe(standby, answer('replica', 100, 20, { epoch: 2 }))
  expect(cluster.writable).toBe(false)
})

test("a standby's unchanged answer does not bring a removed primary back", () => {
  const cluster = clusterAt(100, 100)
  cluster.remove(cluster.node('p'))

  cluster.observe(cluster.node('r1'), answer('replica', 100, 10))
  expect(cluster.primary).toBeUndefined()
})
