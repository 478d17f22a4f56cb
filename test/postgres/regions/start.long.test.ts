/** What a process with several regions says when it starts, and when it ends soon after. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { Tidemark, type TidemarkConfig, tidemark } from '../../../src/engines/postgres/index.ts'
import { CREATE_REGION_TABLE } from '../../../src/engines/postgres/regions/region-table.ts'
import { tokenExchange } from '../../../src/http/exchange.ts'
import { type Regions, startRegions } from '../../../src/testing/index.ts'
import { DIST } from '../../support/build-once.ts'
import { SECRET } from '../../support/database.ts'

const SCHEMA = `CREATE TABLE photos (id int PRIMARY KEY); CREATE PUBLICATION photos FOR TABLE photos; ${CREATE_REGION_TABLE}
  CREATE ROLE app LOGIN PASSWORD 'app'; GRANT pg_monitor TO app; GRANT SELECT ON tidemark_regions TO app`

let regions: Regions
let warnings: string[] = []
const logger = { warn: (message: string) => void warnings.push(message) }

beforeAll(async () => {
  const publications = ['photos', 'tidemark_regions']
  regions = await startRegions({ regions: ['eu', 'us'], replicas: 0, schema: SCHEMA, publications })
})
afterAll(() => regions?.close())

async function config(): Promise<TidemarkConfig> {
  warnings = []
  return {
    region: 'eu',
    regions: await regions.addresses('eu'),
    guarantee: 'read-your-writes',
    secret: SECRET,
    logger,
    waitForCatalog: true,
  }
}

async function onEu(sql: string): Promise<void> {
  await regions.cluster('eu').query('primary', sql)
}

test('a program that ends before the other region has answered warns of nothing', async () => {
  await regions.distance('eu', 'us', 500)
  const { region, regions: addresses, secret } = await config()
  const program = `import { tidemark } from '${DIST}/engines/postgres/index.js'
    const db = await tidemark(${JSON.stringify({ region, regions: addresses, guarantee: 'read-your-writes', secret })})
    await db.session().query('SELECT 1')
    await db.close()`
  const { stderr } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program])
  await regions.distance('eu', 'us', 0)
  expect(stderr).not.toContain('(us)')
})

test('Tidemark.open() becomes ready', async () => {
  const { regions: addresses, ...others } = await config()
  const { eu, us } = addresses!
  const db = Tidemark.open({ ...others, regions: { eu: { nodes: [eu!.primary!] }, us: us! } })
  try {
    await db.ready
    expect((await db.session().query('SELECT 1 AS one')).rows).toEqual([{ one: 1 }])
  } finally {
    await db.close()
  }
})

const WAYS = ['session', 'pool', 'a POST', 'a POST that opts in']

test.each(WAYS)("a traveller's first read finds a write that does not arrive: %s", async how => {
  await onEu('ALTER SUBSCRIPTION from_us DISABLE')
  onTestFinished(() => onEu('ALTER SUBSCRIPTION from_us ENABLE'))
  await expect.poll(() => regions.cluster('eu').query('primary', 'SELECT pid FROM pg_stat_subscription')).toEqual([{ pid: null }])
  const open = async (region: string) => {
    const db = await tidemark({
      region,
      regions: await regions.addresses(region),
      guarantee: 'read-your-writes',
      secret: SECRET,
      logger,
    })
    onTestFinished(() => db.close())
    return db
  }
  const home = (await open('us')).session()
  await home.query('INSERT INTO photos VALUES ($1)', [how.length])
  const eu = await open('eu')
  const headers = new Headers({ 'Tidemark-Token': home.token() })
  const session = how.startsWith('a POST') ? tokenExchange(eu)(headers, { method: 'POST' }).session : eu.session(home.token())
  const find = `SELECT id FROM photos WHERE id = ${how.length}`
  const read = () => (how === 'pool' ? session.pool.query(find) : session.query(find))
  const optedIn = () => session.run(() => eu.withOptions({ guarantee: 'read-your-writes' }, read))
  expect((await (how.endsWith('opts in') ? optedIn() : read())).rows).toHaveLength(1)
  expect(await regions.cluster('eu').query('primary', find)).toEqual([])
})

test('a region that cannot be reached makes its travellers wait, and no write fail', async () => {
  const { regions: addresses, ...others } = await config()
  const db = await tidemark({ ...others, regions: { eu: addresses!.eu!, us: { primary: 'postgres://127.0.0.1:1/nowhere' } } })
  try {
    await expect
      .poll(() => warnings.join())
      .toContain('(us): no primary is known: users who have written in that region may wait')
    expect(warnings.join()).not.toContain('writes fail')
  } finally {
    await db.close()
  }
})

test('a user who may not write to tidemark_regions gets the command that fixes it', async () => {
  const { regions: addresses, ...others } = await config()
  const url = new URL(String(addresses!.eu!.primary))
  url.username = 'app'
  url.password = 'app'
  const db = await tidemark({ ...others, regions: { eu: { primary: url.href }, us: addresses!.us! } })
  await db.close()
  expect(warnings.join('\n')).toContain('run: GRANT SELECT, INSERT, DELETE ON tidemark_regions TO app;')
})

test('with three regions, tables without a rule which version wins cause a warning', async () => {
  const { regions: addresses, ...others } = await config()
  const ap = { primary: 'postgres://127.0.0.1:1/nowhere' }
  await (await tidemark({ ...others, regions: { ...addresses, ap } })).close()
  expect(warnings.join('\n')).toContain('no rule decides which version of a row wins in photos. With three regions')
  await (await tidemark(await config())).close()
  expect(warnings.join('\n')).not.toContain('no rule')
})

test('rows and positions that come by two subscriptions cause a warning', async () => {
  const before = await config()
  await (await tidemark(before)).close()
  expect(warnings.join()).not.toContain('subscription')

  const url = (await regions.addresses('eu')).us!.primary
  await onEu('ALTER SUBSCRIPTION from_us SET PUBLICATION tidemark_regions, tidemark_testing WITH (copy_data = false)')
  await onEu(`CREATE SUBSCRIPTION photos_of_us CONNECTION '${url}' PUBLICATION photos WITH (copy_data = false, origin = none)`)
  await (await tidemark(await config())).close()
  expect(warnings.join('\n')).toContain('the subscription photos_of_us replicates rows from another region, but not the table')
  expect(warnings.join('\n')).not.toContain('subscription from_us')
})
