import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import type pg from 'pg'
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { type TidemarkConfig, tidemark } from '../../../src/engines/postgres/index.ts'
import { readYourWrites } from '../../../src/http/node.ts'
import { fastest, primary, replica, wait } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { SECRET, until } from '../../support/database.ts'
import { PATIENCE_MS } from '../../support/patience.ts'
import { whilePaused } from '../../support/replicas.ts'

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'CREATE TABLE orders (id int)')
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())
afterEach(() => void vi.unstubAllEnvs())

async function open(config: Partial<TidemarkConfig>) {
  const log: string[] = []
  const logger = { warn: (line: string) => void log.push(line) }
  const db = await tidemark({ nodes: [...cluster.urls], waitForCatalog: true, pollTimeoutMs: PATIENCE_MS, logger, ...config })
  onTestFinished(() => db.close())
  return { db, log }
}

test('the default is latest, and needs no secret in production', async () => {
  vi.stubEnv('NODE_ENV', 'production')
  const { db, log } = await open({})

  expect([db.session().guarantee, log]).toEqual(['latest', []])
})

test('a health check without a session asks the primary, unless it names a replica', async () => {
  const { db } = await open({ ladder: [replica(), wait({ budgetMs: PATIENCE_MS }), primary()], guarantee: 'latest' })
  const CHECK = 'SELECT pg_is_in_recovery() AS standby'
  const isStandby = async (result: Promise<pg.QueryResult>): Promise<boolean> => (await result).rows[0].standby
  await until(() => isStandby(db.pool.query(`/* tidemark: replica */ ${CHECK}`)), 'the replica serves')

  const client = await db.pool.connect()
  onTestFinished(() => client.release())
  expect([await isStandby(db.pool.query(CHECK)), await isStandby(client.query(CHECK))]).toEqual([false, false])
  expect(await isStandby(db.replica.pool.query(CHECK))).toBe(true)
})

test.each([1, 2])('with %i servers, a lone SET is accepted only if connections have that value anyway', async servers => {
  const { db } = await open({ nodes: cluster.urls.slice(0, servers), pool: { options: '-c TimeZone=Europe/Oslo' } })
  db.pool.on('connect', client => void client.query("SET app.tenant = 'shop'"))
  const zone = ["SET TIME ZONE 'Europe/Oslo'", "set session timezone to 'europe/oslo';"]
  const others = ["SET statement_timeout = '0s'", 'SET ROLE NONE; SET "app"."tenant" = shop']

  for (const text of [...zone, ...others]) await db.pool.query(text)

  const changes = ["SET TIME ZONE 'UTC'", `${zone[0]}; SET ROLE postgres`, 'SET "app"."tenant" = other', 'SET seed = 0']
  for (const text of changes) await expect(db.pool.query(text), text).rejects.toMatchObject({ code: 'TIDEMARK_CONFIGURATION' })
  await expect(db.pool.query('SET nonsense = 1')).rejects.toMatchObject({ code: '42704' })
  expect((await db.pool.query("SELECT current_setting('app.tenant') AS tenant")).rows).toEqual([{ tenant: 'shop' }])
})

test("a lone SET of the writer's value is refused by the read pool, whose hooks may set another", async () => {
  const { db } = await open({ pool: { options: '-c TimeZone=Europe/Oslo' } })
  db.replica.pool.on('connect', client => void client.query("SET TIME ZONE 'Asia/Tokyo'"))
  await db.pool.query('DELETE FROM orders')

  await expect(db.replica.pool.query("SET TIME ZONE 'Europe/Oslo'")).rejects.toMatchObject({ code: 'TIDEMARK_CONFIGURATION' })
})

test.each<Partial<TidemarkConfig>>([{ preset: 'fastest' }, { ladder: [fastest()] }])('%o chooses no guarantee', async config => {
  const { db } = await open(config)
  await whilePaused(cluster, async () => {
    await db.primary.pool.query('INSERT INTO orders VALUES (7)')
    expect((await db.replica.pool.query('SELECT FROM orders WHERE id = 7')).rowCount).toBe(1)
    await db.primary.pool.query('DELETE FROM orders')
  })

  expect(db.session().guarantee).toBe('latest')
})

test('regions without a guarantee are refused', async () => {
  const opened = tidemark({ region: 'eu', regions: { eu: { primary: cluster.url('primary') } }, secret: SECRET })

  await expect(opened).rejects.toThrow("Set guarantee: 'read-your-writes'")
})

test.each(['read-your-writes', 'latest'] as const)(
  'a program that names %s has chosen, so its secret is not logged',
  async guarantee => {
    const { db, log } = await open({ guarantee, secret: SECRET })

    expect([db.session().guarantee, log]).toEqual([guarantee, []])
  },
)

/** Whether a POST gets a token that processes with sessions need, although it has written nothing before its headers. */
async function getsToken(config: Partial<TidemarkConfig>, path: '/stream' | '/redirect'): Promise<boolean> {
  const { db } = await open(config)
  const server = createServer(
    readYourWrites(db)(async (req, res) => {
      await db.pool.query('SELECT * FROM orders')
      if (req.url === '/redirect') res.writeHead(303, { location: '/', 'content-length': 0 })
      else res.write('begun')
      res.end()
    }),
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close().closeAllConnections())

  const { port } = server.address() as AddressInfo
  const response = await fetch(`http://127.0.0.1:${port}${path}`, { method: 'POST', redirect: 'manual' })
  await response.arrayBuffer()
  return response.headers.getSetCookie().length > 0
}

test.each(['/stream', '/redirect'] as const)('with a secret, %s carries a token as with sessions', async path => {
  expect(await getsToken({ secret: SECRET, guarantee: 'read-your-writes' }, path)).toBe(true)
  expect(await getsToken({ secret: SECRET }, path)).toBe(true)
  expect(await getsToken({ secret: SECRET, guarantee: 'latest' }, path)).toBe(true)

  expect(await getsToken({}, path)).toBe(false)
})
