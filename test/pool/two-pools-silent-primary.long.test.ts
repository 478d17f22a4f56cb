/** A client with a bearer token, who has written nothing, reads through the read pool while the primary does not answer. */

import pg from 'pg'
import { describe, expect, onTestFinished, test } from 'vitest'
import { tidemark as onMysql } from '../../src/engines/mysql/index.ts'
import { tidemark as onPostgres, type Tidemark } from '../../src/engines/postgres/index.ts'
import { describeEachEngine, expectOnReplica, newId, type Servers, WHERE } from '../orm/servers.ts'
import { DRIVERS } from '../rules/table/drivers.ts'
import { DEFAULT_POLL_TIMEOUT, until } from '../support/database.ts'
import { settled } from '../support/failover.ts'
import { partsOf } from '../support/inside.ts'
import { BEYOND_PATIENCE_MS, PATIENCE_MS } from '../support/patience.ts'
import { CHEAP_LOGINS, pgBouncerMissing, startPgBouncer } from '../support/pgbouncer.ts'

const BEARER = { request: { mayWrite: false, hasCredentials: true, isOver: false } }
const FRESH = { node: 'primary', freshness: 'fresh' }

async function open(servers: Servers, { primary = servers.cluster.url('primary'), max = 10, ...more } = {}) {
  const driver = DRIVERS[servers.engine]
  const tidemark = (servers.engine === 'mysql' ? onMysql : onPostgres) as typeof onPostgres
  // The driver's own timeout would end the wait for a new connection.
  const pool = servers.engine === 'mysql' ? { connectTimeout: BEYOND_PATIENCE_MS, connectionLimit: max } : { max }
  const db = await tidemark({ ...(servers.options(DEFAULT_POLL_TIMEOUT) as object), primary, pool, ...more } as never)
  onTestFinished(() => db.close())
  await expectOnReplica(db, () => driver.query(db.replica.pool, WHERE))

  async function inTransaction() {
    const client = await driver.checkOut(db.replica.pool)
    await client.query('START TRANSACTION READ ONLY')
    return client.query(WHERE).finally(() => client.query('COMMIT').finally(client.release))
  }

  async function asBearer(read = () => driver.query(db.replica.pool, WHERE)) {
    const session = db.session(undefined, BEARER)
    const [{ node }] = await session.run(read)
    return { node, freshness: session.freshness }
  }

  await expect.poll(() => asBearer()).toEqual(FRESH)
  return { db, driver, asBearer, inTransaction }
}

function untilMissed(db: Tidemark, polls: number): Promise<void> {
  const { cluster } = partsOf(db).core
  return until(() => cluster.primary.health.unanswered >= polls, `the primary has missed ${polls} polls`)
}

describeEachEngine('the read pool without an answer from the primary', servers => {
  async function whileFrozen<T>(work: () => Promise<T>): Promise<T> {
    await servers.cluster.freeze('primary')
    return work().finally(() => servers.cluster.thaw('primary'))
  }

  test('a stall makes no read stale', async () => {
    const { db, asBearer } = await open(servers)

    const reads = await whileFrozen(async () => {
      const early = asBearer()
      await untilMissed(db, 2)
      return [early, asBearer()]
    })

    expect(await Promise.all(reads)).toEqual([FRESH, FRESH])
  })

  test('a long silence gives the marked fallback, while db.pool and an author keep waiting', async () => {
    const { db, driver, asBearer, inTransaction } = await open(servers)
    const author = db.session()
    await author.run(() => driver.query(db.primary.pool, `INSERT INTO notes VALUES (${newId()})`))

    const { waiting, served } = await whileFrozen(async () => {
      const early = asBearer()
      const waiting = [asBearer(() => driver.query(db.pool, WHERE)), author.run(() => driver.query(db.replica.pool, WHERE))]
      const served = [await settled(early, 'the early read')]
      waiting.push(asBearer(() => driver.query(db.pool, WHERE)))
      served.push(await settled(asBearer(), 'a later read'), await settled(asBearer(inTransaction), 'a transaction'))
      return { waiting, served }
    })

    expect(served).toEqual(Array(3).fill({ node: 'replica', freshness: 'stale' }))
    expect(await Promise.all(waiting)).toEqual([FRESH, [{ node: 'primary' }], FRESH])
    await expect.poll(() => asBearer()).toEqual(FRESH)
  })

  test('a pool of one connection keeps its queue, except behind an author who waits for the primary', async () => {
    const { db, driver } = await open(servers, { max: 1 })
    const read = () => driver.query(db.replica.pool, WHERE)
    const author = db.session()
    await author.run(() => driver.query(db.primary.pool, `INSERT INTO notes VALUES (${newId()})`))

    const { waiting } = await whileFrozen(async () => {
      const waiting = author.run(read)
      expect(await settled(read(), "another user's read")).toEqual([{ node: 'replica' }])
      return { waiting }
    })
    expect(await waiting).toEqual([{ node: 'primary' }])

    // A slow poll would let the second caller pass.
    const patient = await open(servers, { max: 1, pollTimeoutMs: PATIENCE_MS })
    const first = await driver.checkOut(patient.db.replica.pool)
    const events: string[] = []
    const second = driver.query(patient.db.replica.pool, WHERE).then(() => events.push('second'))
    for (let count = 0; count < 5; count++) await first.query(WHERE)
    events.push('released')
    first.release()
    await second
    expect(events).toEqual(['released', 'second'])
  })

  if (servers.engine !== 'postgres') return

  describe.skipIf(pgBouncerMissing)(`behind PgBouncer ${pgBouncerMissing ?? ''}`.trim(), () => {
    test('a full pooler makes no read stale, however many polls are late', async () => {
      const settings = { ...CHEAP_LOGINS, default_pool_size: 2 }
      const pooler = await startPgBouncer(servers.cluster.url('primary'), { settings })
      onTestFinished(() => pooler.close())
      const { db, asBearer } = await open(servers, { primary: pooler.url })

      const holders = [new pg.Client(pooler.url), new pg.Client(pooler.url)]
      for (const holder of holders) await holder.connect().then(() => holder.query('BEGIN'))
      const early = asBearer()
      await untilMissed(db, 10)
      const late = asBearer()
      await untilMissed(db, 11)
      await Promise.all(holders.map(holder => holder.end()))

      expect(await Promise.all([early, late])).toEqual([FRESH, FRESH])
    })
  })
})
