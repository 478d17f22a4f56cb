import { createRequire } from 'node:module'
import knex, { type Knex } from 'knex'
import { afterEach, expect, onTestFinished, test, vi } from 'vitest'
import { type AttachOptions, attach } from '../../src/orm/knex/index.ts'
import { openDatabase } from '../support/database.ts'
import { expectOnReplica, newId, useServers } from './servers.ts'

const require = createRequire(import.meta.url)
const servers = useServers('postgres')

afterEach(() => {
  for (const path of Object.keys(require.cache)) if (/node_modules.bluebird/.test(path)) delete require.cache[path]
})

async function attached(options?: AttachOptions) {
  const orm = knex({ client: 'pg', connection: servers.login() })
  onTestFinished(() => orm.destroy())
  const db = await attach(orm, servers.options(options))
  await expectOnReplica(db, () => orm('here'))
  return { orm, db }
}

const aboutBluebird = (warn: ReturnType<typeof vi.fn>) => warn.mock.calls.flat().filter(line => /Bluebird/.test(line))

test('the log names Bluebird once, and only when it is loaded and sessions use tokens', async () => {
  const warn = vi.fn()
  const db = await openDatabase(servers.cluster, { logger: { warn } })
  onTestFinished(() => db.close())

  db.session()
  require('bluebird')
  for (let n = 0; n < 10; n++) db.session(undefined, { guarantee: 'latest' })
  expect(aboutBluebird(warn)).toEqual([])

  for (let n = 0; n < 10; n++) db.session()
  expect(aboutBluebird(warn)).toEqual([expect.stringContaining("in another request's session")])
})

const CHAINS: Record<string, (query: () => Knex.QueryBuilder) => PromiseLike<unknown>> = {
  '.then()': query => require('bluebird').resolve().then(query),
  '.catch()': query => require('bluebird').reject(new RangeError()).catch(RangeError, query),
  '.map()': query => require('bluebird').map([1], query).get(0),
  '.mapSeries()': query => require('bluebird').mapSeries([1], query).get(0),
  '.reflect()': query => require('bluebird').resolve().then(query).reflect().call('value'),
}

test.for(Object.entries(CHAINS))("a builder from %s runs in its caller's session, even a shared one", async ([, chain]) => {
  require('bluebird')
  const { orm, db } = await attached()
  const visitor = db.session()
  const author = db.session()
  const { shared } = visitor.run(() => ({ shared: orm('here') }))

  // The visitor comes first in each tick, so Bluebird's queue runs in the visitor's context.
  const besideVisitor = (query: () => Knex.QueryBuilder) =>
    Promise.all([visitor.run(() => chain(() => shared)), author.run(() => chain(query))])
  await besideVisitor(() => orm('notes').insert({ id: newId() }))
  const [ofVisitor, ofAuthor] = await besideVisitor(() => shared)

  expect(ofVisitor).toEqual([{ node: 'replica' }])
  expect(ofAuthor).toEqual([{ node: 'primary' }])
  expect(await author.run(async () => await shared)).toEqual([{ node: 'primary' }])
})

test('with the adapter, the log says what remains unsafe', async () => {
  require('bluebird')
  const warn = vi.fn()

  await attached({ logger: { warn } })

  expect(aboutBluebird(warn)).toEqual([expect.stringContaining('not its coroutines')])
})
