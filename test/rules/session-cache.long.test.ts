/** The session cache and degraded reads, through the transactions and errors of each ORM. The replica is paused throughout. */
import { createServer } from 'node:http'
import { getRequestListener } from '@hono/node-server'
import express from 'express'
import Fastify from 'fastify'
import { Hono } from 'hono'
import Koa from 'koa'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import * as onExpress from '../../src/http/express.ts'
import * as onFastify from '../../src/http/fastify.ts'
import * as onHono from '../../src/http/hono.ts'
import * as onKoa from '../../src/http/koa.ts'
import * as onNode from '../../src/http/node.ts'
import { notReady, primary, replica, sessionCache, stale } from '../../src/index.ts'
import { closing, listening, running } from '../http/apps/app.ts'
import { gate } from '../http/fixtures.ts'
import { until } from '../support/until.ts'
import { describeRule, newId, REPLICA } from './table/index.ts'
import { type OpenOrm, ORM_NAMES, openOrm } from './table/orm-transactions.ts'

const READ = 'SELECT id FROM notes'
const HOUR_MS = 3_600_000
const insert = () => `INSERT INTO notes VALUES (${newId()})`

/** Each returns a request listener that answers with the text from `handle`. */
const FRAMEWORKS = {
  'node:http': (db, handle) => onNode.readYourWrites(db)(async (_req, res) => res.end(await handle())),
  Express: (db, handle) =>
    express()
      .use(onExpress.readYourWrites(db), async (_req, res) => res.send(await handle()))
      .use(onExpress.notReadyHandler),
  Fastify: async (db, handle) => (await Fastify().register(onFastify.readYourWrites(db)).get('/', handle).ready()).routing,
  Koa: (db, handle) =>
    Object.assign(new Koa(), { silent: true })
      .use(onKoa.readYourWrites(db))
      .use(async ctx => Object.assign(ctx, { body: await handle() }))
      .callback(),
  Hono(db, handle) {
    const app = new Hono().use(onHono.readYourWrites(db)).onError((_error, c) => c.text('failed', 500))
    return getRequestListener(app.get('/', async c => c.text(await handle())).fetch, { overrideGlobalObjects: false })
  },
}

const except = { PgBouncer: 'the cache and the errors stay within the process' }

describeRule('the session cache and degraded reads work from an ORM', { except }, servers => {
  describe.each(ORM_NAMES)('%s', name => {
    let orm: OpenOrm

    beforeAll(async () => {
      await servers.cluster.resume(REPLICA)
      await servers.cluster.caughtUp()
      orm = await openOrm(name, servers)

      const visitor = orm.db.session()
      const readsOnReplica = () => visitor.run(() => orm.query(READ)).then(() => visitor.lastOutcome?.node === REPLICA)
      await until(readsOnReplica, 'a read on the replica')
      await servers.cluster.pause(REPLICA)
    })
    afterAll(() => orm?.close())

    /** A session with a write that the replica lacks, so that the cache would serve any value that it has. */
    async function author() {
      const earlier = orm.db.session()
      await earlier.run(() => orm.query(insert()))
      const session = orm.db.session(earlier.token(), { ladder: [sessionCache({ ttlMs: HOUR_MS })] })

      const put = () => session.put('note', { text: 'put' })
      const read = async () => (await session.cached('note', () => ({ text: 'loaded' }))).text
      /** A transaction that writes, and then runs `work`. */
      const save = work => session.run(() => orm.transaction(tx => tx.query(insert()).then(() => work(tx))))
      const putAndFail = () => {
        put()
        throw new Error('undo')
      }
      return { session, put, read, save, putAndFail }
    }

    test('a committed value is served', async () => {
      const { put, read, save } = await author()
      await save(put)

      expect(await read()).toBe('put')
    })

    test('a rolled-back value is not served', async () => {
      const { read, save, putAndFail } = await author()
      await expect(save(putAndFail)).rejects.toThrow('undo')

      expect(await read()).toBe('loaded')
    })

    test('a value that is put during a retry is not served, since the first attempt may still run', async () => {
      const { put, read, save, putAndFail } = await author()
      await expect(save(putAndFail)).rejects.toThrow('undo')
      await save(put)

      expect(await read()).toBe('loaded')
    })

    test('a read with the key does not get a value that is put after a rollback and another write', async () => {
      const { session, put, save, putAndFail } = await author()
      await expect(save(putAndFail)).rejects.toThrow('undo')
      await save(() => {})
      put()

      await session.query(READ, [], { cache: 'note', ladder: [sessionCache({ ttlMs: HOUR_MS }), primary()] })
      expect(session.lastOutcome?.rung).toBe('primary')
    })

    test('a value is not served before its commit', async () => {
      const { session, put, save } = await author()
      const otherRequest = session.fork()

      await save(async () => {
        put()
        expect(await otherRequest.cached('note', () => 'loaded')).toBe('loaded')
      })
    })

    test('a rollback to a savepoint drops the value', async () => {
      const { read, save, putAndFail } = await author()
      await save(tx => expect(tx.transaction(inner => inner.query(insert()).then(putAndFail))).rejects.toThrow('undo'))

      expect(await read()).toBe('loaded')
    })

    test('a later write of the transaction drops the value', async () => {
      const { put, read, save } = await author()
      await save(tx => {
        put()
        return tx.query(insert())
      })

      expect(await read()).toBe('loaded')
    })

    test("a concurrent transaction's commit does not publish the value", async () => {
      const { session, put, save } = await author()
      const [hasWritten, mayCommit] = [gate(), gate()]
      const sibling = save(() => {
        hasWritten.open()
        return mayCommit.opened
      })
      await hasWritten.opened

      await save(async () => {
        put()
        mayCommit.open()
        await sibling
        expect(await session.fork().cached('note', () => 'loaded')).toBe('loaded')
      })
    })

    test('a value that is put after its rollback is not served', async () => {
      const { put, read, save } = await author()
      await expect(save(() => Promise.reject(new Error('timeout')))).rejects.toThrow('timeout')
      put()

      expect(await read()).toBe('loaded')
    })

    test('a transaction does not get a value that it may have changed', async () => {
      const { put, read, save } = await author()
      put()

      expect([await read(), await save(read)]).toEqual(['put', 'loaded'])
    })

    describe.each(Object.keys(FRAMEWORKS))('behind %s', framework => {
      /** The response to an author's GET, whose read has these options. */
      async function get(options): Promise<Response> {
        const { session } = await author()
        const handle = () => orm.db.withOptions(options, () => orm.query(READ)).then(() => 'ok')
        const server = await listening(createServer(await FRAMEWORKS[framework](orm.db, handle)))
        const app = running(server, () => closing(server))
        onTestFinished(app.close)

        return fetch(app.origin, { headers: { 'Tidemark-Token': session.token() } })
      }

      test('a read that is not ready is a 503', async () => {
        const { status, headers } = await get({ ladder: [replica(), notReady({ retryAfterMs: 2_500 })] })

        expect([status, headers.get('Retry-After')]).toEqual([503, '3'])
      })

      test('only a stale read gets the header', async () => {
        const freshnessWith = async options => (await get(options)).headers.get('Tidemark-Freshness')

        expect(await freshnessWith({ ladder: [replica(), stale({ maxLagMs: HOUR_MS })] })).toBe('stale')
        expect(await freshnessWith({ guarantee: 'eventual' })).toBeNull()
        expect(await freshnessWith({})).toBeNull()
      })
    })
  })
})
