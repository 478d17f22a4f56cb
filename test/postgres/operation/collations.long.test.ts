/** A replica whose libraries sort text differently serves reads only while the database uses none of their collations. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { tidemark } from '../../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { portOf, until, withPort } from '../../support/database.ts'
import { PATIENT } from '../../support/objects-page.ts'
import { tcpProxy } from '../../support/tcp-proxy.ts'

let cluster: Cluster
let same: number
let differing: number

async function migrate(sql: string): Promise<void> {
  await cluster.query('primary', sql)
  await cluster.caughtUp()
}

beforeAll(async () => {
  cluster = await startCluster({ replicas: 2 })
  same = portOf(cluster.urls[1])
  differing = portOf(cluster.urls[2])
  // Other libraries would need another system image, so only their version numbers are imitated.
  await migrate(
    `ALTER FUNCTION pg_collation_actual_version RENAME TO real_collation_version;
     CREATE FUNCTION pg_catalog.pg_collation_actual_version(oid) RETURNS text STABLE LANGUAGE sql
       AS $$ SELECT CASE inet_server_port() WHEN ${differing} THEN '2.99' ELSE '2.36' END $$`,
  )
})
afterAll(() => cluster?.close())

test.for(['unicode', 'und-x-icu'])('a replica leaves while a later migration uses %s', async collation => {
  const [primary, ...replicas] = cluster.urls
  await using db = await tidemark({ ...PATIENT, primary, replicas, logger: { warn() {} } })
  async function problems() {
    await db.wake()
    return db.status().map(({ problem }) => problem)
  }
  expect(await problems()).toEqual([undefined, undefined, undefined])

  await migrate(`CREATE TABLE slugs (slug text); CREATE INDEX by_slug ON slugs (slug COLLATE "${collation}")`)
  const found = expect.stringContaining(`version 2.99 of the collation "${collation}", and the primary has 2.36`)
  await expect.poll(problems).toEqual([undefined, undefined, found])

  await migrate('DROP TABLE slugs')
  await expect.poll(problems).toEqual([undefined, undefined, undefined])
})

// Behind a balanced address, the monitor sees only one server. So each new connection is compared with the primary.
test('a server with another collation version serves no read, although the monitor is connected to another', async () => {
  await cluster.query('primary', 'CREATE COLLATION words FROM "C"; CREATE TABLE names (name text COLLATE words)')
  onTestFinished(() => migrate('DROP COLLATION words CASCADE'))
  await cluster.caughtUp()

  const balancer = await tcpProxy(same)
  onTestFinished(() => balancer.close())
  const replicas = [{ url: withPort(cluster.urls[1], balancer.port), balanced: true }]
  const log: string[] = []
  const logger = { warn: (line: string) => log.push(line) }
  await using db = await tidemark({ ...PATIENT, primary: cluster.urls[0], replicas, logger })
  const read = async () => (await db.eventual.query('SELECT inet_server_port() AS port')).rows[0].port
  await until(async () => (await read()) === same, 'the balanced address serves')

  /** The pool must open more connections for these. */
  async function readAtOnce(): Promise<number[]> {
    const ports = await Promise.all([1, 2, 3, 4].map(read))
    expect(ports).not.toContain(differing)
    return ports
  }

  balancer.target = differing
  await until(() => readAtOnce().then(() => /2\.99.*2\.36/.test(log.join())), 'the difference is logged')

  // The next poll puts the address to use again, with every connection that the pool has kept.
  balancer.target = same
  await until(async () => (await readAtOnce()).every(port => port === same), 'the address serves again')
})
