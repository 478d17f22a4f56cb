import { expect, onTestFinished, test } from 'vitest'
import { answer, clusterAt, promote, SYSTEM, T1 } from '../../../../test/core/fixtures.ts'
import type { Cluster } from '../../../core/cluster/cluster.ts'
import { OperatorLog } from '../../../core/events/operator-log.ts'
import { Position } from '../../../core/position/position.ts'
import { VirtualClock } from '../../../core/time/virtual-clock.ts'
import { SessionNotices } from './session-notices.ts'

function watch(cluster: Cluster) {
  const clock = new VirtualClock()
  const lines: string[] = []
  const logger = { warn: (message: string) => void lines.push(`warn: ${message}`) }
  const notices = new SessionNotices(cluster, clock, new OperatorLog(undefined, logger))
  notices.start()
  onTestFinished(() => notices.close())

  /** The primary answers a poll once a second. */
  const pass = async (seconds: number) => {
    for (let second = 0; second < seconds; second++) {
      await clock.advance(1_000)
      cluster.observe(cluster.node('p'), answer('primary', 110, clock.now()))
    }
  }
  return { clock, lines, notices, pass }
}

const lost = Position.at(T1, 50n)
const LOST = (who: string) =>
  `warn: ${who} may have lost writes in the failover to p: their users no longer see these writes. ` +
  'Keep the disk of the old primary: it may still have them.'

test('three hundred sessions that have lost a write cause one line, and later ones one line an hour', async () => {
  const { lines, notices, pass } = watch(clusterAt(0, 0))
  for (let i = 0; i < 300; i++) {
    const session = {}
    // Two reads of one session may hear of the same loss.
    for (let reads = 0; reads < 2; reads++) notices.lostWrites.add(session, lost)
    if (i % 100 === 0) await pass(1)
  }
  expect(lines).toEqual([])
  await pass(10)
  expect(lines).toEqual([LOST('300 sessions')])
  for (let i = 0; i < 50; i++) {
    notices.lostWrites.add({}, lost)
    await pass(60)
  }
  expect(lines).toHaveLength(1)
  await pass(600)
  expect(lines.slice(1)).toEqual([LOST('50 sessions')])
})

test('a process that ends logs the sessions that it has counted; a token of another system does not count', () => {
  const { lines, notices } = watch(clusterAt(0, 0))
  notices.lostWrites.add({}, Position.at(`${SYSTEM}0/1`, 50n))
  notices.close()
  expect(lines).toEqual([])
  notices.lostWrites.add({}, lost)
  notices.close()
  notices.close()
  expect(lines).toEqual([LOST('1 session')])
})

test('lost writes of the next failover are logged without the pause', async () => {
  const cluster = clusterAt(0, 0)
  const { clock, lines, notices, pass } = watch(cluster)
  notices.lostWrites.add({}, lost)
  await pass(11)
  promote(cluster, 'r1', answer('primary', 110, clock.now(), { epoch: 2 }))
  notices.lostWrites.add({}, lost)
  await clock.advance(10_000)
  cluster.observe(cluster.node('r1'), answer('primary', 120, clock.now(), { epoch: 2 }))
  const logged = lines.filter(line => line.includes('lost writes'))
  expect(logged).toEqual([LOST('1 session'), LOST('1 session').replace('to p', 'to r1')])
})
