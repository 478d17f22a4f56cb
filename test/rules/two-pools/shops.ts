/** Applications that have a write pool and a read pool, and the ways in which they send a statement through each. */
import { sql as drizzleSql } from 'drizzle-orm'
import { drizzle as drizzleOnMysql } from 'drizzle-orm/mysql2'
import { drizzle as drizzleOnPostgres } from 'drizzle-orm/node-postgres'
import knex from 'knex'
import { QueryTypes, Sequelize } from 'sequelize'
import { DataSource } from 'typeorm'
import { tidemark as onMysql } from '../../../src/engines/mysql/index.ts'
import { tidemark as onPostgres, type Tidemark } from '../../../src/engines/postgres/index.ts'
import { attach as attachKnex } from '../../../src/orm/knex/index.ts'
import { attach as attachSequelize } from '../../../src/orm/sequelize/index.ts'
import { attach as attachTypeorm } from '../../../src/orm/typeorm/index.ts'
import { NEVER_STUCK, SECRET } from '../../support/database.ts'
import { PATIENCE_MS } from '../../support/patience.ts'
import { type Client, DRIVERS, type Row } from '../table/drivers.ts'
import { REPLICA, type Servers } from '../table/servers.ts'
import { Site } from '../table/site.ts'

export type Side = 'primary' | 'replica'
type Send = (side: Side, sql: string) => Promise<Row[]>

export interface Path {
  readonly name: string
  readonly db: Tidemark
  readonly site: Site
  readonly send: Send
}

export interface Shop {
  readonly db: Tidemark
  readonly paths: readonly Path[]
  readonly log: readonly string[]
  close(): Promise<unknown>
}

interface Opened {
  readonly db: Tidemark
  readonly senders: Record<string, Send>
  close(): Promise<unknown>
}

let lastShop = 0

/** Opens one application on the driver's pools, and one for each ORM that has `replication`, and one for each with `readers`. */
export function openShops(servers: Servers, options: object = {}): Promise<Shop[]> {
  const openers = [withPools, withSequelize, withTypeorm, withTwoKnex, withTwoSequelize, withTwoTypeorm]
  return Promise.all(openers.map(open => openShop(servers, options, open)))
}

/** Opens ORMs that have a pool for each of `replicas`. The name of a path through one reader ends with "on" and its replica. */
export function openWithTwoReplicas(servers: Servers, replicas: readonly string[]): Promise<Shop[]> {
  const openers = [withSequelize, withTypeorm, withKnexReaders, withTypeormReaders]
  return Promise.all(openers.map(open => openShop(servers, {}, (_, options) => open(servers, options, replicas))))
}

export async function openShop(servers: Servers, options: object = {}, open = withPools): Promise<Shop> {
  const log: string[] = []
  const patient = { ...NEVER_STUCK, pollTimeoutMs: PATIENCE_MS, connectTimeoutMs: PATIENCE_MS, idleAfterMs: 120_000 }
  const common = {
    guarantee: 'read-your-writes',
    ...patient,
    name: `shop-${++lastShop}`,
    secret: SECRET,
    logger: { warn: (line: string) => log.push(line) },
  }

  const { db, senders, close } = await open(servers, { ...common, ...options })
  const site = await Site.open(db, undefined)
  const paths = Object.entries(senders).map(([name, send]) => ({ name, db, site, send }))
  return { db, paths, log, close: () => Promise.all([site.close(), close()]) }
}

async function withPools({ engine, url }: Servers, options: object): Promise<Opened> {
  const open = (engine === 'mysql' ? onMysql : onPostgres) as typeof onPostgres
  const db = await open({ primary: url('primary'), replicas: url(REPLICA), ...options })
  const driver = DRIVERS[engine]
  const drizzle = (engine === 'mysql' ? drizzleOnMysql : drizzleOnPostgres) as typeof drizzleOnPostgres
  const orms = { primary: drizzle({ client: db.primary.pool }), replica: drizzle({ client: db.replica.pool }) }

  async function withClient(side: Side, work: (client: Client) => Promise<Row[]>) {
    const client = await driver.checkOut(db[side].pool)
    return work(client).finally(client.release)
  }

  const inTransaction = (side: Side, begin: string, sql: string) =>
    withClient(side, async client => {
      await client.query(begin)
      return client.query(sql).finally(() => client.query('COMMIT'))
    })

  const senders: Record<string, Send> = {
    'pool.query': (side, sql) => driver.query(db[side].pool, sql),
    client: (side, sql) => withClient(side, client => client.query(sql)),
    cursor: (side, sql) => withClient(side, client => client.stream(sql)),
    Drizzle: (side, sql) => orms[side].execute(drizzleSql.raw(sql)).then(driver.rowsIn),
    'read-only transaction'(side, sql) {
      const isWrite = side === 'primary' && sql.startsWith('INSERT')
      return inTransaction(side, isWrite ? 'BEGIN' : 'START TRANSACTION READ ONLY', sql)
    },
  }
  if (engine === 'postgres') senders['plain transaction'] = (side, sql) => inTransaction(side, 'BEGIN', sql)

  return { db, senders, close: () => db.close() }
}

