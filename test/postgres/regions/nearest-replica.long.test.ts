/** Routers prefer their own region; a session that roams keeps its guarantee; what is nearer, a short wait or another region. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Tidemark, TidemarkConfig } from '../../../src/engines/postgres/index.ts'
import { primary, replica } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openDatabase, until, warm } from '../../support/database.ts'

let cluster: Cluster
const SAVE = 'INSERT INTO notes (n) VALUES ($1)'
const LATEST = 'SELECT coalesce(max(n), 0)::int AS n FROM notes'
const FAR_MS = 80

beforeAll(async () => {
  cluster = await startCluster({ replicas: 2, links: true })
  await cluster.query('primary', 'CREATE TABLE notes (n int)')
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

/** The primary and replica-1 are in `us`, replica-2 in `eu`. */
const regions = { primary: 'us', 'replica-1': 'us', 'replica-2': 'eu' } as const
const openIn = (region: string, config: Partial<TidemarkConfig> = {}): Promise<Tidemark> =>
  openDatabase(cluster, {
    nodes: Object.entries(regions).map(([name, at]) => ({ name, region: at, url: cluster.url(name) })),
    region,
    pollIntervalMs: 50,
    ...config,
  }).then(db => warm(db, LATEST))

async function servedBy(db: Tidemark, token?: string) {
  const session = db.session(token)
  const { rows } = await session.query<{ n: number }>(LATEST)
  return { n: rows[0]!.n, ...session.lastOutcome! }
}

test('replica() prefers the own region, and keeps the guarantee', async () => {
  const db = await openIn('eu', { ladder: [replica(), primary()] })
  try {
    await until(async () => (await servedBy(db)).node === 'replica-2', 'the replica in eu serves')
    await cluster.pause('replica-2')
    const session = db.session()
    await session.query('CREATE TABLE elsewhere AS SELECT 1 AS n')
    expect((await session.query('SELECT n FROM elsewhere')).rows).toEqual([{ n: 1 }])
    await until(async () => (await servedBy(db, session.token())).node === 'replica-1', 'the replica in us serves')
    await cluster.resume('replica-2')
    await until(async () => (await servedBy(db, session.token())).node === 'replica-2', 'the replica in eu serves again')
  } finally {
    await cluster.resume('replica-2')
    await db.close()
  }
})

test('reads stay in their region, also when another one has less to do', async () => {
  // No read waits for a connection, so a busy machine causes no overload.
  const db = await openIn('eu', { pool: { max: 20 } })
  try {
    const served = await Promise.all(Array.from({ length: 20 }, () => servedBy(db)))
    expect(new Set(served.map(({ node }) => node))).toEqual(new Set(['replica-2']))
  } finally {
    await db.close()
  }
})

test('a session that changes the region sees its write: from the local replica if it has the write, otherwise from another region', async () => {
  const [us, eu] = await Promise.all([openIn('us'), openIn('eu')])
  try {
    await cluster.pause('replica-2')
    const session = us.session()
    await session.query(SAVE, [1])
    const token = session.token()
    await cluster.caughtUp('replica-1')
    for (const db of [us, eu]) {
      const hasIt = () => db.status().some(({ node, behindBytes }) => node === 'replica-1' && behindBytes === 0)
      await until(hasIt, 'both regions know that the replica in us has it')
    }
    // The delay of the paused replica has been seen by now, or soon: no wait is worth it.
    const away = await servedBy(eu, token)
    expect(away).toMatchObject({ n: 1, guarantee: 'read-your-writes' })
    expect(['replica-1', 'primary']).toContain(away.node)
    expect(await servedBy(us, token)).toMatchObject({ n: 1, node: 'replica-1' })
    // Control: the replica at home has not got it.
    expect((await servedBy(eu)).n).toBe(0)
    await cluster.resume('replica-2')
    await cluster.caughtUp('replica-2')
    await until(async () => (await servedBy(eu, token)).node === 'replica-2', 'once it has, reads stay at home')
  } finally {
    await cluster.resume('replica-2')
    await Promise.all([us.close(), eu.close()])
  }
})

test('if the other region is far away and the local replica is only a little behind, the read waits for the local replica', async () => {
  for (const name of ['primary', 'replica-1']) await cluster.delay(name, FAR_MS)
  await cluster.lag('replica-2', 20)
  const eu = await openIn('eu')
  try {
    const nodes: string[] = []
    for (let n = 2; n < 12; n++) {
      const session = eu.session()
      await session.query(SAVE, [n])
      const { rows } = await session.query<{ n: number }>(LATEST)
      expect(rows).toEqual([{ n }])
      nodes.push(session.lastOutcome!.node)
    }
    // Nearly all: a wait ends with what crossing would cost, and a loaded machine may be late.
    expect(nodes.filter(node => node === 'replica-2').length).toBeGreaterThan(nodes.length / 2)
  } finally {
    await eu.close()
    await cluster.lag('replica-2', 0)
    for (const name of ['primary', 'replica-1']) await cluster.heal(name)
  }
})
