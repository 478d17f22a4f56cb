/**
 * Ways to follow travelling users that look sound and are not. Each one replaces a part of the compiled library. On the same servers,
 * it misses a write that the library shows.
 */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { afterEach, expect, test, vi } from 'vitest'
import { type Tidemark, tidemark } from '../../../src/engines/postgres/index.ts'
import { parseLsn } from '../../../src/engines/postgres/server/wal/lsn.ts'
import { Position } from '../../../src/index.ts'
import { TokenCodec } from '../../../src/modes/sessions/token/codec.ts'
import { type Regions, type StartRegionsOptions, startRegions } from '../../../src/testing/index.ts'
import { PUBLICATIONS, VERSIONS_SCHEMA, VERSIONS_SQL } from '../../../src/verify/regions/versions.ts'
import { CompiledCli } from '../../cli/compiled-cli.ts'
import { SECRET, until } from '../../support/database.ts'

const TABLE = 'engines/postgres/regions/region-table.js'
const SOUND = `SELECT lineage, max(position)::text AS position FROM tidemark_regions GROUP BY lineage HAVING min(position) = '\${FIRST}'`

/** What PostgreSQL itself says of the other region's log, for whichever history that region writes now. */
const positionsOf = (column: string, source: string) => `
  SELECT DISTINCT split_part(row.lineage, '/', 1) || '/' || epoch AS lineage, ${column}::text AS position
  FROM tidemark_regions row JOIN pg_replication_origin ON roident = (pg_xact_commit_timestamp_origin(row.xmin)).roident
  JOIN ${source}, generate_series(1, 3) epoch WHERE ${column} IS NOT NULL`

const ORIGINS = 'pg_replication_origin_status ON local_id = roident'
/** The subscription's own worker has no open transaction. Its parallel workers may have one. */
const WORKER_IS_DONE = `NOT EXISTS (SELECT FROM pg_stat_subscription JOIN pg_stat_activity USING (pid)
  WHERE worker_type = 'apply' AND backend_xid IS NOT NULL)`

type Patch = readonly [file: string, text: string, instead: string]

const UNSOUND = {
  remoteLsn: [TABLE, SOUND, positionsOf('remote_lsn', ORIGINS)],
  backendXid: [TABLE, SOUND, positionsOf('remote_lsn', `${ORIGINS} AND ${WORKER_IS_DONE}`)],
  latestEndLsn: [TABLE, SOUND, positionsOf('latest_end_lsn', "pg_stat_subscription ON roname = 'pg_' || subid")],
  withoutFirstRow: [TABLE, ` HAVING min(position) = '\${FIRST}'`, ''],
  unfencedWrite: ['database/executor.js', "if (mode.isReady('write'))", 'if (true)'],
} satisfies Record<string, Patch>

/** Makes the log grow. */
const FILLERS = "CREATE TABLE fillers (bytes text); CREATE PUBLICATION fillers FOR TABLE fillers WITH (publish = 'insert')"
const FILL = 'INSERT INTO fillers VALUES ($1)'

// Each test starts servers, compiles the library and waits for a failover.
vi.setConfig({ testTimeout: 180_000 })

let regions: Regions
const opened: (() => unknown)[] = []

afterEach(async () => {
  for (const close of opened.splice(0).reverse()) await close()
})

async function start(options: Partial<StartRegionsOptions>): Promise<void> {
  regions = await startRegions({
    regions: ['eu', 'us'],
    schema: `${VERSIONS_SCHEMA}; ${FILLERS}`,
    publications: [...PUBLICATIONS, 'fillers'],
    ...options,
  })
  opened.push(() => regions.close())
  await regions.distance('eu', 'us', 300)
}

async function open(region: string, unsound?: keyof typeof UNSOUND): Promise<Tidemark> {
  const create = unsound === undefined ? tidemark : await broken(UNSOUND[unsound])
  const config = {
    region,
    regions: await regions.addresses(region),
    guarantee: 'read-your-writes',
    secret: SECRET,
    logger: { warn: () => {} },
  }
  const db = await create({ ...config, waitForCatalog: true })
  opened.push(() => db.close())
  return db
}

async function broken([file, text, instead]: Patch): Promise<typeof tidemark> {
  const copy = await CompiledCli.copy()
  opened.push(() => copy.remove())
  copy.patch(file, text, instead)
  const { href } = pathToFileURL(join(copy.directory, 'engines', 'postgres', 'index.js'))
  return (await import(/* @vite-ignore */ href)).tidemark
}

/** Writes a value of `key` in this region. Returns the user's token, and the value that was there before. */
async function write(db: Tidemark, key: string, value: string, token?: string) {
  const session = db.session(token)
  const { rows } = await session.query<{ prev: string | null }>(VERSIONS_SQL.write, [key, value])
  return { token: session.token(), prev: rows[0]!.prev }
}

/**
 * Whether a read shows the user's write. After a failover, the other region cannot be reached for a moment, and reads say so.
 * They do not count.
 */
async function read(db: Tidemark, key: string, token: string): Promise<'seen' | 'missed'> {
  for (;;) {
    const session = db.session(token)
    const { rows } = await session.query(VERSIONS_SQL.read, [key])
    if (rows.length > 0) return 'seen'
    if (session.lastOutcome!.guarantee !== 'eventual') return 'missed'
  }
}

