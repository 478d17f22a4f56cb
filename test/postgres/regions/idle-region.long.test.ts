/** A user on a new device may have written anywhere. So each region is asked, also one that has not written for long. */
import { Registry } from 'prom-client'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { type Tidemark, tidemark } from '../../../src/engines/postgres/index.ts'
import { CREATE_REGION_TABLE } from '../../../src/engines/postgres/regions/region-table.ts'
import { appliedOn, COMMITTED } from '../../../src/index.ts'
import { prometheus } from '../../../src/observe/index.ts'
import { type Regions, startRegions } from '../../../src/testing/index.ts'
import { SECRET } from '../../support/database.ts'

let regions: Regions
let db: Tidemark
const log: string[] = []

beforeAll(async () => {
  const publications = ['tidemark_regions']
  regions = await startRegions({ regions: ['eu', 'us'], replicas: 0, schema: CREATE_REGION_TABLE, publications })
  db = await tidemark({
    waitForCatalog: true,
    region: 'eu',
    regions: await regions.addresses('eu'),
    guarantee: 'read-your-writes',
    secret: SECRET,
    logger: { warn: line => log.push(line) },
  })
})

afterAll(async () => {
  await db?.close()
  await regions?.close()
})

test('an idle region has nothing of the user, so no loss is reported', async () => {
  // The first request may be served before the process knows the other region.
  for (const user of ['ada', 'grace', 'mary']) {
    const session = db.session(undefined, { user })
    await session.query('SELECT 1')
    expect(session.lastOutcome).toMatchObject({ possiblyLost: false, guarantee: 'read-your-writes' })
  }
})

test('with the canary, the lag from an idle region is exported, and grows only while its subscription is stopped', async () => {
  const register = new Registry()
  const exporter = await prometheus(db, { register })
  onTestFinished(() => exporter.close())
  await using _canary = db.canary({ everyMs: 200 })
  const lagSeconds = async () =>
    Number(/^tidemark_region_lag_seconds\{.*region="eu",from="us".*\} (.+)$/m.exec(await register.metrics())?.[1])
  const alter = (change: string) => regions.cluster('eu').query('primary', `ALTER SUBSCRIPTION from_us ${change}`)

  await alter('DISABLE')
  await expect.poll(lagSeconds).toBeGreaterThan(2)

  await alter('ENABLE')
  await expect.poll(lagSeconds).toBeLessThan(2)
})

test('the lag between regions is no longer shown after the canary has stopped', async () => {
  const canary = db.canary()
  await expect.poll(() => db.status()[0]!.regionLag).toMatchObject([{ from: 'us', reachable: true }])

  await canary.stop()
  expect(db.status()[0]).not.toHaveProperty('regionLag')
})

test("appliedOn('all') warns once that it leaves out the other region", async () => {
  await regions.cluster('eu').query('primary', 'CREATE TABLE notes (id int)')
  const save = writePolicy => db.withOptions({ writePolicy }, () => db.pool.query('INSERT INTO notes VALUES (1)'))
  const warnings = () => log.filter(line => line.includes('appliedOn'))

  await save(COMMITTED)
  expect(warnings()).toEqual([])

  await save(appliedOn('all'))
  await save(appliedOn('all'))
  expect(warnings()).toEqual([expect.stringContaining('another region (us)')])
})
