import { expect, onTestFinished, test } from 'vitest'
import { answer, clusterAt, promote } from '../../../test/core/fixtures.ts'
import type { Cluster } from '../cluster/cluster.ts'
import { OperatorLog } from '../events/operator-log.ts'
import { VirtualClock } from '../time/virtual-clock.ts'
import { Notices } from './notices.ts'

const BEHIND =
  'warn: r1 has been more than 1 s behind for 30 s: users with newer writes read from other servers, and its remaining readers see stale data. ' +
  'Look for paused replay, a long query on it, or a broken connection to its primary.'

const OLD =
  'warn: every replica has been more than 10 s behind for 30 s: sessions that have written nothing see stale data. With commit wait or latest, the primary serves instead.'

/** What a node answers at a given second: where it is. The primary writes 10 a second. */
type Behaviour = (second: number) => number | 'silent' | 'not asked'

const inTime: Behaviour = second => second * 10

function watch(cluster: Cluster, isRemoteRegion = false) {
  const clock = new VirtualClock()
  const lines: string[] = []
  const logger = {
    info: (message: string) => void lines.push(`info: ${message}`),
    warn: (message: string) => void lines.push(`warn: ${message}`),
  }
  const notices = new Notices(cluster, clock, new OperatorLog(undefined, logger), isRemoteRegion)
  notices.start()
  onTestFinished(() => notices.close())
  let second = 0
  /** Each node answers once a second. */
  const pass = async (seconds: number, r1: Behaviour = inTime, p: Behaviour = inTime) => {
    for (const until = second + seconds; second < until;) {
      second++
      await clock.advance(1_000)
      for (const [id, role, behaviour] of [['p', 'primary', p] as const, ['r1', 'replica', r1] as const]) {
        const at = behaviour(second)
        if (at === 'not asked') continue
        if (at === 'silent') cluster.lose(cluster.node(id), { reason: 'no answer' })
        else cluster.observe(cluster.node(id), answer(role, at, clock.now()))
      }
    }
  }
  return { clock, lines, notices, pass }
}

test('a replica that falls behind causes one line, and one more when it has caught up', async () => {
  const { lines, pass } = watch(clusterAt(0, 0))
  await pass(60)
  expect(lines).toEqual([])
  await pass(3_600, () => 600)
  expect(lines).toEqual([BEHIND, OLD])
  await pass(3_600)
  expect(lines.slice(2)).toEqual(['info: readers see new data again', 'info: r1 has caught up again'])
})

test('a replica whose delay varies around the limit causes no flood of lines', async () => {
  const { lines, pass } = watch(clusterAt(0, 0))
  const hovers: Behaviour = second => (second - (Math.floor(second / 10) % 2) * 3) * 10
  await pass(3_600, hovers)
  expect(lines).toEqual([])
  await pass(60, () => 36_000)
  await pass(3_600, hovers)
  expect(lines).toEqual([BEHIND, OLD, 'info: readers see new data again'])
})

test('a replica of an idle primary is not behind, nor is one whose primary is silent', async () => {
  const { lines, pass } = watch(clusterAt(0, 0))
  const polledEvery5s = (offset: number) => (second: number) => (second % 5 === offset ? 10 : 'not asked')
  await pass(600, polledEvery5s(4), polledEvery5s(0))
  expect(lines).toEqual([])
  const missesTheLastWrite = () => 10
  await pass(1, missesTheLastWrite, () => 11)
  await pass(600, missesTheLastWrite, () => 'silent')
  expect(lines).toEqual([
    'warn: no server has taken writes for 30 s: all writes fail. Check the network first: the primary may be healthy. If it is down, start it, or promote a standby. Last known problem of p: no answer',
  ])
  await pass(600)
  expect(lines.slice(1)).toEqual(['info: writes work again: p is the primary'])
})

test('another region without a primary makes its travellers wait, and no write of this process fail', async () => {
  const { lines, pass } = watch(clusterAt(0, 0), true)
  await pass(60, inTime, () => 'silent')
  expect(lines).toEqual([expect.stringContaining('for 30 s: users who have written in that region may wait')])
})

