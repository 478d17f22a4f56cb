/** `tidemark()` gives a silent server some time, and gives up in the end. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { tidemark } from '../../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { SECRET } from '../../support/database.ts'

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 0 })
})
afterAll(() => cluster?.close())

/** An address of the primary at which the first `ignored` connections get no answer. */
async function sleepyPrimary(ignored: number) {
  const url = new URL(cluster.url('primary'))
  const port = Number(url.port)
  const seen = { connections: 0 }
  const server = createServer(client => {
    client.on('error', () => {})
    if (++seen.connections <= ignored) client.resume()
    else client.pipe(connect(port, url.hostname).on('error', () => client.destroy())).pipe(client)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  url.port = String((server.address() as AddressInfo).port)
  return {
    seen,
    config: { guarantee: 'read-your-writes', primary: url.href, connectTimeoutMs: 1_000, secret: SECRET, logger: { warn() {} } },
  }
}

test('a server that wakes from sleep is waited for', async () => {
  const { config } = await sleepyPrimary(2)
  await using db = await tidemark(config)
  expect((await db.pool.query('SELECT 1 AS n')).rows).toEqual([{ n: 1 }])
})

test('a server that stays silent is polled five times', async () => {
  const { config, seen } = await sleepyPrimary(Number.POSITIVE_INFINITY)
  await expect(tidemark({ ...config, pollTimeoutMs: 200 })).rejects.toThrow(/no server can be used.*did not answer in time/)
  await expect.poll(() => seen.connections).toBe(5)
})
