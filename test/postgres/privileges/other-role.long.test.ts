/** The application's user has the privileges of `tidemark grants`, and switches to a role without them, as for row-level security. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { BARE, DIMENSIONS } from '../../../proof/environments/environments.ts'
import { Network } from '../../../proof/environments/network.ts'
import { whyMissing } from '../../../proof/environments/programs.ts'
import { grantsFor } from '../../../src/engines/postgres/server/grants/grants.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting } from '../../support/database.ts'

const SAVE = 'INSERT INTO notes VALUES ($1)'
const FIND = 'SELECT current_user::text AS role, count(*)::int AS count FROM notes WHERE id = $1'
const SCHEMA = `
  CREATE ROLE tenant;
  CREATE ROLE app LOGIN PASSWORD 'secret' IN ROLE tenant;
  CREATE TABLE notes (id int);
  GRANT SELECT, INSERT ON notes TO tenant;
  CREATE FUNCTION log_in() RETURNS void LANGUAGE plpgsql AS 'BEGIN SET LOCAL ROLE tenant; END';
  CREATE FUNCTION stay_logged_in() RETURNS void LANGUAGE plpgsql AS 'BEGIN SET ROLE tenant; END'`
const SWITCHES = [
  { text: 'SET LOCAL ROLE tenant' },
  { text: 'SELECT set_config($1, $2, true)', values: ['role', 'tenant'] },
  { text: 'SELECT log_in()' },
]
const SESSION_SWITCHES = [
  { text: 'SET ROLE tenant' },
  { text: 'SELECT set_config($1, $2, false)', values: ['role', 'tenant'] },
  { text: 'SELECT stay_logged_in()' },
]

let cluster: Cluster
let lastId = 0

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', SCHEMA)
  await cluster.query('primary', grantsFor(['app']))
})
afterAll(() => cluster?.close())

for (const pooler of DIMENSIONS.pooler) {
  const environment = { ...BARE, pooler }
  const missing = whyMissing(environment)
  if (missing !== undefined) console.warn(`test/postgres/privileges/other-role.long.test.ts: ${missing}`)

  const checkOut = async (guarantee: 'read-your-writes' | 'monotonic-reads') => {
    const network = new Network(environment, { app: 'secret' })
    onTestFinished(() => network.close())
    const nodes = []
    for (const name of cluster.nodes) {
      const url = new URL(await network.toServer(cluster.url(name)))
      nodes.push({ name, url: Object.assign(url, { username: 'app', password: 'secret' }).href })
    }

    await cluster.caughtUp()
    const db = await openWaiting(cluster, { nodes, guarantee, pollTimeoutMs: 60_000, connectTimeoutMs: 60_000 })
    onTestFinished(() => db.close())

    const session = db.session()
    const client = await session.pool.connect()
    onTestFinished(() => client.release())
    return { session, client }
  }

  describe.skipIf(missing)(`pooler: ${pooler}`, () => {
    test.each(SWITCHES)('a transaction with monotonic reads commits after $text', async change => {
      const { client } = await checkOut('monotonic-reads')
      const id = ++lastId

      await client.query('BEGIN')
      await client.query(change)
      await client.query(SAVE, [id])
      expect((await client.query(FIND, [id])).rows).toEqual([{ role: 'tenant', count: 1 }])
      await client.query('COMMIT')

      expect((await client.query(FIND, [id])).rows).toEqual([{ role: 'app', count: 1 }])
    })

    test.each(['READ COMMITTED', 'REPEATABLE READ'])('a replica serves monotonic reads as the role, in %s', async level => {
      const { session, client } = await checkOut('monotonic-reads')

      await client.query(`BEGIN READ ONLY, ISOLATION LEVEL ${level}`)
      await client.query('SET LOCAL ROLE tenant')
      expect((await client.query(FIND, [0])).rows).toEqual([{ role: 'tenant', count: 0 }])
      expect(session.lastOutcome?.node).toBe('replica-1')
      expect((await client.query(FIND, [0])).rows).toEqual([{ role: 'tenant', count: 0 }])
      await client.query('COMMIT')
    })

    // In transaction mode, no pool can keep a role from one transaction to the next.
    if (pooler === 'transaction') return

    test.each(SESSION_SWITCHES)('a transaction begins right after $text', async change => {
      const { client } = await checkOut('read-your-writes')

      await client.query(change)
      await client.query('BEGIN')
      expect((await client.query(FIND, [0])).rows).toEqual([{ role: 'tenant', count: 0 }])
      await client.query('COMMIT')
    })

    test('a client reads and writes after SET ROLE, and its writes get a position', async () => {
      const { session, client } = await checkOut('read-your-writes')
      const id = ++lastId

      await client.query('SET ROLE tenant')
      await client.query(SAVE, [id])
      expect(session.history.uncertain).toBe(false)

      await client.query('BEGIN')
      await client.query(SAVE, [id])
      await client.query('COMMIT')
      expect((await client.query(FIND, [id])).rows).toEqual([{ role: 'tenant', count: 2 }])
    })
  })
}
