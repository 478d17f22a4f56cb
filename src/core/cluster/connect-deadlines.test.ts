import { expect, test } from 'vitest'
import { answer, clusterAt } from '../../../test/core/fixtures.ts'
import { VirtualClock } from '../time/virtual-clock.ts'
import { ConnectDeadlines } from './connect-deadlines.ts'

function waitingFor(id: string, isStrict = false) {
  const [cluster, clock] = [clusterAt(100, 100), new VirtualClock()]
  const deadlines = new ConnectDeadlines(cluster.node(id), cluster, clock, { timeoutMs: 100, isStrict })
  const late: string[] = []
  deadlines.forQueue(() => late.push('queue'))
  deadlines.forOpening(() => late.push('opening'))
  return { cluster, clock, deadlines, lateAfter: (ms: number) => clock.advance(ms).then(() => late) }
}

test("the default limit binds a replica, and the user's limit the primary, too", async () => {
  for (const { lateAfter } of [waitingFor('r1'), waitingFor('p', true)]) {
    expect(await lateAfter(99)).toEqual([])
    expect(await lateAfter(1)).toEqual(['queue', 'opening'])
  }
})

test('a silent primary is awaited until it loses its role, and a warning is logged', async () => {
  const { cluster, lateAfter } = waitingFor('p')
  let reports = 0
  cluster.onLongWait = () => reports++
  cluster.lose(cluster.node('p'), { reason: 'silent' })
  expect([await lateAfter(1_000), reports]).toEqual([[], 10])
  cluster.observe(cluster.node('p'), answer('replica', 100, 1_000, { incarnation: 'life 2' }))
  expect(await lateAfter(100)).toEqual(['queue', 'opening'])
})

test('a new server at the address ends the opening, and closing the pool ends the queue', async () => {
  const { cluster, clock, deadlines, lateAfter } = waitingFor('p')
  cluster.observe(cluster.node('p'), answer('primary', 100, 0, { incarnation: 'life 2' }))
  expect(await lateAfter(300)).toEqual(['opening'])
  deadlines.close()
  expect([await lateAfter(100), clock.pendingTimers]).toEqual([['opening', 'queue'], 0])
})
