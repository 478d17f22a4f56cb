import pg from 'pg'
import { expect, onTestFinished, test } from 'vitest'
import { VirtualClock } from '../../../src/core/time/virtual-clock.ts'
import { SharedConnection } from '../../../src/engines/postgres/driver/own/shared-connection.ts'
import { startCluster } from '../../../src/testing/index.ts'
import { until } from '../../support/database.ts'

test('look-ups share a connection, until it is idle for a second, is ended, or hangs', async () => {
  const cluster = await startCluster({ replicas: 0 })
  onTestFinished(() => cluster.close())
  const clock = new VirtualClock()
  const shared = new SharedConnection(pg, { connectionString: cluster.url('primary') }, clock)
  const pid = () => shared.run(async client => (await client.query('SELECT pg_backend_pid() AS pid')).rows[0].pid, 500)
  const pids = [await pid()]
  expect(await pid()).toBe(pids[0])

  await clock.advance(1_000)
  pids.push(await pid())

  await cluster.query('primary', `SELECT pg_terminate_backend(${pids[1]})`)
  await until(() => !shared.isIdle, 'the end is noticed')
  pids.push(await pid())

  const hanging = expect(shared.run(client => client.query('SELECT pg_sleep(60)'), 500)).rejects.toThrow('no answer within')
  await clock.advance(500)
  await hanging
  pids.push(await pid())
  expect(new Set(pids).size).toBe(4)
})
