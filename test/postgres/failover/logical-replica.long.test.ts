/** A list of servers in any order has the primary and a logical replica, which accepts writes too: who gets them? */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { tidemark } from '../../../src/engines/postgres/index.ts'
import { openProxy } from '../../../src/proxy/open-proxy.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { RawClient } from '../../proxy/raw-client.ts'
import { portOf } from '../../support/database.ts'
import { PATIENCE_MS } from '../../support/patience.ts'

const SAVE = "INSERT INTO orders DEFAULT VALUES RETURNING current_setting('port') AS port"

let source: Cluster
let copy: Cluster

beforeAll(async () => {
  source = await startCluster({ replicas: 0, password: 'pw', settings: { wal_level: 'logical' } })
  copy = await startCluster({ replicas: 0, password: 'pw' })
  for (const each of [source, copy]) await each.query('primary', 'CREATE TABLE orders (id int)')
  await source.query('primary', 'CREATE PUBLICATION everything FOR ALL TABLES')
  await copy.query('primary', `CREATE SUBSCRIPTION reports CONNECTION '${source.url('primary')}' PUBLICATION everything`)
})
afterAll(() => Promise.all([source?.close(), copy?.close()]))

/** Opens the library and the proxy. Returns a function that writes through both, and gives each server's port or the error. */
async function openBoth(): Promise<() => Promise<string[]>> {
  const nodes = [copy.url('primary'), source.url('primary')]
  const options = { nodes, pollTimeoutMs: PATIENCE_MS, failoverWaitMs: 100, logger: { warn() {} } }
  const db = await tidemark(options)
  onTestFinished(() => db.close())
  const proxy = await openProxy({ ...options, port: 0 })
  onTestFinished(() => proxy.close())

  const byLibrary = async () => (await db.pool.query(SAVE)).rows[0].port
  const byProxy = async () => (await RawClient.open(proxy.url)).value(SAVE)
  return () => Promise.all([byLibrary, byProxy].map(write => write().catch(error => error.message)))
}

const onPrimary = () => Array(2).fill(String(portOf(source.url('primary'))))

test('the primary gets the writes, although the logical replica is listed first', async () => {
  const write = await openBoth()
  expect(await write()).toEqual(onPrimary())
})

test('a logical replica gets no writes while the primary is down at the start', async () => {
  await source.stop('primary')
  const write = await openBoth()
  expect(await write()).toEqual(Array(2).fill(expect.stringMatching(/may be a logical replica of.* If \S+ is the primary, run/)))

  await source.start('primary')
  await expect.poll(write).toEqual(onPrimary())
})
