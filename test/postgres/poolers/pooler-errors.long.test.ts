/** FATAL errors of poolers that cannot run here. A relay in front of the replica sends them in place of a read's answer. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import type { PostgresSession } from '../../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, portOf, withPort } from '../../support/database.ts'

const READ = 'SELECT 1 AS refused'
const READS = {
  'a read': (session: PostgresSession) => session.query(READ),
  'a read-only transaction': (session: PostgresSession) => session.transaction(client => client.query(READ), { readOnly: true }),
}

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
})
afterAll(() => cluster?.close())

async function openWithRelay(code: string, message: string) {
  const fields = Buffer.from(`SFATAL\0C${code}\0M${message}\0\0`)
  const errorResponse = Buffer.concat([Buffer.from('E'), Buffer.from([0, 0, 0, fields.length + 4]), fields])
  const replica = cluster.url('replica-1')
  let refusals = 0

  const relay = createServer({ noDelay: true }, client => {
    const server = connect({ port: portOf(replica), host: '127.0.0.1', noDelay: true })
    server.on('error', () => client.destroy()).pipe(client)
    client.on('error', () => {}).on('close', () => server.destroy())
    client.on('data', bytes => {
      if (!bytes.includes(READ)) return server.write(bytes)
      refusals++
      return client.end(errorResponse)
    })
  })
  await once(relay.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void relay.close())

  const nodes = [
    { name: 'primary', url: cluster.url('primary') },
    { name: 'replica-1', url: withPort(replica, (relay.address() as AddressInfo).port) },
  ]
  const db = await openWaiting(cluster, { nodes, pollTimeoutMs: 60_000 })
  onTestFinished(() => db.close())
  return { db, refusals: () => refusals }
}

describe.each(Object.entries(READS))('%s', (_, read) => {
  test.each([
    ['XX000', 'Unable to check out process from the pool due to timeout'],
    ['58000', 'could not get connection from the pool'],
    ['08P01', 'query_wait_timeout'],
  ])('is rerouted after %s: %s', async (code, message) => {
    const { db, refusals } = await openWithRelay(code, message)

    expect((await read(db.session())).rows).toEqual([{ refused: 1 }])
    expect(refusals()).toBeGreaterThan(0)
  })

  test.each([
    ['58000', 'pool statement timeout'],
    ['08P01', 'transaction timeout'],
    ['25P04', 'a translated message'],
  ])('fails after the timeout %s: %s', async (code, message) => {
    const { db, refusals } = await openWithRelay(code, message)

    await expect(read(db.session())).rejects.toMatchObject({ code, message })
    expect(refusals()).toBe(1)
  })
})