/** Reads until the write is missed. Both regions run each read, and only this region's answer can miss it. */
async function expectMiss(db: Tidemark, key: string, token: string): Promise<void> {
  await expect.poll(() => read(db, key, token)).toBe('missed')
}

async function rowsIn(region: string, condition: string): Promise<number> {
  const cluster = regions.cluster(region)
  return (await cluster.query(cluster.primary, `SELECT FROM ${condition}`)).length
}

test.each([
  ['remote_lsn moves before the write is visible', 'remoteLsn', 10],
  ["the worker's backend_xid does not show a large write that is applied in parallel", 'backendXid', 100_000],
] as const)('%s', async (_, way, bytes) => {
  await start({ settings: { logical_decoding_work_mem: '64kB' } })
  await regions.cluster('us').query('primary', 'ALTER SUBSCRIPTION from_eu SET (streaming = parallel)')
  const eu = await open('eu')
  const [sound, unsound] = [await open('us'), await open('us', way)]
  const before = await write(eu, 'photo', 'before')
  expect(await read(sound, 'photo', before.token)).toBe('seen')
  // A row about the region's position follows each write. If it were still under way, it would stop the subscription first.
  await until(async () => (await rowsIn('us', `tidemark_regions WHERE position > '0/0'`)) > 0, 'that row has arrived')
  await regions.caughtUp()
  // The subscription in `us` has committed the write, and shows it only when the replica has it.
  await regions.cluster('us').pauseReceiver('replica-1')
  const author = eu.session()
  const beforeCommit = await author.transaction(async tx => {
    await tx.query(FILL, [randomBytes(bytes).toString('hex')])
    await tx.query(VERSIONS_SQL.write, ['invisible photo', 'low tide'])
    return (await tx.query('SELECT pg_current_wal_insert_lsn() AS lsn')).rows[0]!.lsn
  })
  await until(async () => (await rowsIn('us', `pg_stat_activity WHERE wait_event = 'SyncRep'`)) > 0, 'the write is committed')
  // The author's own token may by chance lie past later records of the log. This one names exactly the end of the commit.
  const [origin] = await regions.cluster('us').query('primary', 'SELECT remote_lsn FROM pg_replication_origin_status')
  const commitEnd = parseLsn(String(origin!.remote_lsn))
  expect(commitEnd).toBeGreaterThan(parseLsn(String(beforeCommit)))
  const writes = Position.at(author.history.writes.entries[0]!.lineage, commitEnd)
  const token = new TokenCodec({ secret: SECRET }).encode({ writes, reads: Position.zero, uncertain: false })
  await expectMiss(unsound, 'invisible photo', token)
  expect(await read(sound, 'invisible photo', token)).toBe('seen')
})

test('after a failover, positions and rows prove nothing without the first row of the new history', async () => {
  await start({ protectFailover: false })
  const [eu, sound] = [await open('eu'), await open('us')]
  const before = await write(eu, 'photo', 'before')
  expect(await read(sound, 'photo', before.token)).toBe('seen')
  const [remoteLsn, latestEndLsn] = [await open('us', 'remoteLsn'), await open('us', 'latestEndLsn')]
  const withoutFirstRow = await open('us', 'withoutFirstRow')

  // `us` gets a write that the promoted replica does not have. So it skips the next writes of `eu`.
  const cluster = regions.cluster('eu')
  await cluster.pauseReceiver('replica-1')
  await cluster.query('primary', FILL, [randomBytes(500_000).toString('hex')])
  await until(async () => (await rowsIn('us', 'fillers')) > 0, '`us` is ahead')
  await cluster.kill('primary')
  await cluster.promote('replica-1')
  await until(async () => {
    // On a slow machine this process has become idle by now, and would not look.
    await eu.wake()
    return eu.status().some(({ role, timeline, usable }) => usable && role === 'primary' && timeline === 2)
  }, 'a new primary')
  const { token } = await write(eu, 'skipped photo', 'low tide')
  expect(await read(sound, 'skipped photo', token)).toBe('seen')
  await expectMiss(remoteLsn, 'skipped photo', token)
  await expectMiss(latestEndLsn, 'skipped photo', token)
  expect(await read(withoutFirstRow, 'skipped photo', token)).toBe('seen')

  // When the new log is longer than the lost one, `us` gets rows again.
  for (let i = 0; (await rowsIn('us', `tidemark_regions WHERE lineage LIKE '%/2'`)) === 0; i++) {
    await cluster.query('replica-1', FILL, [randomBytes(50_000).toString('hex')])
    await write(eu, 'another photo', `${i}`)
  }
  await expectMiss(withoutFirstRow, 'skipped photo', token)
  expect(await read(sound, 'skipped photo', token)).toBe('seen')
})

test('a write without a fence builds on an old value', async () => {
  await start({ replicas: 0 })
  const [eu, sound, unsound] = [await open('eu'), await open('us'), await open('us', 'unfencedWrite')]
  const first = await write(eu, 'caption', 'low tide')
  expect((await write(sound, 'caption', 'high tide', first.token)).prev).toBe('low tide')
  await regions.partition('eu', 'us')
  const second = await write(eu, 'title', 'low sun')
  expect((await write(unsound, 'title', 'high sun', second.token)).prev).toBe(null)
})
