/** Users who travel between regions that take writes see their own writes at once. */

import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type pg from 'pg'
import Cursor from 'pg-cursor'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { postgresTokenStore, type Tidemark, tidemark } from '../../../src/engines/postgres/index.ts'
import { CREATE_REGION_TABLE, regionTable } from '../../../src/engines/postgres/regions/region-table.ts'
import { type Regions, startRegions } from '../../../src/testing/index.ts'
import { withClient } from '../../pool/setup.ts'
import { SECRET } from '../../support/database.ts'
import { inside } from '../../support/inside.ts'
import { CollectedLog } from '../../support/statement-log.ts'

const SCHEMA = `CREATE TABLE photos (id text PRIMARY KEY, caption text);
  CREATE PUBLICATION photos FOR TABLE photos WITH (publish = 'insert'); ${CREATE_REGION_TABLE}`
const SAVE = 'INSERT INTO photos VALUES ($1, $2)'
const READ = 'SELECT caption FROM photos WHERE id = $1'

let regions: Regions
const databases: Record<string, Tidemark> = {}
const warnings: string[] = []

beforeAll(async () => {
  regions = await startRegions({
    regions: ['eu', 'us', 'ap'],
    replicas: 1,
    schema: SCHEMA,
    publications: ['photos', 'tidemark_regions'],
  })
  await regions.distance('eu', 'us', 90)
  await regions.distance('eu', 'ap', 160)
  await regions.distance('us', 'ap', 200)
  for (const region of regions.names) {
    databases[region] = await tidemark({
      waitForCatalog: true,
      region,
      regions: await regions.addresses(region),
      guarantee: 'read-your-writes',
      secret: SECRET,
      logger: { warn: message => warnings.push(message) },
    })
  }
})

afterAll(async () => {
  await Promise.all(Object.values(databases).map(db => db.close()))
  await regions?.close()
})

test('an author who travels sees her photo at once', async () => {
  let token: string | undefined
  let missed = 0
  for (let i = 0; i < 60; i++) {
    const [from, to] = [regions.names[i % 3]!, regions.names[(i + 1) % 3]!]
    const author = databases[from]!.session(token)
    await author.query(SAVE, [`photo ${i}`, 'low tide'])
    token = author.token()
    const { rows: control } = await databases[to]!.eventual.query(READ, [`photo ${i}`])
    missed += Number(control.length === 0)
    const remote = databases[to]!.session(token)
    const { rows } = await remote.query(READ, [`photo ${i}`])
    expect(rows).toEqual([{ caption: 'low tide' }])
    expect(remote.lastOutcome).toMatchObject({ possiblyLost: false, guarantee: 'read-your-writes' })
    token = remote.token()
  }
  expect(missed).toBeGreaterThan(0)
})

test("the statement log names only the server whose answer has won a traveller's read", async () => {
  using log = new CollectedLog()
  const author = databases.eu!.session()
  await author.query(SAVE, ['logged', 'low tide'])

  const traveller = databases.us!.session(author.token())
  await traveller.query(READ, ['logged'])

  const { node, region } = traveller.lastOutcome!
  const [server, loggedRegion] = (await log.lineWith('caption')).server.split(' in ')
  expect([server, loggedRegion]).toEqual([expect.stringContaining(node), region])
})

test('on a new device, nobody waits for a region in which nobody writes', async () => {
  // Servers write to their logs by themselves, too.
  await regions.cluster('ap').query('primary', 'SELECT pg_log_standby_snapshot()')
  const user = 'bob'
  await databases.eu!.session(undefined, { user }).query(SAVE, ['of bob', 'low tide'])
  const laptop = databases.us!.session(undefined, { user })
  expect((await laptop.query(READ, ['of bob'])).rows).toEqual([{ caption: 'low tide' }])
  expect(warnings).toEqual([])
})

test('a position of a history that the region has left needs no row', async () => {
  const { primary } = regions.cluster('eu')
  const query = async (sql: string, values: readonly unknown[]) => {
    return { rows: await regions.cluster('eu').query<Record<string, unknown>>(primary, sql, values) }
  }
  const rows = regionTable(query, () => inside(databases.eu!).session())
  await rows.begin('left/2')
  // The server writes timeline 1. Otherwise the process would ask again and again.
  expect(await rows.mark('left/2', 1_000n)).toBe(1_000n)
  expect((await query(`SELECT FROM tidemark_regions WHERE lineage = 'left/2'`, [])).rows.length).toBe(1)
})

