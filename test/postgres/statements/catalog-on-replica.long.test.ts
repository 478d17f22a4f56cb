/** A replica computes the catalog's fingerprint in the primary's place, but only while it has the primary's commits. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { NameList } from '../../../src/engines/postgres/statement/index.ts'
import { fingerprintSelect } from '../../../src/engines/postgres/statement/watch/fingerprint-query.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { changed, clientOf, proxyOf, servedBy } from '../../proxy/fixtures.ts'
import { NEVER_STUCK, openDatabase } from '../../support/database.ts'
import { BEYOND_PATIENCE_MS, PATIENCE_MS } from '../../support/patience.ts'

const SCHEMA = `
  CREATE EXTENSION pg_stat_statements;
  CREATE TABLE visits (id serial);
  CREATE FUNCTION tide() RETURNS int LANGUAGE sql AS 'SELECT 1'`
const READ = 'SELECT tide()'
const FINGERPRINTS = "SELECT FROM pg_stat_statements WHERE query LIKE '%hashtext(version)%'"
/** On a loaded machine a replica may be too slow, and is then not asked for several seconds. */
const PATIENTLY = { timeout: 4 * PATIENCE_MS, interval: 100 }
/** After several statement timeouts it is not asked for minutes, so only a new reader would ask it. */
const WRITES_PER_READER = 100

let cluster: Cluster

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { shared_preload_libraries: 'pg_stat_statements' } })
  await cluster.query('primary', SCHEMA)
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

/** Each resolves to a function that runs the read at any lag, and returns the server's name and the reason. */
const READERS = {
  async library() {
    const db = await openDatabase(cluster, NEVER_STUCK)
    onTestFinished(() => db.close())
    return async () => {
      const session = db.session()
      await session.query(READ)
      return `${session.lastOutcome?.node}: ${session.lastOutcome?.reason}`
    }
  },
  async proxy() {
    const { port } = await proxyOf({ nodes: cluster.urls })
    const client = await clientOf(changed(cluster.url('primary'), { port }))
    await client.query("SET tidemark.guarantee = 'eventual'")
    return () => servedBy(client, READ)
  },
}

test("a replica's fingerprint equals the primary's", async () => {
  const select = fingerprintSelect(new NameList(['visits', 'tide'], ['visits']))
  await cluster.query('primary', 'VACUUM FREEZE pg_proc')
  await cluster.caughtUp()

  const onPrimary = await cluster.query('primary', select)
  expect(onPrimary).toMatchObject([{ objects: 3 }])
  expect(await cluster.query('replica-1', select)).toEqual(onPrimary)
})

test.each(Object.entries(READERS))(
  'the %s asks a replica for the fingerprint, and notices a migration that the replica lacks',
  { timeout: BEYOND_PATIENCE_MS },
  async (_, open) => {
    await cluster.query('primary', 'ALTER FUNCTION tide VOLATILE')
    await cluster.caughtUp()
    await cluster.query('replica-1', 'SELECT pg_stat_statements_reset()')
    let read = await open()
    let writes = 0

    const fingerprintsAfterWrite = async () => {
      if (++writes % WRITES_PER_READER === 0) read = await open()
      await read()
      await cluster.query('primary', 'INSERT INTO visits DEFAULT VALUES')
      return cluster.query('replica-1', FINGERPRINTS)
    }
    await expect.poll(fingerprintsAfterWrite, PATIENTLY).not.toHaveLength(0)
    expect(await read()).toMatch(/^primary/)

    await cluster.pause('replica-1')
    onTestFinished(() => cluster.resume('replica-1'))
    await cluster.query('primary', 'ALTER FUNCTION tide STABLE')
    // The read is now offered to the replica, which refuses it for its older function.
    await expect.poll(read).toMatch(/: behind$|was_replaced/)

    await cluster.resume('replica-1')
    await expect.poll(read).toMatch(/^replica/)
  },
)
