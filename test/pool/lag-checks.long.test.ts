/** A lag check of the read pool, where no replica may serve ordinary reads. `test/rules/two-pools` has the usual case. */
import { expect, onTestFinished, test } from 'vitest'
import { tidemark as onMysql } from '../../src/engines/mysql/index.ts'
import { tidemark as onPostgres, type Tidemark } from '../../src/engines/postgres/index.ts'
import { Link } from '../../src/testing/network/link.ts'
import { describeEachEngine, REPLICA } from '../orm/servers.ts'
import { DRIVERS } from '../rules/table/drivers.ts'
import { portOf, until, withPort } from '../support/database.ts'

const LAG_CHECK = { postgres: 'SELECT 1 AS standby WHERE pg_is_in_recovery()', mysql: 'SHOW REPLICA STATUS' }

describeEachEngine(
  'a lag check',
  servers => {
    const { engine } = servers
    const driver = DRIVERS[engine]
    const answerer = (rows: readonly unknown[]) => (rows.length === 1 ? REPLICA : 'primary')
    const check = async (db: Tidemark) => answerer(await driver.query(db.replica.pool, LAG_CHECK[engine]))

    async function open(replicas: readonly unknown[]): Promise<Tidemark> {
      const tidemark = (engine === 'mysql' ? onMysql : onPostgres) as typeof onPostgres
      const { waitForCatalog: _, ...usual } = servers.options()
      const db = await tidemark({ ...(usual as object), primary: servers.cluster.url('primary'), replicas } as never)
      onTestFinished(() => db.close())
      return db
    }

    /** An address that leads each new connection to its present `node`. */
    async function addressOf(node: string) {
      const link: Link = await Link.open(() => portOf(servers.cluster.url(address.node)))
      onTestFinished(() => link.close())
      const address = { node, link, url: withPort(servers.cluster.url(REPLICA), link.port) }
      return address
    }

    test('is answered by the primary behind a balanced address, also for a checked-out client', async () => {
      const { url } = await addressOf('primary')
      const db = await open([{ url, balanced: true }])
      const client = await driver.checkOut(db.replica.pool)
      const ofClient = await client.query(LAG_CHECK[engine]).finally(client.release)

      expect([await check(db), answerer(ofClient)]).toEqual(['primary', 'primary'])
    })

    test('is answered if the address has led the monitor to a replica, and now leads to the primary', async () => {
      const address = await addressOf(REPLICA)
      const db = await open([{ url: address.url, balanced: true }])
      address.node = 'primary'

      expect(await Promise.all(Array.from({ length: 8 }, () => check(db)))).toContain('primary')
    })

    test('returns to the replica once the address no longer leads to the primary', async () => {
      const address = await addressOf('primary')
      const db = await open([{ url: address.url, balanced: true }])
      expect(await check(db)).toBe('primary')

      address.node = REPLICA
      await expect.poll(() => check(db)).toBe(REPLICA)
    })

    test('prefers a replica to the primary', async () => {
      const { url } = await addressOf('primary')
      const db = await open([{ url, balanced: true }, servers.cluster.url(REPLICA)])

      expect(await Promise.all([check(db), check(db), check(db)])).toEqual([REPLICA, REPLICA, REPLICA])
    })

    test('is answered by a replica that is skipped for its settings', async () => {
      const db = await open([Object.assign(new URL(servers.cluster.url(REPLICA)), { pathname: '/other' }).href])
      await until(() => db.status().some(({ problem }) => problem?.includes('"other"')), 'the replica is skipped')

      expect(await check(db)).toBe(REPLICA)
    })

    test("fails with the connection's error if no server is behind the address", async () => {
      const { link, url } = await addressOf(REPLICA)
      const db = await open([url])
      expect(await check(db)).toBe(REPLICA)

      await link.close()
      await expect(check(db)).rejects.not.toThrow('ladder')
      await expect.poll(() => check(db).catch(({ code }) => code)).toBe('ECONNREFUSED')
    })
  },
  () => ['CREATE DATABASE other'],
)
