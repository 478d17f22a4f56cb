/** The replica is down, and a lock keeps each read that reaches the primary there. */
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { newId, REPLICA, type Servers, WHERE } from '../../orm/servers.ts'
import { DRIVERS } from '../../rules/table/drivers.ts'
import { lock } from '../../support/locks.ts'
import { runGuide } from './guide.ts'

const FLOOD = 30
const POOL_SIZE = 10
const MAX_IN_FLIGHT = 2
const SQL = {
  postgres: {
    blocked: "SELECT pid AS id FROM pg_stat_activity WHERE wait_event_type = 'Lock'",
  },
  mysql: {
    blocked: "SELECT id AS id FROM information_schema.processlist WHERE state LIKE 'Waiting for table%'",
  },
}

type Read = (db: Tidemark) => Promise<unknown>

export function testProtection(servers: Servers): void {
  const { query, checkOut } = DRIVERS[servers.engine]
  const sql = SQL[servers.engine]
  const blocked = () => servers.cluster.query('primary', sql.blocked)
  const insert = () => `INSERT INTO notes VALUES (${newId()})`

  const singleRead: Read = db => query(db.replica.pool, WHERE)
  const readOnlyTransaction: Read = db => inTransaction(db.replica.pool, 'START TRANSACTION READ ONLY', WHERE)
  const plainTransaction: Read = db => inTransaction(db.replica.pool, 'BEGIN', WHERE)

  beforeAll(async () => {
    await servers.cluster.kill(REPLICA)
    return () => servers.cluster.start(REPLICA)
  })

  async function inTransaction(pool: unknown, begin: string, text: string) {
    const client = await checkOut(pool)
    await client.query(begin)
    return client.query(text).finally(() => client.query('COMMIT').finally(client.release))
  }

  async function openLocked(changes = {}) {
    const db = await runGuide<Tidemark>(servers, 'maxInFlight', { changes, result: 'db' })
    await Promise.all([singleRead(db), query(db.primary.pool, insert())])

    const reads: Promise<unknown>[] = []
    const unlock = await lock(servers, 'here')
    onTestFinished(async () => void (await Promise.all([unlock(), ...reads])))

    /** Each read has a user of its own. Resolves once the primary has `total` reads. */
    async function flood(read: Read, total: number, count = FLOOD) {
      const readAsNewUser = async () => db.session().run(() => read(db))
      for (let n = 0; n < count; n++) reads.push(readAsNewUser().catch(() => {}))
      await expect.poll(blocked).toHaveLength(total)
    }
    return { db, flood }
  }

  test.for([
    ['single reads', singleRead, MAX_IN_FLIGHT],
    ['read-only transactions', readOnlyTransaction, POOL_SIZE],
    ['plain transactions', plainTransaction, POOL_SIZE],
  ] as const)('writes continue under a flood of %s', async ([, read, limit]) => {
    const { db, flood } = await openLocked()
    await flood(read, limit)

    await query(db.primary.pool, insert())
    await inTransaction(db.primary.pool, 'BEGIN', insert())

    expect(await blocked()).toHaveLength(limit)
  })

  test('the limit also holds with latest', async () => {
    const { db, flood } = await openLocked({ "'read-your-writes', secret": "'latest'" })
    await flood(singleRead, MAX_IN_FLIGHT)

    await query(db.primary.pool, insert())

    expect(await blocked()).toHaveLength(MAX_IN_FLIGHT)
  })

  test('under both floods, a write waits for no read', async () => {
    const { db, flood } = await openLocked()
    await flood(plainTransaction, POOL_SIZE, POOL_SIZE)
    await flood(singleRead, POOL_SIZE)

    await query(db.primary.pool, insert())

    expect(await blocked()).toHaveLength(POOL_SIZE)
  })
}
