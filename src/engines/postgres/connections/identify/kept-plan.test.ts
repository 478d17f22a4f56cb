import pg from 'pg'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Cluster, startCluster } from '../../../../testing/index.ts'
import { withKeptPlan } from './kept-plan.ts'

let cluster: Cluster
let client: pg.Client

beforeAll(async () => {
  cluster = await startCluster({ replicas: 0 })
  client = new pg.Client(cluster.url('primary'))
  await client.connect()
  await client.query('create table divisors as select 1 as v')
})

afterAll(async () => {
  await client?.end()
  await cluster?.close()
})

const run = (select: string, settings = '') => withKeptPlan(client, { settings, select })
const kept = async () => (await client.query('select generic_plans::int as runs from pg_prepared_statements')).rows

test('a query is prepared once, sees each change, and is replaced by the next one', async () => {
  expect(await run('select v from divisors')).toEqual([{ v: 1 }])
  await client.query('update divisors set v = 2')
  expect(await run('select v from divisors')).toEqual([{ v: 2 }])
  expect(await kept()).toEqual([{ runs: 2 }])
  expect(await run('select 7 as v')).toEqual([{ v: 7 }])
  expect(await kept()).toEqual([{ runs: 1 }])
})

test('its settings hold for each run, and not beyond', async () => {
  const query = ["select current_setting('lock_timeout') as v", 'set local lock_timeout = 5;'] as const
  expect([await run(...query), await run(...query)]).toEqual([[{ v: '5ms' }], [{ v: '5ms' }]])
  expect((await client.query('show lock_timeout')).rows).toEqual([{ lock_timeout: '0' }])
})

test.each([
  ['before', 'select v from missing'],
  ['after', 'select 0 / (v - v) as v from divisors'],
])('a failure %s the PREPARE does not spoil the earlier query', async (_, failing) => {
  await run('select 1 as v')
  await expect(run(failing)).rejects.toThrow()
  expect(await run('select 1 as v')).toEqual([{ v: 1 }])
})
