/** The fragments of the manual. `setups.long.test.ts` runs its programs, and `test/examples/stacks` Prisma and the sockets. */
import * as mysqlCore from 'drizzle-orm/mysql-core'
import { drizzle as drizzleOnMysql } from 'drizzle-orm/mysql2'
import { drizzle as drizzleOnPostgres } from 'drizzle-orm/node-postgres'
import * as pgCore from 'drizzle-orm/pg-core'
import express from 'express'
import { DataTypes, Sequelize } from 'sequelize'
import { DataSource } from 'typeorm'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { attach as attachSequelize } from '../../../src/orm/sequelize/index.ts'
import { attach as attachTypeorm } from '../../../src/orm/typeorm/index.ts'
import { Browser } from '../../examples/browser.ts'
import { describeEachEngine, newId, REPLICA, type Servers, WHERE } from '../../orm/servers.ts'
import { DRIVERS } from '../../rules/table/drivers.ts'
import { SECRET } from '../../support/database.ts'
import { PATIENCE_MS } from '../../support/patience.ts'
import { afterChecks } from '../../support/replicas.ts'
import { testAnswers } from '../answers.ts'
import { testMounting } from '../mounting.ts'
import { listen, PATIENT, runGuide } from './guide.ts'
import { testMoves } from './moves.ts'
import { testProtection } from './protection.ts'
import { testReports } from './reports.ts'

/** An application's calls, which are the same without Tidemark. */
interface Shop {
  readonly db: Tidemark
  read(): PromiseLike<readonly object[]>
  readOnPrimary(): PromiseLike<readonly object[]>
  write(): PromiseLike<unknown>
}

