/** The middleware refuses options that it does not have, as everything else does (`test/options.test.ts`). */
import { afterAll, expect, test } from 'vitest'
import { dashboard } from '../../src/dashboard/index.ts'
import { Tidemark } from '../../src/engines/postgres/index.ts'
import * as express from '../../src/http/express.ts'
import * as fastify from '../../src/http/fastify.ts'
import { withConsistency } from '../../src/http/fetch.ts'
import * as hono from '../../src/http/hono.ts'
import { betweenServices, tokenBaggage, tokenExchange } from '../../src/http/index.ts'
import * as koa from '../../src/http/koa.ts'
import * as node from '../../src/http/node.ts'
import * as websocket from '../../src/http/websocket.ts'
import { errorBudget, openTelemetry, prometheus } from '../../src/observe/index.ts'
import * as prisma from '../../src/orm/prisma.ts'

const config = {
  guarantee: 'read-your-writes',
  primary: 'postgres://a@127.0.0.1:1/a',
  secret: 'of these tests only, long enough',
  logger: { warn: () => {} },
}
const db = Tidemark.open({ ...config, guarantee: 'monotonic-reads' })
db.ready.catch(() => {})
afterAll(() => db.close())

test.each(Object.entries({ express, fastify, hono, koa, node }))('tidemark/%s', (_, { readYourWrites }) => {
  readYourWrites(db, { user: () => 'ann', guarantee: undefined, carrier: 'cookie' })
  expect(() => readYourWrites(db, { users: () => 'ann' } as never)).toThrow('did you mean user?')
  expect(() => readYourWrites(db, { user: 'ann' } as never)).toThrow('user must be a function, not "ann"')
  expect(() => readYourWrites(db, { cookie: { samesite: 'lax' } } as never)).toThrow('did you mean sameSite?')
})

test('the hook of Fastify', () => {
  fastify.readYourWrites(db, { hook: 'preHandler' })
  expect(() => fastify.readYourWrites(db, { hook: 'prehandler' } as never)).toThrow(/hook must be 'onRequest' or 'preHandler'/)
})

test('withConsistency()', () => {
  expect(() => withConsistency(fetch, { origin: ['http://a'] } as never)).toThrow('did you mean origins?')
})

test('the user option: a misspelled name would mean no user', () => {
  const open = tokenExchange(db)
  expect(() => open(new Headers(), { usr: 'ann' } as never)).toThrow('did you mean user?')
})

test('the guarantee of the database holds for requests', () => {
  expect(tokenExchange(db)(new Headers()).session.guarantee).toBe('monotonic-reads')
})

test.each(
  Object.entries({
    express: express.readYourWrites,
    fastify: fastify.readYourWrites,
    hono: hono.readYourWrites,
    koa: koa.readYourWrites,
    node: node.readYourWrites,
    websocket: websocket.readYourWrites,
    prisma: prisma.readYourWrites,
    sessionOf: express.sessionOf,
    tokenExchange,
    tokenBaggage,
    betweenServices,
    dashboard,
    errorBudget,
    openTelemetry,
    prometheus,
  }),
)('%s explains what is wrong with its database', async (_, entryPoint) => {
  const call = async (given: unknown) => entryPoint(given as never, {} as never)
  await expect(call(Promise.resolve(db))).rejects.toThrow('await tidemark(')
  await expect(call(db.pool)).rejects.toThrow('Pass db itself')
  await expect(call(undefined)).rejects.toMatchObject({ code: 'TIDEMARK_CONFIGURATION' })
})
