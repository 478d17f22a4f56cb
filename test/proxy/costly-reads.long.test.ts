/** The rule of `test/rules/costly-reads.long.test.ts` on one connection, where no login gives the replica time to catch up. */
import { expect, onTestFinished, test } from 'vitest'
import { startCluster } from '../../src/testing/index.ts'
import { portOf } from '../support/database.ts'
import { until } from '../support/until.ts'
import { clientOf, NOTES, proxyOf } from './fixtures.ts'

const LAG_MS = 300
const REPORT = 'select inet_server_port() as port, pg_sleep(2) from notes where id = $1'

test('a costly read waits for a lagging replica, and sees the write before it', async () => {
  const cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off' } })
  onTestFinished(() => cluster.close())
  await cluster.query('primary', NOTES)
  await cluster.caughtUp()
  await cluster.lag('replica-1', LAG_MS)

  const proxy = await proxyOf({ nodes: cluster.urls, waitForCatalog: true })
  const client = await clientOf(proxy.url)
  let runs = 0

  // The first runs show the cost. They may also wait for the catalog and a connection, during which the replica catches up.
  await until(async () => {
    const { id } = (await client.query('insert into notes default values returning id')).rows[0]
    const { rows } = await client.query(REPORT, [id])

    expect(rows).toHaveLength(1)
    return ++runs > 2 && rows[0].port === portOf(cluster.url('replica-1'))
  }, 'the replica serves the report')
})
