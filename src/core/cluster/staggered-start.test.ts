import { expect, test } from 'vitest'
import { answer, clusterAt, fallSilent } from '../../../test/core/fixtures.ts'
import { VirtualClock } from '../time/virtual-clock.ts'
import { SPREAD_MS, StaggeredStart } from './staggered-start.ts'

/** A process that has known the primary `p`, and what it waits for at the replica `r1`. */
function newProcess(seed: number) {
  const clock = new VirtualClock(seed)
  const cluster = clusterAt(100, 100)
  const start = new StaggeredStart(cluster.node('r1'), cluster, clock)
  cluster.observe(cluster.node('p'), answer('primary', 100, 1))
  return { clock, cluster, start }
}

function failOver({ cluster }: ReturnType<typeof newProcess>): void {
  fallSilent(cluster, 'p')
  cluster.observe(cluster.node('r1'), answer('primary', 100, 2, { epoch: 2, incarnation: 'life of r1' }))
}

test('after a failover all processes open their connections soon, but at different moments', async () => {
  const processes = Array.from({ length: 1_000 }, (_, seed) => newProcess(seed))
  for (const each of processes) {
    expect(each.start.pauseMs).toBe(0)
    failOver(each)
  }
  const tenths = Array.from({ length: 10 }, () => 0)
  for (const { start } of processes) tenths[Math.floor((start.pauseMs / SPREAD_MS) * 10)]!++
  // Evenly: 100 in each, give or take.
  expect(Math.min(...tenths)).toBeGreaterThan(50)
  expect(Math.max(...tenths)).toBeLessThan(200)

  const [one] = processes
  await one!.clock.advance(SPREAD_MS)
  expect(one!.start.pauseMs).toBe(0)
})

test('a primary that is silent for a moment is no failover', () => {
  const { cluster, start } = newProcess(1)
  const ofPrimary = new StaggeredStart(cluster.node('p'), cluster, new VirtualClock())
  cluster.observe(cluster.node('p'), answer('primary', 100, 2))
  cluster.lose(cluster.node('p'), { reason: 'slow' })
  cluster.observe(cluster.node('p'), answer('primary', 100, 3))
  expect([start.pauseMs, ofPrimary.pauseMs]).toEqual([0, 0])
})
