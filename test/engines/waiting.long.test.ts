/**
 * A request that stops waiting leaves every queue, and never runs later.
 *
 * Each seed is one round. Transactions hold all connections, while bursts of requests arrive, time out and are aborted in a
 * random order. The round ends when the transactions do. In the last round, a failover comes first.
 */
import { setImmediate as tick } from 'node:timers/promises'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { Random } from '../../proof/random.ts'
import { tidemark as onMysql } from '../../src/engines/mysql/index.ts'
import {
  tidemark as onPostgres,
  type PostgresSession,
  type QueryOptions,
  type Tidemark,
} from '../../src/engines/postgres/index.ts'
import { replica } from '../../src/index.ts'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { configOf } from '../support/database.ts'
import { describeEachFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'

const POOL_SIZE = 3
const SEEDS = 12
const READ = 'SELECT count(*) FROM calls'
const insert = (id: number) => `INSERT INTO calls VALUES (${id})`

/** The part that both engines share. */
type Db = Pick<Tidemark, 'session' | 'eventual' | 'status' | 'wake' | 'waiting' | 'close'>
type Send = (session: PostgresSession, id: number, options: QueryOptions, db: Db) => Promise<unknown>

const WRITES: readonly Send[] = [
  (session, id, options) => session.query(insert(id), [], options),
  (session, id, options) => session.transaction(each => each.query(insert(id)), options),
  (_, id, options, db) => db.eventual.query(insert(id), [], options),
]
const READS: readonly Send[] = [
  (session, _, options) => session.query(READ, [], options),
  (session, _, options) => session.query(READ, [], { ...options, on: 'primary' }),
  (session, _, options) => session.query(READ, [], { ...options, guarantee: 'latest' }),
  (session, _, options) => session.transaction(each => each.query(READ), { ...options, readOnly: true }),
]

interface Call {
  readonly id: number
  readonly writes: boolean
  readonly fate: 'waits' | 'times out' | 'is aborted'
  readonly session: PostgresSession
  readonly abort: AbortController
  /** Resolves to `served`, or to the error's name. */
  readonly ended: Promise<string>
}

const ENDS = { waits: 'served', 'times out': 'TimeoutError', 'is aborted': 'AbortError' }

let lastId = 0
function burst(random: Random, db: Db): Call[] {
  return Array.from({ length: random.pick([1, 10, 60]) }, () => {
    const id = ++lastId
    const send = random.pick([...WRITES, ...READS])
    const fate = random.pick(['waits', 'times out', 'is aborted'] as const)
    const session = db.session(undefined, random.chance(0.5) ? {} : { user: random.pick(['ann', 'bob']) })
    const abort = new AbortController()
    const options = { waits: {}, 'times out': { timeoutMs: random.whole(1, 30) }, 'is aborted': { signal: abort.signal } }
    const ended = send(session, id, options[fate], db).then(
      () => 'served',
      error => (fate === 'waits' ? String(error) : error.name),
    )
    return { id, writes: WRITES.includes(send), fate, session, abort, ended }
  })
}

/** The requests in the queues of all pools, or of one. */
function queued(db: Db, name?: string): number {
  const nodes: Map<{ id: string }, { waitingCount: number }> = Reflect.get(db, 'core').executor.context.nodes
  return [...nodes].reduce((sum, [{ id }, { waitingCount }]) => sum + ((name ?? id) === id ? waitingCount : 0), 0)
}

/** Takes every connection of both servers. Resolves to a function that gives them back. */
async function holdAll(db: Db): Promise<() => Promise<unknown>> {
  const held: (() => void)[] = []
  const holders = [{}, { readOnly: true, ladder: [replica()] }].flatMap(options =>
    Array.from({ length: POOL_SIZE }, () =>
      db.session().transaction(each => each.query(READ).then(() => new Promise<void>(end => held.push(end))), options),
    ),
  )
  await Promise.race([...holders, expect.poll(() => held.length).toBe(holders.length)])
  return () => {
    for (const end of held) end()
    return Promise.allSettled(holders)
  }
}

function testWaiting(start: () => Promise<Cluster>, open: (cluster: Cluster) => Promise<unknown>): void {
  let cluster: Cluster
  let db: Db
  let primary = 'primary'
  beforeAll(async () => {
    cluster = await start()
    await cluster.query(primary, 'CREATE TABLE calls (id int PRIMARY KEY)')
    await cluster.caughtUp()
    db = (await open(cluster)) as Db
    await db.eventual.query(READ, [], { on: 'replica' })
  }, MYSQL_START_MS)
  afterAll(async () => {
    await db?.close()
    await cluster?.close()
  })

  /** A frozen server refuses nothing, so only Tidemark can empty its queue. */
  async function failOver(): Promise<void> {
    await cluster.caughtUp()
    expect(queued(db, primary)).toBeGreaterThan(0)
    await cluster.freeze(primary)
    primary = 'replica-1'
    await cluster.promote(primary, { repoint: false })
    await expect.poll(() => db.status().find(({ role, usable }) => role === 'primary' && usable)?.node).toBe(primary)
    expect(queued(db, 'primary')).toBe(0)
    await cluster.kill('primary')
  }

  test.each(Array.from({ length: SEEDS }, (_, index) => index + 1))('seed %i', async seed => {
    const random = new Random(seed)
    const calls: Call[] = []
    const release = await holdAll(db)
    try {
      for (let steps = random.whole(2, 6); steps > 0; steps--) {
        calls.push(...burst(random, db))
        if (random.chance(0.7)) await tick()
        for (const { abort } of random.shuffled(calls)) if (steps === 1 || random.chance(0.3)) abort.abort()
        if (random.chance(0.3)) await calls.findLast(({ fate }) => fate === 'times out')?.ended
      }
      const gone = await Promise.all(calls.filter(({ fate }) => fate !== 'waits').map(({ ended }) => ended))
      expect(queued(db)).toBeLessThanOrEqual(calls.length - gone.length)
      if (seed === SEEDS) await failOver()
    } finally {
      await release()
    }
    expect(await Promise.all(calls.map(({ ended }) => ended))).toEqual(calls.map(({ fate }) => ENDS[fate]))
    await expect.poll(() => [queued(db), db.waiting, ...db.status().map(({ inFlight }) => inFlight)]).toEqual([0, 0, 0, 0])
    expect(await cluster.query(primary, `SELECT id FROM calls WHERE id >= ${calls[0]!.id} ORDER BY id`)).toEqual(
      calls.filter(({ fate, writes }) => writes && fate === 'waits').map(({ id }) => ({ id })),
    )
    expect(calls.filter(({ fate, session }) => fate !== 'waits' && session.lastOutcome !== undefined)).toEqual([])
  })
}

/** A replica that misses a poll could not be held. */
const PATIENT = { pollTimeoutMs: 3_000 }

describe('waiting, on PostgreSQL', () => {
  testWaiting(
    () => startCluster({ replicas: 1 }),
    cluster => onPostgres(configOf(cluster, { ...PATIENT, pool: { max: POOL_SIZE } })),
  )
})

describeEachFlavor('waiting', flavor => {
  testWaiting(
    () => startMysqlCluster({ flavor, replicas: 1 }),
    cluster => onMysql({ ...(configOf(cluster, PATIENT) as object), pool: { connectionLimit: POOL_SIZE } }),
  )
})
