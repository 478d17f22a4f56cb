/** The example with two services and a queue, on replicas that are behind. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { start } from '../../examples/services.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { configOf, until } from '../support/database.ts'
import { Browser } from './browser.ts'

let cluster: Cluster
let app: Awaited<ReturnType<typeof start>>
const jobs: boolean[] = []

beforeAll(async () => {
  cluster = await startCluster({ replicas: 2 })
  await cluster.query(
    'primary',
    'create table photos (id int generated always as identity primary key, author text not null, caption text not null)',
  )
  await cluster.query('primary', 'create table authors (name text primary key, motto text)')
  await cluster.caughtUp()
  await cluster.lag('replica-1', 300)
  await cluster.lag('replica-2', 600_000)
  app = await start(configOf(cluster, { waitForCatalog: true }), cluster.url('primary'), found => jobs.push(found))
})
afterAll(async () => {
  await app?.close()
  await cluster?.close()
})

test('each service shows the writes that a user made through the other, and each job finds its photo', async () => {
  const author = new Browser(app.url, { 'x-user': 'ada' })
  for (let round = 1; round <= 10; round++) {
    const caption = `photo ${round}`
    const [newest] = (await author.post('/photos', { caption })) as { readonly caption: string }[]
    expect(newest?.caption).toBe(caption)
    expect(await author.post('/motto', { motto: `motto ${round}` })).toEqual({ motto: `motto ${round}` })
  }
  await until(() => jobs.length >= 10, 'the jobs are done', 25_000)
  expect(jobs).toEqual(Array(10).fill(true))
  // The replica has none of these writes.
  expect(await cluster.query('replica-2', 'select id from photos')).toEqual([])
})
