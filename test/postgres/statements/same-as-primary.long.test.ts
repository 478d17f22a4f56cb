/** A replica does not answer by another version of a function, and a transaction that moves keeps its `now()`. */
import type pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { clientOf, proxyOf, servedBy } from '../../proxy/fixtures.ts'
import { NEVER_STUCK, openWaiting, portOf, until } from '../../support/database.ts'
import { faketimeMissing, restartWithClock } from '../../support/fake-clock.ts'
import { whilePaused } from '../../support/replicas.ts'

let cluster: Cluster
let db: Tidemark

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'create table changes (at timestamptz default now())')
  await cluster.caughtUp()
  db = await openWaiting(cluster, { guarantee: 'latest' })
})
afterAll(async () => {
  await db?.close()
  await cluster?.close()
})

/** Runs `work` in a read-only transaction. */
async function reading<T>(
  pool: Tidemark['pool'],
  work: (client: pg.PoolClient) => Promise<T>,
  begin = 'begin read only',
): Promise<T> {
  const client = await pool.connect()
  try {
    await client.query(begin)
    return await work(client)
  } finally {
    await client.query('commit').finally(() => client.release())
  }
}

describe('a replica with another version of a function leaves the read to the primary', () => {
  const READ = 'select * from gate'
  const define = (body: string) =>
    cluster.query('primary', `create or replace function may_run() returns bool language sql ${body}`)

  /** Each opens a new process, whose reads accept any lag, and returns a way to read. */
  const WAYS: Record<string, () => Promise<() => Promise<pg.QueryResult>>> = {
    async 'a single read'() {
      const { eventual } = await opened()
      return () => eventual.pool.query(READ)
    },
    async 'a transaction'() {
      const { eventual } = await opened()
      return () => reading(eventual.pool, client => client.query(READ))
    },
    async 'the proxy'() {
      const client = await clientOf((await proxyOf({ nodes: cluster.urls })).url)
      await client.query("set tidemark.guarantee = 'eventual'")
      await until(async () => /^replica|was_replaced/.test(await servedBy(client, READ)), 'the read is offered to the replica')
      return () => client.query(`${READ} where $1`, [true])
    },
  }

  async function opened(): Promise<Tidemark> {
    const own = await openWaiting(cluster, NEVER_STUCK)
    onTestFinished(() => own.close())
    return own
  }

  test.each(Object.keys(WAYS))('%s', async way => {
    await define("volatile as 'select pg_try_advisory_xact_lock(7)'")
    await cluster.query('primary', 'create or replace view gate as select may_run(), pg_is_in_recovery() as on_replica')
    await cluster.caughtUp()

    const read = await whilePaused(cluster, async () => {
      await define("stable as 'select false'")
      const read = await WAYS[way]!()
      for (let count = 0; count < 20; count++) expect((await read()).rows).toEqual([{ may_run: false, on_replica: false }])
      return read
    })

    await until(async () => (await read()).rows[0].on_replica, 'the replica serves the version that it shares')
  })
})