test('an unreachable replica causes one line; a replica that comes and goes causes none', async () => {
  const { lines, pass } = watch(clusterAt(0, 0))
  const flaps: Behaviour = second => (second % 20 < 10 ? 'silent' : inTime(second))
  await pass(3_600, flaps)
  expect(lines).toEqual([])
  await pass(60, () => 'silent')
  await pass(3_600, flaps)
  await pass(60)
  expect(lines).toEqual([
    'warn: r1 could not be used for 30 s: other servers take its reads. Repair it, or remove it. Reason: no answer',
    'info: r1 is used again',
  ])
})

test('problems that existed at the start are not logged again', async () => {
  const cluster = clusterAt(0, 0)
  cluster.lose(cluster.node('r1'), { reason: 'no answer' })
  const { lines, pass } = watch(cluster)
  await pass(60, () => 'silent')
  expect(lines).toEqual([])
  await pass(60)
  expect(lines).toEqual(['info: r1 is used again'])
})

test('an old primary that comes and goes causes one line, and so does the new primary', async () => {
  const cluster = clusterAt(0, 0, 0)
  const { lines } = watch(cluster)
  promote(cluster, 'r1', answer('primary', 10, 1_000, { epoch: 2 }))
  for (let at = 2_000; at < 100_000; at += 1_000) {
    cluster.observe(cluster.node('p'), answer('primary', 10, at))
    cluster.lose(cluster.node('p'), { reason: 'no answer' })
  }
  expect(lines).toEqual([
    'warn: r1 is the primary now, after p',
    expect.stringMatching(/^warn: p is an old primary: .*Rejoin it/),
  ])
})

test('a stray causes one line, and one more when it has been a standby again for half a minute', async () => {
  const cluster = clusterAt(0, 0, 0)
  const { clock, lines, pass } = watch(cluster)
  const answers = async (seconds: number, seen: () => ReturnType<typeof answer>) => {
    for (let second = 0; second < seconds; second++) {
      await pass(1)
      cluster.observe(cluster.node('r2'), seen())
    }
  }
  await answers(10, () => answer('primary', 10, clock.now(), { epoch: 2 }))
  // However long the repair takes, nothing more is told meanwhile.
  cluster.lose(cluster.node('r2'), { reason: 'no answer' })
  await pass(600)
  const follows = () => answer('replica', 7_000, clock.now())
  await answers(29, follows)
  expect(lines).toEqual([expect.stringMatching(/^warn: r2 is a stray/)])
  await answers(40, follows)
  expect(lines.slice(1)).toEqual(['info: r2 is used again'])
})

test('a stray is not logged again when all servers are polled after a pause', () => {
  const cluster = clusterAt(0, 0, 0)
  const { lines } = watch(cluster)
  const enter = (at: number) => {
    cluster.observe(cluster.node('r2'), answer('primary', 10, at, { epoch: 2 }))
    cluster.observe(cluster.node('r1'), answer('replica', 20, at))
    cluster.observe(cluster.node('p'), answer('primary', 20, at + 1))
  }
  enter(1_000)
  enter(2_000)
  expect(lines).toEqual([expect.stringMatching(/^warn: r2 is a stray/)])
  cluster.resume(() => enter(60_000))
  expect(lines).toHaveLength(1)
})

test('if two servers take writes without evidence for either, one line names both', () => {
  const cluster = clusterAt(0, 0, 0)
  const { lines } = watch(cluster)
  for (let at = 1_000; at < 10_000; at += 1_000) {
    cluster.observe(cluster.node('r1'), answer('primary', 10, at, { epoch: 2 }))
    cluster.observe(cluster.node('r2'), answer('primary', 10, at, { epoch: 3 }))
    cluster.observe(cluster.node('p'), answer(at < 5_000 ? 'primary' : 'replica', 10, at + 500))
  }
  expect(lines).toEqual([
    expect.stringMatching(/^warn: r1 is a stray/),
    expect.stringMatching(/^warn: r2 is a stray/),
    expect.stringMatching(
      /^warn: no server is used as the primary: r1 \(timeline 2\) and r2 \(timeline 3\) accept writes, and no standby follows either/,
    ),
  ])
})
