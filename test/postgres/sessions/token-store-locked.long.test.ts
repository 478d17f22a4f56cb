/** A token store that can be read and not written: somebody has locked its table. */
import pg from 'pg'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { postgresTokenStore, type Tidemark } from '../../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, until } from '../../support/database.ts'

const SAVE = 'INSERT INTO notes (author, n) VALUES ($1, $2)'
const LATEST = 'SELECT coalesce(max(n), 0)::int AS n FROM notes WHERE author = $1'
const CONNECTIONS = 4

let cluster: Cluster
/** Two processes. */
let here: Tidemark
let there: Tidemark

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'CREATE TABLE notes (author text, n int)')
  await cluster.caughtUp()
  const options = { store: postgresTokenStore(), pool: { max: CONNECTIONS } }
  here = await openWaiting(cluster, options)
  there = await openWaiting(cluster, options)
})
afterAll(async () => {
  await Promise.all([here?.close(), there?.close()])
  await cluster?.close()
})

/** Does `work` while somebody else holds a lock on the store's table. */
async function whileLocked(mode: 'SHARE' | 'ACCESS EXCLUSIVE', work: () => Promise<void>): Promise<void> {
  const client = new pg.Client({ connectionString: cluster.url('primary') })
  await client.connect()
  try {
    await client.query(`BEGIN; LOCK TABLE tidemark_positions IN ${mode} MODE`)
    await work()
  } finally {
    await client.end()
  }
}

const save = (db: Tidemark, user: string, n: number) => db.session(undefined, { user }).query(SAVE, [user, n])

async function latest(db: Tidemark, user: string) {
  const session = db.session(undefined, { user })
  const { rows } = await session.query<{ n: number }>(LATEST, [user])
  return { n: rows[0]!.n, node: session.lastOutcome!.node }
}

const count = async (sql: string) =>
  (await cluster.query<{ n: number }>('primary', `SELECT count(*)::int AS n FROM ${sql}`))[0]!.n

test('a second device misses nothing: neither while positions cannot be stored, nor when they can again', async () => {
  onTestFinished(() => cluster.resume('replica-1'))
  await save(here, 'ann', 1)
  // Control: the replica has all writes that the store knows. It will not get the next ones.
  await until(async () => (await latest(there, 'ann')).node === 'replica-1', 'the replica serves')
  await cluster.pause('replica-1')
  let n = 1
  const saveAndLook = async () => {
    await save(here, 'ann', ++n)
    expect((await latest(there, 'ann')).n).toBe(n)
  }
  await whileLocked('SHARE', async () => {
    for (let i = 0; i < 20; i++) await saveAndLook()
    expect(await count('tidemark_positions_missing')).toBeGreaterThan(0)
  })
  // Until the store knows all again, and for some time after that.
  await until(async () => {
    await saveAndLook()
    return (await count('tidemark_positions_missing')) === 0
  }, 'all positions are stored')
  for (let i = 0; i < 20; i++) await saveAndLook()
})

test.each(['SHARE', 'ACCESS EXCLUSIVE'] as const)(
  "a lock (%s) fails no request, and uses none of the application's connections",
  async mode => {
    const users = Array.from({ length: 10 * CONNECTIONS }, (_, i) => `${mode} ${i}`)
    await save(here, 'bob', 1)
    await whileLocked(mode, async () => {
      for (let n = 1; n <= 3; n++) {
        await Promise.all(users.map(user => save(here, user, n)))
        const read = await Promise.all(users.map(user => latest(here, user)))
        expect(new Set(read.map(each => each.n))).toEqual(new Set([n]))
        // One statement reads positions, and one stores them.
        expect(await count("pg_locks WHERE relation = 'tidemark_positions'::regclass AND NOT granted")).toBeLessThanOrEqual(2)
      }
    })
    await until(async () => (await count('tidemark_positions_missing')) === 0, 'all positions are stored')
    expect(await count('tidemark_positions')).toBeGreaterThanOrEqual(users.length)
  },
)

test('after a failover the store goes on, on the new primary', async () => {
  await cluster.caughtUp()
  await cluster.kill('primary')
  await cluster.promote('replica-1')
  const knows = (db: Tidemark) => db.status().some(({ node, role }) => node === 'replica-1' && role === 'primary')
  await until(async () => {
    await Promise.all([here.wake(), there.wake()])
    return knows(here) && knows(there)
  }, 'both know the new primary')
  let n = 100
  const known = `SELECT count(*)::int AS n FROM pg_class WHERE relname = 'tidemark_positions' AND pg_relation_size(oid) > 0`
  await until(async () => {
    // While the connections are being replaced a write may fail, which is told.
    const saved = await save(here, 'ann', ++n).then(
      () => true,
      () => false,
    )
    if (saved) expect((await latest(there, 'ann')).n).toBe(n)
    return (await cluster.query<{ n: number }>('replica-1', known))[0]!.n === 1
  }, 'positions are stored on the new primary')
  expect((await latest(there, 'ann')).n).toBe(n)
})
