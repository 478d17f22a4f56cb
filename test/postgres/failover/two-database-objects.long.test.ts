/** Two database objects share a browser's cookies, and only one of them reads after a failover. */
import express from 'express'
import { expect, onTestFinished, test } from 'vitest'
import { readYourWrites } from '../../../src/http/express.ts'
import { startCluster } from '../../../src/testing/index.ts'
import { listen } from '../../docs/two-pools/guide.ts'
import { Browser } from '../../examples/browser.ts'
import { openWaiting, until } from '../../support/database.ts'

test('the object that only writes does not bring a lost write back into the cookies', async () => {
  const cluster = await startCluster({ replicas: 1 })
  onTestFinished(() => cluster.close())
  await cluster.query('primary', 'CREATE TABLE notes (id int)')
  await cluster.caughtUp()

  const both = await Promise.all(['writes', 'reads'].map(name => openWaiting(cluster, { name })))
  onTestFinished(async () => void (await Promise.all(both.map(db => db.close()))))
  const [forWrites, forReads] = [both[0]!, both[1]!]

  async function isToldOfLoss(): Promise<boolean> {
    await forReads.pool.query('SELECT * FROM notes')
    return forReads.currentSession!.lastOutcome!.possiblyLost
  }

  async function loseWrite(): Promise<void> {
    await cluster.pauseReceiver('replica-1')
    await forWrites.pool.query('INSERT INTO notes VALUES (1)')
    await cluster.kill('primary')
    await cluster.promote('replica-1')

    const isPromoted = () =>
      forReads.status().some(({ node, role, usable }) => node === 'replica-1' && role === 'primary' && usable)
    await until(isPromoted, 'the promotion is known')
  }

  const app = express().use(readYourWrites(forWrites), readYourWrites(forReads))
  app.get('/', async (_req, res) => void res.json(await isToldOfLoss()))
  app.get('/lose', async (_req, res) => void res.json(await loseWrite().then(isToldOfLoss)))
  const browser = new Browser(await listen(app))

  expect(await browser.get('/lose')).toBe(true)
  expect(browser.tokenCookies).toHaveLength(2)

  await browser.get('/')
  expect(browser.tokenCookies).toHaveLength(1)
  expect(await browser.get('/')).toBe(false)
})