describe('now() in a read-only transaction', () => {
  const write = () => cluster.query('primary', 'insert into changes default values')
  const rowOf = async (client: pg.PoolClient, text: string) => (await client.query(text)).rows[0]
  const UP_TO_NOW = 'select count(*)::int, now()::text as cursor from changes where at <= now()'

  test.each([
    ['as its first read', []],
    ['after another read', ['select count(at) from changes']],
  ])('stays the same when the replica falls behind: %s', async (_, earlier) => {
    for (const text of [UP_TO_NOW, ...earlier]) await db.pool.query(text)

    await reading(db.pool, async client => {
      for (const text of earlier) await client.query(text)
      const first = await rowOf(client, UP_TO_NOW)
      expect(await whilePaused(cluster, () => write().then(() => rowOf(client, UP_TO_NOW)))).toEqual(first)
    })
  })

  test('is not later than its reads, and such a transaction runs on the primary from then on', async () => {
    const CHANGES = 'select count(*)::int, pg_is_in_recovery() as on_replica from changes'
    const sync = (client: pg.PoolClient) => rowOf(client, CHANGES)
    await db.pool.query(CHANGES)

    await until(
      () =>
        reading(db.pool, async client => {
          const { count, on_replica } = await sync(client)
          if (!on_replica) return false
          const { cursor } = await whilePaused(cluster, () => write().then(() => rowOf(client, 'select now()::text as cursor')))
          expect(await cluster.query('primary', `select count(*)::int from changes where at <= '${cursor}'`)).toEqual([{ count }])
          return true
        }),
      'the transaction has begun on the replica',
    )

    // A replica that still lacks the write would leave any transaction to the primary.
    const other = (client: pg.PoolClient) => rowOf(client, `${CHANGES} where at is not null`)
    await until(async () => (await reading(db.pool, other)).on_replica, 'the replica serves other transactions')
    expect(await reading(db.pool, sync)).toMatchObject({ on_replica: false })
  })

  test('is not behind age() of two times', async () => {
    const text = 'select pg_is_in_recovery() as on_replica, max(age(at, at)) from changes'
    await until(async () => (await reading(db.pool, client => rowOf(client, text))).on_replica, 'the replica serves')
  })

  test('does not take the read pool off its replica', async () => {
    const text = 'select pg_is_in_recovery() as on_replica, now(), count(*) from changes'
    await until(async () => (await reading(db.replica.pool, client => rowOf(client, text))).on_replica, 'the replica serves')
  })
})

test('a transaction takes estimates from its replica only if it cannot move, and never statistics', async () => {
  const SNAPSHOT = '/* tidemark: replica */ begin isolation level repeatable read read only'
  await cluster.query(
    'primary',
    `create function estimate() returns real stable language sql as 'select max(reltuples) from pg_class';
     create function scans() returns bigint stable language sql as 'select max(seq_scan) from pg_stat_user_tables'`,
  )
  await cluster.caughtUp()
  await using own = await openWaiting(cluster, { guarantee: 'latest' })

  /** Where `value` is read, after a read on the replica. A text is left to that replica until its names are looked up. */
  async function placeOf(value: string, begin?: string): Promise<string | undefined> {
    const placeBy = async (client: pg.PoolClient, shown: string) =>
      (await client.query(`select pg_is_in_recovery() as on_replica, ${shown}`)).rows[0].on_replica ? 'replica' : 'primary'
    const work = async (client: pg.PoolClient) =>
      (await placeBy(client, 'count(*) from changes')) === 'replica'
        ? placeBy(client, value).catch(({ code }) => code)
        : undefined
    return reading(own.pool, work, begin)
  }

  await expect.poll(() => placeOf('estimate(), scans()', SNAPSHOT)).toBe('TIDEMARK_NEEDS_PRIMARY')

  for (const value of ['max(reltuples) from pg_class', "pg_total_relation_size('changes')", 'estimate()']) {
    await expect.poll(() => placeOf(value), { message: value }).toBe('primary')

    let place: string | undefined
    await until(async () => {
      place = await placeOf(value, SNAPSHOT)
      return place !== undefined
    }, 'a snapshot is on the replica')
    expect(place, value).toBe('replica')
  }
})

test.skipIf(faketimeMissing)("a parameter 'now' needs a replica with the primary's clock", async () => {
  const READ = 'select inet_server_port() as port, $1::int, $2::text, $3::timestamptz from changes limit 1'
  await cluster.query('primary', 'insert into changes default values')
  using _clock = await restartWithClock(cluster, 'replica-1', -600)
  await using own = await openWaiting(cluster, { guarantee: 'latest' })
  const client = await clientOf((await proxyOf({ nodes: cluster.urls })).url)

  const replicaPort = portOf(cluster.url('replica-1'))
  const ways = [
    (values: unknown[]) => own.pool.query(READ, values),
    (values: unknown[]) => own.pool.query({ text: READ, values }),
    (values: unknown[]) => client.query(READ, values),
  ]
  for (const send of ways) {
    const isOnReplica = async (time: string) => (await send([null, 'long'.repeat(20), time])).rows[0].port === replicaPort
    await until(() => isOnReplica('2026-03-01'), 'the replica serves a fixed time')
    for (const time of ['now', ' Today']) expect(await isOnReplica(time), time).toBe(false)
  }
})
