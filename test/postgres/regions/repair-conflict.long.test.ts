/** The steps by which examples/regions/README.md repairs a conflict that has stopped the replication between two regions. */
import { expect, test } from 'vitest'
import { startRegions } from '../../../src/testing/index.ts'

const SCHEMA = 'CREATE TABLE photos (id int PRIMARY KEY, caption text); CREATE PUBLICATION photos FOR TABLE photos'

const REMOVE_HERE_ONLY = `SELECT pg_replication_origin_create('repair');
  SELECT pg_replication_origin_session_setup('repair');
  DELETE FROM photos WHERE id = 7;
  SELECT pg_replication_origin_session_reset();
  SELECT pg_replication_origin_drop('repair')`

test('after the repair, both regions have the same row, and all others', async () => {
  await using regions = await startRegions({ regions: ['eu', 'us'], replicas: 0, schema: SCHEMA, publications: ['photos'] })
  const run = (region: 'eu' | 'us', sql: string) => regions.cluster(region).query('primary', sql)
  const photos = (region: 'eu' | 'us') => run(region, 'SELECT id, caption FROM photos ORDER BY id')
  await regions.partition('eu', 'us')
  await run('eu', `INSERT INTO photos VALUES (7, 'of eu')`)
  await run('us', `INSERT INTO photos VALUES (7, 'of us')`)
  await regions.heal()
  await run('eu', `INSERT INTO photos VALUES (8, 'next')`)
  await expect(regions.caughtUp({ timeoutMs: 1_000 })).rejects.toThrow('had applied the writes')

  for (const region of ['eu', 'us'] as const) await run(region, REMOVE_HERE_ONLY)
  await regions.caughtUp()
  await run('eu', `UPDATE photos SET caption = 'of eu' WHERE id = 7`)
  await regions.caughtUp()
  const expected = [
    { id: 7, caption: 'of eu' },
    { id: 8, caption: 'next' },
  ]
  expect(await photos('eu')).toEqual(expected)
  expect(await photos('us')).toEqual(expected)
})
