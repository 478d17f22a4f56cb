/** The floor that `cold` and `unleash-cost` compare the default with. */
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import { ThinLatest } from '../../bench/unleash/cost/thin-latest.ts'
import { startCluster } from '../../src/testing/index.ts'
import { until } from '../support/until.ts'

test('the hand-written latest stops polling without reads, and finds the replica again with them', async () => {
  const cluster = await startCluster({ replicas: 1 })
  onTestFinished(() => cluster.close())
  const thin = await new ThinLatest({ primaryUrl: cluster.url('primary'), replicaUrl: cluster.url('replica-1') }).connect()
  onTestFinished(() => thin.close())
  const poll = vi.spyOn(thin, 'poll')

  await cluster.pause('replica-1')
  await cluster.query('primary', 'CREATE TABLE notes (id int)')
  expect(await thin.usesReplica()).toBe(false)
  await until(async () => {
    poll.mockClear()
    await sleep(500)
    return poll.mock.calls.length === 0
  }, 'the polls end')

  await cluster.resume('replica-1')
  await until(() => thin.usesReplica(), 'a read may use the replica')
})