/** The lines of the webhook's program that give its routes `latest`. */
const LATEST_ROUTES = /^import .*'tidemark\/express'|^app\.use\(.*/gm

const swapPools = (servers: Servers) =>
  runGuide<{ db: Tidemark; writePool: unknown; readPool: unknown }>(servers, 'one pool for all replicas', {
    result: '{ db, writePool, readPool }',
  })

async function withPools(servers: Servers): Promise<Shop> {
  const { db, writePool, readPool } = await swapPools(servers)
  const { query } = DRIVERS[servers.engine]
  return {
    db,
    read: () => query(readPool, WHERE),
    readOnPrimary: () => query(writePool, WHERE),
    write: () => query(writePool, `INSERT INTO notes VALUES (${newId()})`),
  }
}

async function withDrizzle(servers: Servers): Promise<Shop> {
  const { db, writePool, readPool } = await swapPools(servers)
  const onMysql = { ...mysqlCore, pgTable: mysqlCore.mysqlTable, integer: mysqlCore.int, drizzle: drizzleOnMysql }
  const onPostgres = { ...pgCore, drizzle: drizzleOnPostgres }
  const { drizzle, withReplicas, pgTable, integer, text } = (
    servers.engine === 'mysql' ? onMysql : onPostgres
  ) as typeof onPostgres

  type Orm = pgCore.PgWithReplicas<ReturnType<typeof drizzle>>
  const orm = await runGuide<Orm>(servers, 'withReplicas(', { names: { writePool, readPool, drizzle, withReplicas } })
  const here = pgTable('here', { node: text() })
  return {
    db,
    read: () => orm.select().from(here),
    readOnPrimary: () => orm.$primary.select().from(here),
    write: () => orm.insert(pgTable('notes', { id: integer() })).values({ id: newId() }),
  }
}

const KEEP_ROUTING = { ...PATIENT, guarantee: 'read-your-writes', secret: SECRET, keepRouting: true } as const

const loginOf = (servers: Servers, node?: string) => ({ ...servers.login(node), username: servers.login().user })

async function withSequelize(servers: Servers): Promise<Shop> {
  const replication = { write: loginOf(servers), read: [loginOf(servers, REPLICA)] }
  const orm = new Sequelize({ dialect: servers.engine, logging: false, replication, define: { timestamps: false } })
  onTestFinished(() => orm.close())

  const here = orm.define('here', { node: { type: DataTypes.STRING, primaryKey: true } }, { tableName: 'here' })
  return {
    db: await attachSequelize<Tidemark>(orm, KEEP_ROUTING),
    read: () => here.findAll({ raw: true }),
    readOnPrimary: () => here.findAll({ raw: true, useMaster: true }),
    write: () => orm.define('note', {}).create({ id: newId() }),
  }
}

async function withTypeorm(servers: Servers): Promise<Shop> {
  const replication = { master: loginOf(servers), slaves: [loginOf(servers, REPLICA)] }
  const orm = await new DataSource({ type: servers.engine, replication }).initialize()
  onTestFinished(() => orm.destroy())

  return {
    db: await attachTypeorm<Tidemark>(orm, KEEP_ROUTING),
    read: () => orm.createQueryBuilder().select('node').from('here', 'here').getRawMany(),
    readOnPrimary: () => orm.query(WHERE),
    write: () => orm.createQueryBuilder().insert().into('notes', ['id']).values({ id: newId() }).execute(),
  }
}

/** Serves the shop, and resolves to a function that asks it which server has answered a read. */
async function serve(servers: Servers, shop: Shop, env: object) {
  const app = express()
  await runGuide(servers, 'READ_YOUR_WRITES', { names: { app, db: shop.db, process: { env } }, result: 'undefined' })
  app.all('/read', async (_, res) => res.json(await shop.read()))
  app.all('/primary', async (_, res) => res.json(await shop.readOnPrimary()))
  app.all('/write', async (_, res) => res.json(await shop.write().then(shop.read)))

  const url = await listen(app)
  await expect.poll(shop.read).toEqual([{ node: 'replica' }])

  return async (browser: Browser, method: string, path: string): Promise<string> => {
    const response = await browser.fetch(url + path, { method })
    const [{ node }] = (await response.json()) as [{ node: string }]
    return node
  }
}

async function visit(servers: Servers, shop: Shop, env: object = {}): Promise<Record<string, string>> {
  const nodeOf = await serve(servers, shop, env)
  const { result } = await afterChecks(async () => {
    const author = new Browser([])
    return {
      askedForPrimary: await nodeOf(author, 'GET', '/primary'),
      beforeWrite: await nodeOf(author, 'POST', '/read'),
      afterWrite: await nodeOf(author, 'POST', '/write'),
      nextPage: await nodeOf(author, 'GET', '/read'),
      visitor: await nodeOf(new Browser([]), 'GET', '/read'),
      bearer: await nodeOf(new Browser([], { authorization: 'Bearer ann' }), 'GET', '/read'),
    }
  })
  return result
}

const AS_BEFORE = {
  askedForPrimary: 'primary',
  beforeWrite: 'replica',
  afterWrite: 'replica',
  nextPage: 'replica',
  visitor: 'replica',
  bearer: 'replica',
}
const SHOPS = { 'two pools': withPools, Drizzle: withDrizzle, Sequelize: withSequelize, TypeORM: withTypeorm }

const FUNCTIONS = {
  postgres: [
    'CREATE FUNCTION report() RETURNS text LANGUAGE plpgsql AS $$ BEGIN RETURN (SELECT node FROM here); END $$',
    'CREATE FUNCTION stable_report() RETURNS text STABLE LANGUAGE sql AS $$ SELECT node FROM here $$',
  ],
  mysql: ['CREATE FUNCTION report() RETURNS text READS SQL DATA RETURN (SELECT node FROM here)'],
}

describeEachEngine(
  'the guide to two pools',
  servers => {
    describe.each(Object.entries(SHOPS))('%s', (_, open) => {
      test('the middleware moves the reads of the author and of a client without cookies', async () => {
        const moved = { afterWrite: 'primary', nextPage: 'primary', bearer: 'primary' }
        expect(await visit(servers, await open(servers))).toEqual({ ...AS_BEFORE, ...moved })
      })

      test('with the off switch, reads go where they did', async () => {
        expect(await visit(servers, await open(servers), { READ_YOUR_WRITES: 'off' })).toEqual(AS_BEFORE)
      })
    })

    test("the statistics tell moved reads from the primary pool's", async () => {
      const shop = await withPools(servers)
      await visit(servers, shop)

      const run = { names: { db: shop.db, console: { log() {} } }, result: '[asBefore, moved]' }
      const [asBefore, moved] = await runGuide<[number, object]>(servers, 'db.stats()', run)

      expect(asBefore).toBeGreaterThan(0)
      expect(moved).toMatchObject({ behind: expect.any(Number), 'no-token': expect.any(Number) })
      expect(moved).not.toHaveProperty('primary-pool')
    })

    test('a module without await gets pools of two sizes, and reads through a balanced address', async () => {
      const env = {
        PRIMARY_URL: servers.cluster.url('primary'),
        READER_URL: servers.cluster.url(REPLICA),
        TIDEMARK_SECRET: SECRET,
      }
      const onMysql = { connectionString: 'uri', 'max:': 'connectionLimit:', 'query_timeout: 10_000': '' }
      const changes = { ...(servers.engine === 'mysql' && onMysql), '15_000': `${PATIENCE_MS}`, '10_000': `${PATIENCE_MS}` }
      const db = await runGuide<Tidemark>(servers, 'Tidemark.open(', { names: { process: { env } }, changes, result: 'db' })
      const { query, checkOut } = DRIVERS[servers.engine]

      expect(await query(db.primary.pool, WHERE)).toEqual([{ node: 'primary' }])
      await expect.poll(() => query(db.replica.pool, WHERE)).toEqual([{ node: 'replica' }])

      // One transaction more than the primary's pool could hold.
      const clients = await Promise.all(Array.from({ length: 12 }, () => checkOut(db.replica.pool)))
      for (const client of clients) await client.query('START TRANSACTION READ ONLY')
      const rows = await Promise.all(clients.map(client => client.query(WHERE)))
      for (const client of clients) await client.query('COMMIT').finally(client.release)
      expect(rows.flat()).toEqual(clients.map(() => ({ node: 'replica' })))
    })

    test('a webhook misses other writes through the read pool, unless its route has latest', async () => {
      const shop = await withPools(servers)
      const app = express()
      await runGuide(servers, 'READ_YOUR_WRITES', { names: { app, db: shop.db, process: { env: {} } }, result: 'undefined' })
      await runGuide(servers, "'/webhooks'", { names: { app, db: shop.db }, only: LATEST_ROUTES, result: 'undefined' })
      app.use(async (_, res) => res.json(await shop.read()))

      const url = await listen(app)
      const post = async (path: string) => (await fetch(url + path, { method: 'POST' })).json()

      await expect.poll(() => post('/elsewhere')).toEqual([{ node: 'replica' }])
      expect(await post('/webhooks/paid')).toEqual([{ node: 'primary' }])
    })

    test("the page after a payment's return route sees what that route has read", async () => {
      const shop = await withPools(servers)
      const app = express()
      await runGuide(servers, 'READ_YOUR_WRITES', { names: { app, db: shop.db, process: { env: {} } }, result: 'undefined' })
      await runGuide(servers, "'/webhooks'", { names: { app, db: shop.db }, only: LATEST_ROUTES, result: 'undefined' })
      app.get('/checkout/return', (_, res) => shop.read().then(() => res.redirect(303, '/plan')))
      app.get('/plan', async (_, res) => res.json(await shop.read()))
      const buyer = new Browser(await listen(app))

      await expect.poll(() => buyer.get('/plan')).toEqual([{ node: 'replica' }])
      expect(await buyer.get('/checkout/return')).toEqual([{ node: 'primary' }])
    })

    describe('the answers to the questions', () => testAnswers(servers))
    describe('mounting the middleware', () => testMounting(servers))
    describe('statements that move', () => testMoves(servers))

    // In this order, because they resume, stop and promote the replica.
    describe('protect the primary', () => testProtection(servers))
    describe('a replica for reports', () => testReports(servers))
  },
  engine => [...FUNCTIONS[engine], 'CREATE TABLE photos (id int PRIMARY KEY)'],
)
