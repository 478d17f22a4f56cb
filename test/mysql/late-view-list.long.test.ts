/** A read may run twice only if it names no view. On a busy server, the list of views arrives after the read was sent. */
import { once } from 'node:events'
import type { Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { AWAITED_MS } from '../../src/engines/mysql/connections/catalog/code-watch.ts'
import { type Cluster, startMysqlCluster } from '../../src/testing/index.ts'
import { portOf, until, withPort } from '../support/database.ts'
import { lock, untilBlocked } from '../support/locks.ts'
import { describeFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { BEYOND_PATIENCE_MS } from '../support/patience.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'
import { open, runAll } from './open-database.ts'

/** Opens a database whose first list of views is held back until `deliverLate()`. */
async function openWithLateList(cluster: Cluster) {
  const relay = await tcpProxy(portOf(cluster.url('primary')))
  onTestFinished(() => relay.close())
  let held: Socket | undefined
  relay.onRequest = (chunk, upstream) => {
    if (chunk.includes('EXECUTE tidemark_code')) held ??= upstream.pause()
  }

  async function deliverLate(): Promise<void> {
    await until(() => held !== undefined, 'the list is requested')
    // Tidemark's timer is older and shorter, so it fires first on any machine.
    await sleep(2 * AWAITED_MS)
    await once(held!.resume(), 'data')
  }

  const primary = withPort(cluster.url('primary'), relay.port)
  const { db } = await open(cluster, { primary, failoverWaitMs: BEYOND_PATIENCE_MS })
  return { db, deliverLate }
}

describeFlavor('mysql', 'a late list of views', () => {
  let cluster: Cluster
  beforeAll(async () => {
    cluster = await startMysqlCluster({ flavor: 'mysql', replicas: 0 })
    await runAll(cluster, 'primary', 'CREATE TABLE notes (id int)', 'CREATE VIEW drafts AS SELECT id FROM notes')
  }, MYSQL_START_MS)
  afterAll(() => cluster?.close())

  test("after a crash, a client's read of a table is retried, and its read of a view is not", async () => {
    const servers = { cluster, engine: 'mysql' } as const
    const { db, deliverLate } = await openWithLateList(cluster)
    const reads = ['SELECT id FROM notes', 'SELECT id FROM drafts']
    const clients = await Promise.all(reads.map(() => db.pool.promise().getConnection()))
    const unlock = await lock(servers, 'notes')

    const ended = Promise.allSettled(clients.map((client, at) => client.query(reads[at]!).finally(() => client.release())))
    await deliverLate()
    await untilBlocked(servers, reads)
    await cluster.kill('primary')
    await Promise.all([unlock(), cluster.start('primary')])

    expect(await ended).toMatchObject([{ status: 'fulfilled' }, { status: 'rejected' }])
  })
})
