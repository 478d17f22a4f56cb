/** A user on a new device may have written anywhere. So each region is asked, also one that has not written for long. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Tidemark, tidemark } from '../../../src/engines/postgres/index.js'
import { CREATE_REGION_TABLE } from '../../../src/engines/postgres/regions/region-table.js'
import { type Regions, startRegions } from '../../../src/testing/index.js'
import { SECRET } from '../../support/database.js'

let regions: Regions
let db: Tidemark

beforeAll(async () => {
  const publications = ['tidemark_regions']
  regions = await startRegions({ regions: ['eu', 'us'], replicas: 0, schema: CREATE_REGION_TABLE, publications })
  db = await tidemark({
    waitForCatalog: true,
    region: 'eu',
    regions: await regions.addresses('eu'),
    secret: SECRET,
    logger: { warn: () => {} },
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
