/** While replicas lag or fail, and the primary is full, Tidemark fails and delays nothing that plain pools serve. */
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { QUIET } from '../../proof/parity/way.ts'
import { BadDay, BURST, POOL_SIZE, WRITES } from '../../proof/pressure/bad-day.ts'
import { openDatabase, wrap } from '../../proof/pressure/drivers.ts'
import { CURRENT_REPLICA, Servers } from '../../proof/pressure/servers.ts'
import { MAX_BEGUN } from '../../src/core/fairness/read-backlog.ts'
import { fastest } from '../../src/index.ts'
import { Link } from '../../src/testing/network/link.ts'
import { portOf, SECRET, withPort } from '../support/database.ts'
import { describeFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { until } from '../support/until.ts'

const MAX_CONNECTIONS = 48
const READ_POOL_SIZE = 60

function testFullPrimary(engine: 'postgres' | 'mysql') {
  let servers: Servers

  beforeAll(async () => {
    servers = await Servers.start(engine, { hasPooler: false, maxConnections: MAX_CONNECTIONS })
    return () => servers.close()
  }, MYSQL_START_MS)

  test.each([
    { name: 'a plain pool' },
    { name: 'the default', options: {} },
    { name: 'the default with sessions', options: {}, hasSessions: true },
  ])('reads wait only for the writes ahead of them: $name', async ({ options, hasSessions }) => {
    await using day = await BadDay.open(servers, options)
    const waitedFor = await day.readsInBacklog({ hasSessions })

    expect(Math.min(...waitedFor)).toBeGreaterThanOrEqual(WRITES - POOL_SIZE)
    // A read that the server is slow to run sees later writes too.
    expect(waitedFor.filter(writes => writes > WRITES).length).toBeLessThan(POOL_SIZE)
  })

  test('only a part of a burst of reads begins at once, and all are answered', async () => {
    await using day = await BadDay.open(servers, {})
    expect(await day.burst()).toBeGreaterThanOrEqual(BURST - 2 * MAX_BEGUN)
  })

  async function poolsWithoutReplica() {
    const primary = servers.url('primary')
    const link = await Link.open(() => portOf(servers.url(CURRENT_REPLICA)))
    const replica = withPort(servers.url(CURRENT_REPLICA), link.port)
    const config =
      engine === 'mysql' ? { uri: replica, connectionLimit: READ_POOL_SIZE } : { connectionString: replica, max: READ_POOL_SIZE }
    const ladder = [fastest({ maxInFlight: 2 })]
    const options = { guarantee: 'read-your-writes', ladder, secret: SECRET, logger: QUIET, pollTimeoutMs: PATIENCE_MS }
    const db = await openDatabase({ engine, primary, replica, size: POOL_SIZE }, { primary, replicas: [{ config }], ...options })
    onTestFinished(() => db.close())

    await link.close()
    return { writer: wrap(engine, db.primary.pool), reader: wrap(engine, db.replica.pool, 'START TRANSACTION READ ONLY') }
  }

  test("a dead replica's transactions use the primary's room, leave its last connections, and can read beside themselves", async () => {
    const { writer, reader } = await poolsWithoutReplica()
    const read = 'SELECT count(*) FROM carts'
    const written = Promise.withResolvers<void>()
    let begun = 0

    const report = () =>
      reader.transaction(async query => {
        await query(read)
        begun++
        await written.promise
        await reader.query(read)
      })
    const reports = Promise.all(Array.from({ length: READ_POOL_SIZE }, report))
    reports.catch(written.reject)
    written.promise.catch(() => {})

    const connected =
      engine === 'mysql'
        ? 'SELECT count(*) AS n FROM information_schema.processlist'
        : 'SELECT count(*) AS n FROM pg_stat_activity WHERE datid IS NOT NULL'
    const isNearlyFull = async () => Number((await servers.admin.query(connected))[0]!.n) >= 0.68 * MAX_CONNECTIONS
    await until(isNearlyFull, 'the read pool has grown')

    const allBegun = Promise.withResolvers<void>()
    let writing = 0
    const write = () =>
      writer.transaction(async query => {
        await query(`INSERT INTO carts VALUES (${servers.newId()})`)
        if (++writing === POOL_SIZE) allBegun.resolve()
        await allBegun.promise
      })
    await Promise.all(Array.from({ length: POOL_SIZE }, write)).finally(written.resolve)

    expect(begun).toBeGreaterThan(2 * POOL_SIZE)
    await reports
  })
}

describe('a full primary', () => {
  describe('on PostgreSQL', () => testFullPrimary('postgres'))
  describeFlavor('mysql', 'without a pooler', () => testFullPrimary('mysql'))
})
