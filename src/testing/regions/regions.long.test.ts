/** Three regions that receive each other's writes: what travels between them, and what the network between them does. */
import { execFile } from 'node:child_process'
import { chmodSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { DIST } from '../../../test/support/build-once.ts'
import { type Regions, startRegions } from '../index.ts'

const HOUR_MS = 3_600_000

let regions: Regions

beforeAll(async () => {
  regions = await startRegions({
    regions: ['eu', 'us-east', 'ap'],
    schema: region => `create table notes (id text primary key, region text default '${region}');
      create publication notes for table notes`,
    publications: ['notes'],
  })
})

afterAll(() => regions.close())

let lastId = 0
async function write(region: string): Promise<string> {
  lastId++
  const id = `${lastId} of ${region}`
  await regions.cluster(region).query('primary', 'insert into notes (id) values ($1)', [id])
  return id
}

async function ids(region: string, node = 'primary'): Promise<string[]> {
  return (await regions.cluster(region).query<{ id: string }>(node, 'select id from notes')).map(row => row.id)
}

test('every region receives the writes of all others, with their values, and so do its replicas', async () => {
  const written = await Promise.all(regions.names.map(write))
  await regions.caughtUp()
  for (const region of regions.names) {
    await regions.cluster(region).caughtUp()
    expect(await ids(region, 'replica-1')).toEqual(expect.arrayContaining(written))
    const distinct = 'select count(distinct region)::int as regions from notes'
    expect(await regions.cluster(region).query('primary', distinct)).toEqual([{ regions: 3 }])
  }
})

test('every region is a database cluster of its own', async () => {
  const identifier = 'select system_identifier as id from pg_control_system()'
  const found = await Promise.all(
    regions.names.map(region => regions.cluster(region).query<{ id: string }>('primary', identifier)),
  )
  expect(new Set(found.map(([row]) => row!.id)).size).toBe(3)
})

test('an application reaches all servers from each region, those at home directly', async () => {
  const home = await regions.addresses('eu')
  expect(Object.keys(home)).toEqual(regions.names)
  const eu = regions.cluster('eu')
  expect(home.eu).toEqual({ primary: eu.url('primary'), replicas: [eu.url('replica-1')] })
  expect(home.ap!.primary).not.toBe(regions.cluster('ap').url('primary'))
  expect(await regions.addresses('eu')).toEqual(home)
  const id = await write('ap')
  await regions.cluster('ap').caughtUp()
  for (const url of [home.ap!.primary, ...home.ap!.replicas]) expect(await idsAt(url)).toContain(id)
})

async function idsAt(url: string): Promise<string[]> {
  const client = new pg.Client(url)
  await client.connect()
  try {
    return (await client.query<{ id: string }>('select id from notes')).rows.map(row => row.id)
  } finally {
    await client.end()
  }
}

/** Each of these stops everything between `eu` and `ap`, and nothing else that the test uses. */
const interruptions = [
  {
    name: 'a distance',
    begin: () => regions.distance('eu', 'ap', HOUR_MS),
    end: () => regions.distance('ap', 'eu', 0),
  },
  { name: 'a partition', begin: () => regions.partition('eu', 'ap'), end: () => regions.heal('ap', 'eu') },
  { name: 'an unplugged region', begin: () => regions.unplug('ap'), end: () => regions.heal() },
]

describe.each(interruptions)('$name', ({ begin, end }) => {
  test('holds up replication and applications between two regions, and not at home or elsewhere', async () => {
    const { ap } = await regions.addresses('eu')
    await begin()
    const id = await write('eu')
    await expect.poll(() => ids('us-east')).toContain(id)
    expect(await ids('ap')).not.toContain(id)
    await expect(regions.caughtUp({ timeoutMs: 100 })).rejects.toThrow('had applied the writes of all others')

    const client = new pg.Client({ connectionString: ap!.primary, connectionTimeoutMillis: 200 })
    await expect(client.connect()).rejects.toThrow('timeout')
    expect(await idsAt((await regions.addresses('ap')).ap!.primary)).not.toContain(id)

    await end()
    await regions.caughtUp()
    expect(await ids('ap')).toContain(id)
    expect(await idsAt(ap!.primary)).toContain(id)
  })
})

test('a distance survives a partition', async () => {
  await regions.distance('eu', 'ap', HOUR_MS)
  await regions.partition('eu', 'ap')
  await regions.heal()
  const id = await write('eu')
  await expect.poll(() => ids('us-east')).toContain(id)
  expect(await ids('ap')).not.toContain(id)
  await regions.distance('eu', 'ap', 0)
  await regions.caughtUp()
  expect(await ids('ap')).toContain(id)
})

test('after a promotion, the addresses have the new roles, and writes travel to and from the new primary', async () => {
  const before = await regions.addresses('eu')
  const us = regions.cluster('us-east')
  await us.kill('primary')
  await us.promote('replica-1')
  const after = await regions.addresses('eu')
  expect(after['us-east']).toEqual({ primary: before['us-east']!.replicas[0], replicas: [] })
  const id = await write('eu')
  await us.query('replica-1', `insert into notes values ('of the new primary')`)
  await regions.caughtUp()
  expect(await idsAt(after['us-east']!.primary)).toContain(id)
  expect(await ids('ap')).toContain('of the new primary')
})

test('wrong options and names have clear errors', async () => {
  const code = 'TIDEMARK_CONFIGURATION'
  for (const names of [['eu'], ['eu', 'eu'], ['eu', 'US'], 'eu', undefined]) {
    await expect(startRegions({ regions: names as string[] })).rejects.toMatchObject({
      code,
      message: expect.stringContaining('regions must be a list of 2 to 5 different names'),
    })
  }
  await expect(startRegions({ regions: ['eu', 'us'], publication: 'x' } as never)).rejects.toThrow('did you mean publications?')
  await expect(regions.addresses('mars')).rejects.toThrow('no region "mars"; there are eu, us-east, ap')
  await expect(regions.partition('eu', 'eu')).rejects.toMatchObject({ code })
  await expect(regions.distance('eu', 'ap', -1)).rejects.toMatchObject({ code })
})

test('a start that fails says why', async () => {
  const two = { regions: ['eu', 'us'], replicas: 0 }
  await expect(startRegions({ ...two, schema: 'create tabel notes ()' })).rejects.toThrow('syntax error at or near "tabel"')
  await expect(startRegions({ ...two, publications: ['nothing'] })).rejects.toThrow('did not create the publication "nothing"')
  await expect(startRegions({ ...two, settings: { no_such_setting: '1' } })).rejects.toMatchObject({
    code: 'TIDEMARK_CLUSTER_START',
  })
})

test('the end of the process removes all regions, even if a subscription waits for a replica', async () => {
  const temporary = mkdtempSync(join(tmpdir(), 'tidemark-test-tmp-'))
  chmodSync(temporary, 0o777)
  const program = `import { startRegions } from '${DIST}/testing/index.js'
    const regions = await startRegions({ regions: ['eu', 'us'] })
    await regions.cluster('eu').kill('replica-1')
    await regions.cluster('eu').restart('primary')
    const waiting = "select from pg_stat_activity where wait_event = 'LibpqwalreceiverConnect'"
    while ((await regions.cluster('eu').query('primary', waiting)).length === 0);`
  try {
    await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program], {
      env: { PATH: process.env.PATH, TMPDIR: temporary },
    })
    expect(readdirSync(temporary)).toEqual([])
  } finally {
    rmSync(temporary, { recursive: true })
  }
}, 120_000)
