/** The program of docs/advanced/unread-writes.md, with and without its remedy. */
import type { Express } from 'express'
import { expect, test } from 'vitest'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { Browser } from '../examples/browser.ts'
import { REPLICA, useServers } from '../orm/servers.ts'
import { SECRET } from '../support/database.ts'
import { afterChecks } from '../support/replicas.ts'
import { listen, runGuide } from './two-pools/guide.ts'

const VISIT = 'INSERT INTO visits VALUES (now())'
const WITHOUT_REMEDY = { 'db.background.run(': 'db.currentSession.run(' }

const servers = useServers('postgres', () => ['CREATE TABLE photos (id int)', 'CREATE TABLE visits (seen_at timestamptz)'])

async function start(changes = {}) {
  const { cluster } = servers
  const env = { PRIMARY_URL: cluster.url('primary'), REPLICA_URL: cluster.url(REPLICA), TIDEMARK_SECRET: SECRET }
  const run = { names: { process: { env } }, changes: { ...changes, 'app.listen(': 'void (' }, result: '{ db, app }' }
  const { db, app } = await runGuide<{ db: Tidemark; app: Express }>(servers, VISIT, run)

  const listed = () => {
    const names = { db, console: { table: (rows: unknown) => rows } }
    return runGuide(servers, 'console.table(db.frequentWrites())', { names })
  }
  return { url: await listen(app), listed }
}

test('after the warm-up, a client with cookies gets no token and reads from the replica', async () => {
  const { url, listed } = await start()

  async function visit() {
    const browser = new Browser(url)
    const { outcomes } = await afterChecks(() => browser.get('/'))
    return [browser.tokenCookies, outcomes.map(({ reason }) => reason ?? 'replica')]
  }

  await expect.poll(visit).toEqual([[], ['replica']])
  expect(await listed()).toEqual([])
})

test.for([
  ['with replicas', {}],
  ['in a dry run', { 'secret:': 'useReplicas: false, secret:' }],
  ['with two pools', { "db.pool.query('INSERT": "db.primary.pool.query('INSERT", 'db.pool': 'db.replica.pool' }],
] as const)('without the remedy, the list names the write %s', async ([, changes]) => {
  const { url, listed } = await start({ ...WITHOUT_REMEDY, ...changes })
  for (let n = 0; n < 3; n++) await new Browser(url).get('/')

  expect(await listed()).toEqual([{ text: VISIT, count: 3 }])
})
