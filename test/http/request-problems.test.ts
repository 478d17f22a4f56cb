/** What a dry run tells of clients that drop their tokens, and of an option `user` that names nobody. */
import { createServer } from 'node:http'
import express from 'express'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { readYourWrites } from '../../src/http/express.ts'
import { memoryTokenStore } from '../../src/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { openDatabase, warm } from '../support/database.ts'
import { closing, listening, running } from './apps/app.ts'
import { Jar, send } from './fixtures.ts'

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'create table notes (id int)')
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

async function dryRun(options = {}, config = {}) {
  const log = []
  const logger = { warn: line => line.includes('a client') && log.push(line) }
  const db = await warm(await openDatabase(cluster, { useReplicas: false, logger, ...config }), 'select from notes')
  const routes = express().use(readYourWrites(db, options))
  routes.post('/notes', (_, res) => db.pool.query('insert into notes values (1)').then(() => res.end()))
  routes.get('/notes', (_, res) => db.pool.query('select from notes').then(() => res.end()))
  routes.post('/whole', (_, res) => res.writeHead(200, { 'content-length': 2 }).write('ä', () => res.end()))
  routes.post('/part', (_, res) => res.writeHead(200, { 'content-length': 2 }).write('a', () => res.end('b')))
  const server = await listening(createServer(routes))
  const app = running(server, () => closing(server))
  onTestFinished(() => app.close().then(() => db.close()))
  const call = (method, headers = {}, path = '/notes?q=secret') => send(app.origin, method, path, headers)
  const browser = () => {
    const jar = new Jar()
    return Object.assign(async method => jar.take(await call(method, jar.headers)), { jar })
  }
  return { db, log, call, browser }
}

test('one client that drops its token shows among good browsers', async () => {
  const { db, log, call, browser } = await dryRun()
  for (let i = 0; i < 6; i++) {
    const clients = [browser(), browser(), method => call(method, { 'user-agent': 'app/1' })]
    for (const client of clients) for (const method of ['POST', 'GET']) await client(method)
  }
  expect(log).toEqual([expect.stringMatching(/GET \/notes: .*"app\/1".* may miss .*withConsistency.*token store.*commit wait/)])
  expect(db.stats().requestProblems).toEqual({ 'token-not-returned': 4 })
})

test.each([
  ['causes a warning', {}, 1],
  ['does no harm with a store', { store: memoryTokenStore() }, 0],
])('a forwarded older cookie %s', async (_, config, lines) => {
  const { log, call, browser } = await dryRun({ user: () => 'ann' }, config)
  const ann = browser()
  await ann('POST')
  for (let i = 0; i < 3; i++) for (const method of ['POST', 'GET']) await call(method, ann.jar.headers)
  expect(log).toHaveLength(lines)
})

test('people behind one address, and a webhook, raise nothing', async () => {
  const { db, call, browser } = await dryRun()
  const [ann, bob] = [browser(), browser()]
  for (let i = 0; i < 6; i++) {
    for (const writer of [ann, browser()]) {
      await writer('POST')
      await bob('GET')
      await writer('GET')
    }
    await call('POST', { 'user-agent': 'payments' })
  }
  expect(db.stats().requestProblems).toBeUndefined()
})

test.each([
  ['names nobody', { user: () => undefined }, 1],
  ['names somebody', { user: req => req.get('x-user') }, 0],
  ['is not set', {}, 0],
])('the option user %s', async (_, options, lines) => {
  const { log, call } = await dryRun(options)
  for (let i = 0; i < 6; i++) await call('GET', { authorization: 'Bearer wrong' }, '/missing')
  await call('GET', { 'x-user': 'ann' })
  for (let i = 0; i < 6; i++) await call('GET', { authorization: 'Bearer ann' })
  expect(log).toEqual(Array(lines).fill(expect.stringMatching(/GET \/notes: .* user has never returned a user/)))
})

test('a whole body with its length announces no late writes', async () => {
  const { call } = await dryRun()
  expect((await call('POST', {}, '/whole')).tokenCookies).toHaveLength(0)
  expect((await call('POST', {}, '/part')).tokenCookies).toHaveLength(1)
})