test('on a new device, a process that has just started finds the write, too', async () => {
  const user = 'eve'
  await databases.eu!.session(undefined, { user }).query(SAVE, ['of eve', 'low tide'])
  await using db = await tidemark({
    waitForCatalog: true,
    region: 'us',
    regions: await regions.addresses('us'),
    guarantee: 'read-your-writes',
    secret: SECRET,
  })
  const laptop = db.session(undefined, { user })
  expect((await laptop.query(READ, ['of eve'])).rows).toEqual([{ caption: 'low tide' }])
  expect(laptop.lastOutcome?.possiblyLost).toBe(false)
})

test("on a new device, each read reports a fallback as long as a region that may have the user's write does not answer", async () => {
  const user = 'ann'
  const phone = databases.eu!.session(undefined, { user })
  await phone.query(READ, ['on the phone'])
  await regions.unplug('eu')
  await phone.query(SAVE, ['on the phone', 'low tide'])
  const laptop = databases.us!.session(undefined, { user })
  const reportedOutcome = { guarantee: 'eventual', fallback: 'other-region', possiblyLost: false }
  const { rows } = await laptop.query(READ, ['on the phone'])
  expect([rows.length, laptop.lastOutcome]).toEqual([0, expect.objectContaining(reportedOutcome)])
  const next = databases.us!.session(laptop.token(), { user })
  await next.query(READ, ['on the phone'])
  expect(next.lastOutcome).toMatchObject(reportedOutcome)
  await regions.heal()
  await regions.caughtUp()
  expect((await next.query(READ, ['on the phone'])).rows).toEqual([{ caption: 'low tide' }])
  expect(next.lastOutcome?.guarantee).toBe('read-your-writes')
})

test('if a write has to go on without an earlier one, it reports that, or fails if that is wanted', async () => {
  const author = databases.eu!.session()
  await author.query(SAVE, ['first photo', 'low tide'])
  await regions.partition('eu', 'us')
  await using strict = await tidemark({
    waitForCatalog: true,
    region: 'us',
    regions: await regions.addresses('us'),
    guarantee: 'read-your-writes',
    secret: SECRET,
    lostWrites: 'error',
  })
  await expect(strict.session(author.token()).query(SAVE, ['third photo', 'storm'])).rejects.toMatchObject({
    code: 'TIDEMARK_NOT_ARRIVED',
  })
  const remote = databases.us!.session(author.token())
  await remote.query(SAVE, ['second photo', 'high tide'])
  expect(remote.lastWrite).toMatchObject({ acknowledged: true, lacksEarlier: true })
  await regions.heal()
  await regions.caughtUp()
  const next = databases.us!.session(remote.token())
  expect((await next.query(READ, ['first photo'])).rows).toEqual([{ caption: 'low tide' }])
  expect(next.lastOutcome?.guarantee).toBe('read-your-writes')
  await next.query(SAVE, ['fourth photo', 'calm'])
  expect(next.lastWrite?.lacksEarlier).toBeUndefined()
})

test('a token store lets a second device see what was written in its region, and never fails', async () => {
  const failures: unknown[] = []
  const onWarning = (warning: unknown) => failures.push(warning)
  subscribe('tidemark:warning', onWarning)
  onTestFinished(() => void unsubscribe('tidemark:warning', onWarning))
  const config = { region: 'us', regions: await regions.addresses('us'), guarantee: 'read-your-writes', secret: SECRET }
  await using db = await tidemark({ waitForCatalog: true, ...config, store: postgresTokenStore(), storeTimeoutMs: 10_000 })
  const [user, cluster] = ['bea', regions.cluster('us')]
  const phone = db.session(undefined, { user })
  await phone.query(SAVE, ['of bea', 'low tide'])
  await cluster.pause('replica-1')
  for (let i = 0; i < 4; i++) {
    await db.session(undefined, { user }).query(SAVE, [`of bea ${i}`, 'high tide'])
    const laptop = db.session(phone.token(), { user })
    expect((await laptop.query(READ, [`of bea ${i}`])).rows).toEqual([{ caption: 'high tide' }])
  }
  await cluster.resume('replica-1')
  expect(failures).toEqual([])
})

test('while the replication to this region stands still, the region that has the writes serves', async () => {
  const { us } = databases
  const cluster = regions.cluster('us')
  const [subscription] = await cluster.query<{ name: string }>(
    cluster.primary,
    `SELECT subname AS name FROM pg_subscription JOIN pg_database ON datname = current_database() WHERE subname LIKE '%eu%'`,
  )
  await cluster.query(cluster.primary, `ALTER SUBSCRIPTION ${subscription!.name} DISABLE`)
  const author = databases.eu!.session()
  await author.query(SAVE, ['photo of eu', 'low tide'])
  const remote = us!.session(author.token())
  await remote.query(SAVE, ['photo of us', 'high tide'])
  expect(remote.lastWrite?.lacksEarlier).toBe(true)
  const next = us!.session(remote.token())
  const { rows } = await next.query(`SELECT caption FROM photos WHERE id IN ('photo of eu', 'photo of us') ORDER BY 1`)
  expect([rows.length, next.lastOutcome?.guarantee]).toEqual([2, 'read-your-writes'])
  await cluster.query(cluster.primary, `ALTER SUBSCRIPTION ${subscription!.name} ENABLE`)
  await regions.caughtUp()
})

