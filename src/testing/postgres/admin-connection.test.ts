/** The kit's own queries succeed, even if a standby cancels them. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Cluster, startCluster } from '../index.ts'
import { withConnection } from './admin-connection.ts'

const TIMEOUT_MS = 30_000

let cluster: Cluster

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'create table notes (id int)')
  await cluster.caughtUp()
  await cluster.query('replica-1', 'alter system set max_standby_streaming_delay = 0')
  await cluster.query('replica-1', 'select pg_reload_conf()')
})

afterAll(() => cluster.close())

test('if replay on a standby ends the connection, the next query uses a new one', async () => {
  const ended = await withConnection(cluster.url('replica-1'), TIMEOUT_MS, async connection => {
    const pid = async () => (await connection.query<{ pid: number }>('select pg_backend_pid() as pid'))[0]!.pid
    await connection.query('begin')
    await connection.query('select from notes')
    const before = await pid()
    await cluster.query('primary', 'truncate notes')
    await cluster.caughtUp()
    return (await pid()) !== before
  })
  expect(ended).toBe(true)
})
