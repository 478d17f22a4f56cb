import { expect, test } from 'vitest'
import { tidemark } from '../../../src/engines/postgres/index.ts'
import { startCluster } from '../../../src/testing/index.ts'
import { SECRET } from '../../support/database.ts'

test('without the table of positions, the start fails with the SQL to run', async () => {
  await using cluster = await startCluster({ replicas: 0 })
  const regions = { eu: { primary: cluster.url('primary') }, us: { primary: 'postgres://127.0.0.1:1/nowhere' } }
  const opened = tidemark({ region: 'eu', regions, guarantee: 'read-your-writes', secret: SECRET, logger: { warn: () => {} } })
  await expect(opened).rejects.toMatchObject({
    code: 'TIDEMARK_CONFIGURATION',
    message: expect.stringMatching(/tidemark_regions is missing.*CREATE TABLE tidemark_regions/s),
  })
})