async function withSequelize(
  { engine, url }: Servers,
  options: object,
  replicas: readonly string[] = [REPLICA],
): Promise<Opened> {
  const addressOf = (node: string) => {
    const { hostname, port, username, password, pathname } = new URL(url(node))
    return { host: hostname, port, username, password: decodeURIComponent(password), database: pathname.slice(1) }
  }
  const replication = { write: addressOf('primary'), read: replicas.map(addressOf) }
  const orm = new Sequelize({ dialect: engine, logging: false, replication })
  const db = await attachSequelize<Tidemark>(orm, { ...options, keepRouting: true })

  function query(side: Side, sql: string, more: object = {}): Promise<Row[]> {
    const type = side === 'primary' && sql.startsWith('INSERT') ? QueryTypes.RAW : QueryTypes.SELECT
    return orm.query(sql, { type, useMaster: side === 'primary', ...more }) as Promise<Row[]>
  }

  const senders: Record<string, Send> = {
    Sequelize: query,
    "Sequelize's transaction": (side, sql) =>
      orm.transaction({ readOnly: side === 'replica' }, transaction => query(side, sql, { transaction })),
  }
  return { db, senders, close: () => orm.close() }
}

async function withTypeorm({ engine, url }: Servers, options: object, replicas: readonly string[] = [REPLICA]): Promise<Opened> {
  const slaves = replicas.map(replica => ({ url: url(replica) }))
  const orm = new DataSource({ type: engine, replication: { master: { url: url('primary') }, slaves } })
  const db = await attachTypeorm<Tidemark>(orm, { ...options, keepRouting: true })
  await orm.initialize()

  function query(side: Side, sql: string): Promise<Row[]> {
    const runner = orm.createQueryRunner(side === 'primary' ? 'master' : 'slave')
    return runner.query(sql).finally(() => runner.release())
  }
  return { db, senders: { TypeORM: query }, close: () => orm.destroy() }
}

async function withTwoKnex({ engine, url }: Servers, options: object): Promise<Opened> {
  const open = (node: string) => knex({ client: engine === 'mysql' ? 'mysql2' : 'pg', connection: url(node) })
  const orms = { primary: open('primary'), replica: open(REPLICA) }
  const db = await attachKnex<Tidemark>(orms.primary, { ...options, readers: [orms.replica] })
  const { rowsIn } = DRIVERS[engine]

  const senders: Record<string, Send> = {
    'two Knex': (side, sql) => orms[side].raw(sql).then(rowsIn),
    'a transaction of two Knex': (side, sql) =>
      orms[side].transaction(transaction => transaction.raw(sql).then(rowsIn), { readOnly: side === 'replica' }),
  }
  return { db, senders, close: () => Promise.all([orms.primary.destroy(), orms.replica.destroy()]) }
}

async function withTwoSequelize({ url }: Servers, options: object): Promise<Opened> {
  const open = (node: string) => new Sequelize(url(node), { logging: false })
  const orms = { primary: open('primary'), replica: open(REPLICA) }
  const db = await attachSequelize<Tidemark>(orms.primary, { ...options, readers: [orms.replica] })

  const query: Send = (side, sql) =>
    orms[side].query(sql, { type: sql.startsWith('INSERT') ? QueryTypes.RAW : QueryTypes.SELECT }) as Promise<Row[]>
  return { db, senders: { 'two Sequelize': query }, close: () => Promise.all([orms.primary.close(), orms.replica.close()]) }
}

async function withTwoTypeorm({ engine, url }: Servers, options: object): Promise<Opened> {
  const open = (node: string) => new DataSource({ type: engine, url: url(node) })
  const orms = { primary: open('primary'), replica: open(REPLICA) }
  const db = await attachTypeorm<Tidemark>(orms.primary, { ...options, readers: [orms.replica] })
  await Promise.all([orms.primary.initialize(), orms.replica.initialize()])

  const query: Send = (side, sql) => orms[side].query(sql)
  return { db, senders: { 'two TypeORM': query }, close: () => Promise.all([orms.primary.destroy(), orms.replica.destroy()]) }
}

async function withKnexReaders({ engine, url }: Servers, options: object, replicas: readonly string[]): Promise<Opened> {
  const open = (node: string) => knex({ client: engine === 'mysql' ? 'mysql2' : 'pg', connection: url(node) })
  const [writer, readers] = [open('primary'), replicas.map(open)]
  const db = await attachKnex<Tidemark>(writer, { ...options, readers })
  const { rowsIn } = DRIVERS[engine]

  const senders: Record<string, Send> = {}
  for (const [index, reader] of readers.entries()) {
    senders[`Knex on ${replicas[index]}`] = (_, sql) => reader.raw(sql).then(rowsIn)
    senders[`Knex's transaction on ${replicas[index]}`] = (_, sql) =>
      reader.transaction(transaction => transaction.raw(sql).then(rowsIn), { readOnly: true })
  }
  return { db, senders, close: () => Promise.all([writer, ...readers].map(orm => orm.destroy())) }
}

async function withTypeormReaders({ engine, url }: Servers, options: object, replicas: readonly string[]): Promise<Opened> {
  const open = (node: string) => new DataSource({ type: engine, url: url(node) })
  const [writer, readers] = [open('primary'), replicas.map(open)]
  const db = await attachTypeorm<Tidemark>(writer, { ...options, readers })
  await Promise.all([writer, ...readers].map(orm => orm.initialize()))

  const senders: Record<string, Send> = {}
  for (const [index, reader] of readers.entries()) senders[`TypeORM on ${replicas[index]}`] = (_, sql) => reader.query(sql)
  return { db, senders, close: () => Promise.all([writer, ...readers].map(orm => orm.destroy())) }
}