test('with monotonic reads, a reader who travels does not lose sight of a photo of a third region', async () => {
  const guarantee = 'monotonic-reads'
  const seeRemote = async (id: string) => {
    await databases.eu!.session().query(SAVE, [id, 'low tide'])
    const reader = databases.us!.session(undefined, { guarantee })
    await expect.poll(async () => (await reader.query(READ, [id])).rows.length).toBe(1)
    const remote = databases.ap!.session(reader.token(), { guarantee })
    return { rows: (await remote.query(READ, [id])).rows, guarantee: remote.lastOutcome?.guarantee }
  }
  await seeRemote('opens connections')
  // The photo takes half a second to `ap`, and the reader gets there earlier.
  await regions.distance('eu', 'ap', 1_000)
  const seen = await seeRemote('of a third region')
  await regions.distance('eu', 'ap', 160)
  expect(seen).toEqual({ rows: [{ caption: 'low tide' }], guarantee })
})

type ReadOnClient = (client: pg.PoolClient, id: string) => Promise<unknown[]>
const byQuery: ReadOnClient = async (client, id) => (await client.query(READ, [id])).rows
const byCursor: ReadOnClient = (client, id) => client.query(new Cursor(READ, [id])).read(2)
const byUpdate: ReadOnClient = async (client, id) =>
  (await client.query('UPDATE photos SET caption = caption WHERE id = $1 RETURNING caption', [id])).rows

test.each([
  ['a read in a transaction', 'BEGIN', byQuery],
  ['a cursor', "SET app.tenant = 'a'", byCursor],
  ['a write', "SET app.tenant = 'a'", byUpdate],
])('on a client that has its connection already, %s waits for a write of another region', async (id, first, read) => {
  const remote = databases.ap!.session()
  await withClient(remote.pool, async client => {
    await client.query(first)
    const author = databases.eu!.session()
    await author.query(SAVE, [id, 'low tide'])
    remote.merge(author.token())
    expect(await read(client, id)).toEqual([{ caption: 'low tide' }])
  })
})

test('reads of a transaction on the primary report that a write of another region has not arrived', async () => {
  await regions.partition('eu', 'us')
  onTestFinished(() => regions.heal().then(() => regions.caughtUp()))
  const author = databases.eu!.session()
  await author.query(SAVE, ['cut off', 'low tide'])
  for (const read of [byQuery, byCursor]) {
    const remote = databases.us!.session(author.token())
    await withClient(remote.pool, async client => {
      await client.query('BEGIN')
      expect(await read(client, 'cut off')).toEqual([])
      expect(remote.lastOutcome).toMatchObject({ guarantee: 'eventual', fallback: 'other-region' })
    })
  }
})

test('a region that is 560 ms away is used', async () => {
  await regions.distance('eu', 'us', 560)
  onTestFinished(() => regions.distance('eu', 'us', 90))
  await using db = await tidemark({
    waitForCatalog: true,
    region: 'us',
    regions: await regions.addresses('us'),
    guarantee: 'read-your-writes',
    secret: SECRET,
  })
  const signIn = async () => {
    const laptop = db.session(undefined, { user: 'far away' })
    await laptop.query(READ, ['any'])
    return laptop.lastOutcome?.guarantee
  }
  await expect.poll(signIn).toBe('read-your-writes')
})

test("with lostWrites: 'error', an open transaction refuses each write that lacks an earlier one, but no clean-up", async () => {
  await using strict = await tidemark({
    waitForCatalog: true,
    region: 'us',
    regions: await regions.addresses('us'),
    guarantee: 'read-your-writes',
    secret: SECRET,
    lostWrites: 'error',
  })
  await regions.partition('eu', 'us')
  onTestFinished(() => regions.heal().then(() => regions.caughtUp()))
  const [author, remote] = [databases.eu!.session(), strict.session()]
  await author.query(SAVE, ['out of reach', 'low tide'])
  await withClient(remote.pool, async client => {
    for (const text of ['BEGIN', 'SAVEPOINT here']) await client.query(text)
    remote.merge(author.token())
    await client.query('ROLLBACK TO here')
    for (const id of ['refused', 'refused, too']) {
      await expect(client.query(SAVE, [id, 'storm'])).rejects.toMatchObject({ code: 'TIDEMARK_NOT_ARRIVED' })
    }
    for (const text of ['ROLLBACK', 'RESET ALL']) await client.query(text)
  })
})
