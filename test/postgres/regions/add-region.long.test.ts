/** The steps by which examples/regions/README.md adds a region, from one to two and from two to three, while users write. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Tidemark, tidemark } from '../../../src/engines/postgres/index.ts'
import { CREATE_REGION_TABLE } from '../../../src/engines/postgres/regions/region-table.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { SECRET } from '../../support/database.ts'

const NAMES = ['eu', 'us', 'ap'] as const
type Name = (typeof NAMES)[number]

const SCHEMA = `CREATE TABLE photos (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), author text);
  CREATE PUBLICATION your_tables FOR TABLE photos; ${CREATE_REGION_TABLE}
  CREATE ROLE replicator LOGIN REPLICATION PASSWORD 'sesame'; GRANT pg_read_all_data TO replicator`

const clusters = new Map<Name, Cluster>()
const open = new Set<Tidemark>()

beforeAll(async () => {
  const settings = { wal_level: 'logical' }
  const started = await Promise.all(NAMES.map(() => startCluster({ replicas: 0, settings })))
  for (const [i, name] of NAMES.entries()) clusters.set(name, started[i]!)
})
afterAll(async () => {
  for (const db of open) await db.close()
  await Promise.all([...clusters.values()].map(cluster => cluster.close()))
})

const run = (region: Name, sql: string) => clusters.get(region)!.query('primary', sql)
const urlOf = (region: Name) => clusters.get(region)!.url('primary')

async function subscribe(region: Name, from: Name, copyData: boolean): Promise<void> {
  const { port } = new URL(urlOf(from))
  const connection = `host=127.0.0.1 port=${port} user=replicator password=sesame dbname=postgres`
  await run(
    region,
    `CREATE SUBSCRIPTION from_${from}_to_${region} CONNECTION '${connection}' PUBLICATION your_tables, tidemark_regions
      WITH (origin = none, copy_data = ${copyData}, failover = true, synchronous_commit = on)`,
  )
}

/** A new region copies everything from `source`, the only region that is written to meanwhile. */
async function add(region: Name, source: Name, others: readonly Name[]): Promise<void> {
  await run(region, SCHEMA)
  for (const other of others) await subscribe(region, other, false)
  await subscribe(region, source, true)
  const copying = `SELECT FROM pg_subscription_rel WHERE srsubstate <> 'r'`
  await expect.poll(() => run(region, copying)).toEqual([])
  for (const other of [source, ...others]) await subscribe(other, region, false)
}

async function process(region: Name, regions: readonly Name[]): Promise<Tidemark> {
  const addresses = Object.fromEntries(regions.map(name => [name, { primary: urlOf(name) }]))
  const db = await tidemark({
    waitForCatalog: true,
    region,
    regions: addresses,
    guarantee: 'read-your-writes',
    secret: SECRET,
    logger: { warn: () => {} },
  })
  open.add(db)
  return db
}

/** A user writes in one region, and reads in the other at once. */
async function travels(from: Tidemark, to: Tidemark): Promise<void> {
  const author = crypto.randomUUID()
  const before = from.session(undefined, { user: author })
  await before.query('INSERT INTO photos (author) VALUES ($1)', [author])
  const after = to.session(before.token(), { user: author })
  expect((await after.query('SELECT FROM photos WHERE author = $1', [author])).rowCount).toBe(1)
  expect(after.lastOutcome).toMatchObject({ possiblyLost: false })
}

async function authors(region: Name): Promise<unknown[]> {
  return run(region, 'SELECT id, author FROM photos ORDER BY id')
}

test('a second and a third region get every row, and users who travel see their writes', async () => {
  await run('eu', SCHEMA)
  await run('eu', `INSERT INTO photos (author) SELECT 'old ' || i FROM generate_series(1, 1000) i`)
  let isWriting = true
  const writes = (async () => {
    while (isWriting) await run('eu', `INSERT INTO photos (author) VALUES ('meanwhile')`)
  })()

  await add('us', 'eu', [])
  const [eu, us] = await Promise.all([process('eu', ['eu', 'us']), process('us', ['eu', 'us'])])
  await travels(eu, us)
  await travels(us, eu)

  // All users write in eu now. What us has written must be there before the copy begins.
  await expect.poll(async () => (await authors('eu')).length >= (await authors('us')).length).toBe(true)
  await add('ap', 'eu', ['us'])
  const all = await Promise.all(NAMES.map(name => process(name, NAMES)))
  for (const from of all) for (const to of all) if (from !== to) await travels(from, to)

  isWriting = false
  await writes
  const expected = await authors('eu')
  expect(expected.length).toBeGreaterThan(1_000)
  for (const region of ['us', 'ap'] as const) await expect.poll(() => authors(region)).toEqual(expected)
}, 120_000)
