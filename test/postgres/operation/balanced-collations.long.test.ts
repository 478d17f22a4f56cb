/** Behind a balanced address, the monitor sees only one server. So each new connection is compared with the primary. */
import { expect, onTestFinished, test } from 'vitest'
import { tidemark } from '../../../src/engines/postgres/index.js'
import { startCluster } from '../../../src/testing/index.js'
import { portOf, until, withPort } from '../../support/database.js'
import { PATIENT } from '../../support/objects-page.js'
import { tcpProxy } from '../../support/tcp-proxy.js'

test('a server with another collation version serves no read, although the monitor is connected to another', async () => {
  await using cluster = await startCluster({ replicas: 2 })
  const [, same, differing] = cluster.urls.map(portOf)
  // Another C library would need another system image, so only its version number is imitated.
  await cluster.query(
    'primary',
    `ALTER FUNCTION pg_collation_actual_version RENAME TO real_collation_version;
     CREATE FUNCTION pg_catalog.pg_collation_actual_version(oid) RETURNS text STABLE LANGUAGE sql
       AS $$ SELECT CASE inet_server_port() WHEN ${differing} THEN '2.99' ELSE '2.36' END $$;
     CREATE COLLATION words FROM "C"; CREATE TABLE names (name text COLLATE words)`,
  )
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
