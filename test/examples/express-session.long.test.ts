/** The example with logins in the database: two processes of it, on replicas that are 300 ms behind. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { createApp } from '../../examples/express-session.js'
import type { Events } from '../../src/index.js'
import { type Cluster, startCluster } from '../../src/testing/index.js'
import { configOf, until } from '../support/database.js'
import { Browser } from './browser.js'

interface Page {
  readonly user: string | null
  readonly photos: readonly { readonly caption: string }[]
}

const LAG_MS = 300
const TABLE = join(dirname(createRequire(import.meta.url).resolve('connect-pg-simple')), 'table.sql')

let cluster: Cluster
let apps: Awaited<ReturnType<typeof createApp>>[]
const open = () => new Browser(apps.map(({ url }) => url))

beforeAll(async () => {
  cluster = await startCluster({ replicas: 2 })
  await cluster.query('primary', readFileSync(TABLE, 'utf8').replace(/;[^;]*$/, ''))
  await cluster.query(
    'primary',
    'create table photos (id int generated always as identity primary key, author text, caption text)',
  )
  await cluster.caughtUp()
  for (const name of cluster.replicas) await cluster.lag(name, LAG_MS)
  const config = configOf(cluster, { waitForCatalog: true })
  apps = await Promise.all([createApp(config), createApp(config)])
})
afterAll(async () => {
  for (const app of apps ?? []) await app.close()
  await cluster?.close()
})

/** What was published while `work` ran: the nodes that reads went to, and warnings. */
async function heardDuring(work: () => Promise<void>) {
  const heard = { nodes: [] as string[], warnings: [] as string[] }
  const onRead = (message: unknown) => void heard.nodes.push((message as Events['tidemark:read']).node)
  const onWarning = (message: unknown) => void heard.warnings.push((message as Events['tidemark:warning']).message)
  subscribe('tidemark:read', onRead)
  subscribe('tidemark:warning', onWarning)
  try {
    await work()
  } finally {
    unsubscribe('tidemark:read', onRead)
    unsubscribe('tidemark:warning', onWarning)
  }
  return heard
}

test('who has just logged in, or out, is so at the next request, in any process', async () => {
  const browser = open()
  const pages: (string | null)[] = []
  const { warnings } = await heardDuring(async () => {
    for (let round = 0; round < 5; round++) {
      for (const path of ['/login', '/logout']) pages.push(((await browser.post(path, { name: 'ann' })) as Page).user)
    }
  })
  expect(pages).toEqual(Array.from({ length: 5 }, () => ['ann', null]).flat())
  expect(warnings).toEqual([])
})

test('pages of a logged-in user, and the login itself, are read from replicas, also without a primary', async () => {
  const browser = open()
  await browser.post('/login', { name: 'bob' })
  const visitTwice = async () => {
    for (const _ of apps) await browser.get('/me')
  }
  const { photos } = (await browser.post('/photos', { caption: 'Low tide' })) as Page
  expect(photos).toHaveLength(1)
  // The replicas have the user's photo and login, and both processes know.
  await until(async () => !(await heardDuring(visitTwice)).nodes.includes('primary'), 'replicas serve the pages')

  const visit = async () => {
    for (let round = 0; round < 10; round++) expect(await browser.get('/me')).toMatchObject({ user: 'bob', photos })
  }
  const well = await heardDuring(visit)
  expect(well.nodes).toHaveLength(20)
  expect(well.nodes).not.toContain('primary')
  expect(well.warnings).toEqual([])

  await cluster.stop('primary')
  const { nodes } = await heardDuring(visit)
  expect(nodes).toHaveLength(20)
})
