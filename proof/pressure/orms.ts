/** ORMs with `replication` or with a second instance for the replica, against the same ORMs after `attach()`. */
import knex, { type Knex } from 'knex'
import { type Options, QueryTypes, Sequelize } from 'sequelize'
import { DataSource, type DataSourceOptions } from 'typeorm'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { attach as attachKnex } from '../../src/orm/knex/index.ts'
import { attach as attachSequelize } from '../../src/orm/sequelize/index.ts'
import { attach as attachTypeorm } from '../../src/orm/typeorm/index.ts'
import { LONG_TIMEOUT_MS, type Pool, type Rows, type Stack, type Target } from './stack.ts'

type Side = 'writer' | 'reader'

const NOTHING = { postgres: 'nothing', mysql: 'nothing' } as const

export function sequelizeReplication(keepRouting: boolean): Stack {
  return {
    name: `Sequelize's replication ${keepRouting ? 'with' : 'without'} keepRouting`,
    keepsRouting: keepRouting,
    finishesAtShutdown: { postgres: 'statements', mysql: 'statements' },

    async open(target, options) {
      const replication = { write: sequelizeAddress(target.primary), read: [sequelizeAddress(target.replica)] }
      const orm = newSequelize(target, { replication })
      const db = options && (await attachSequelize<Tidemark>(orm, { ...options, keepRouting }))

      return { writer: sequelizePool(orm, 'writer'), reader: sequelizePool(orm, 'reader'), db, end: () => orm.close() }
    },
  }
}

export function typeormReplication(keepRouting: boolean): Stack {
  return {
    name: `TypeORM's replication ${keepRouting ? 'with' : 'without'} keepRouting`,
    keepsRouting: keepRouting,
    finishesAtShutdown: NOTHING,

    async open(target, options) {
      const orm = newDataSource(target, { replication: { master: { url: target.primary }, slaves: [{ url: target.replica }] } })
      const db = options && (await attachTypeorm<Tidemark>(orm, { ...options, keepRouting }))
      await orm.initialize()

      return { writer: typeormPool(orm, 'writer'), reader: typeormPool(orm, 'reader'), db, end: () => orm.destroy() }
    },
  }
}

export const KNEX_INSTANCES: Stack = {
  name: 'two Knex instances',
  keepsRouting: true,
  finishesAtShutdown: { postgres: 'transactions', mysql: 'transactions' },

  async open(target, options) {
    const [writer, reader] = [newKnex(target, target.primary), newKnex(target, target.replica)]
    const db = options && (await attachKnex<Tidemark>(writer, { ...options, readers: [reader] }))
    const end = () => writer.destroy().then(() => reader.destroy())

    return { writer: knexPool(writer, 'writer'), reader: knexPool(reader, 'reader'), db, end }
  },
}

export const SEQUELIZE_INSTANCES: Stack = {
  name: 'two Sequelize instances',
  keepsRouting: true,
  finishesAtShutdown: { postgres: 'transactions', mysql: 'transactions' },

  async open(target, options) {
    const newInstance = (url: string) => newSequelize(target, sequelizeAddress(url))
    const [writer, reader] = [newInstance(target.primary), newInstance(target.replica)]
    const db = options && (await attachSequelize<Tidemark>(writer, { ...options, readers: [reader] }))
    const end = () => writer.close().then(() => reader.close())

    return { writer: sequelizePool(writer, 'writer'), reader: sequelizePool(reader, 'reader'), db, end }
  },
}

export const TYPEORM_INSTANCES: Stack = {
  name: 'two TypeORM instances',
  keepsRouting: true,
  finishesAtShutdown: NOTHING,

  async open(target, options) {
    const [writer, reader] = [newDataSource(target, { url: target.primary }), newDataSource(target, { url: target.replica })]
    const db = options && (await attachTypeorm<Tidemark>(writer, { ...options, readers: [reader] }))
    await Promise.all([writer.initialize(), reader.initialize()])
    const end = () => writer.destroy().then(() => reader.destroy())

    return { writer: typeormPool(writer, 'writer'), reader: typeormPool(reader, 'reader'), db, end }
  },
}

export const SEQUELIZE_REPLICATED_READER: Stack = {
  name: 'a Sequelize reader with replication',
  keepsRouting: true,
  finishesAtShutdown: { postgres: 'transactions', mysql: 'transactions' },

  async open(target, options) {
    const write = sequelizeAddress(target.primary)
    const writer = newSequelize(target, write)
    const reader = newSequelize(target, { replication: { write, read: [sequelizeAddress(target.replica)] } })
    const db = options && (await attachSequelize<Tidemark>(writer, { ...options, readers: [reader] }))
    const end = () => writer.close().then(() => reader.close())

    const readerOnPrimary = sequelizePool(reader, 'writer')
    return { writer: sequelizePool(writer, 'writer'), reader: sequelizePool(reader, 'reader'), readerOnPrimary, db, end }
  },
}

export const TYPEORM_REPLICATED_READER: Stack = {
  name: 'a TypeORM reader with replication',
  keepsRouting: true,
  finishesAtShutdown: NOTHING,

  async open(target, options) {
    const master = { url: target.primary }
    const writer = newDataSource(target, master)
    const reader = newDataSource(target, { replication: { master, slaves: [{ url: target.replica }] } })
    const db = options && (await attachTypeorm<Tidemark>(writer, { ...options, readers: [reader] }))
    await Promise.all([writer.initialize(), reader.initialize()])
    const end = () => writer.destroy().then(() => reader.destroy())

    const readerOnPrimary = typeormPool(reader, 'writer')
    return { writer: typeormPool(writer, 'writer'), reader: typeormPool(reader, 'reader'), readerOnPrimary, db, end }
  },
}

function newKnex({ engine, size }: Target, url: string): Knex {
  return knex({
    client: engine === 'mysql' ? 'mysql2' : 'pg',
    connection: engine === 'mysql' ? { uri: url, connectTimeout: LONG_TIMEOUT_MS } : url,
    pool: { min: 0, max: size, createTimeoutMillis: LONG_TIMEOUT_MS },
    acquireConnectionTimeout: LONG_TIMEOUT_MS,
  })
}

function knexPool(orm: Knex, side: Side): Pool {
  const on = (target: Knex) => async (sql: string) => {
    const result = await target.raw(sql)
    return Array.isArray(result) ? result[0] : result.rows
  }

  return { query: on(orm), transaction: work => orm.transaction(trx => work(on(trx)), { readOnly: side === 'reader' }) }
}

function sequelizeAddress(url: string) {
  const { hostname, port, username, password, pathname } = new URL(url)
  return { host: hostname, port: Number(port), username, password: decodeURIComponent(password), database: pathname.slice(1) }
}

function newSequelize({ engine, size }: Target, addresses: Options): Sequelize {
  return new Sequelize({
    dialect: engine,
    logging: false,
    pool: { max: size, acquire: LONG_TIMEOUT_MS },
    dialectOptions: engine === 'mysql' ? { connectTimeout: LONG_TIMEOUT_MS } : {},
    ...addresses,
  })
}

function sequelizePool(orm: Sequelize, side: Side): Pool {
  function query(sql: string, more: object = {}): Promise<Rows> {
    const type = sql.includes('SELECT') ? QueryTypes.SELECT : QueryTypes.RAW
    return orm.query(sql, { type, useMaster: side === 'writer', ...more }) as Promise<Rows>
  }

  return {
    query,
    transaction: work =>
      orm.transaction({ readOnly: side === 'reader' }, transaction => work(sql => query(sql, { transaction }))),
  }
}

function newDataSource({ engine, size }: Target, addresses: object): DataSource {
  const limits = engine === 'mysql' ? { connectTimeout: LONG_TIMEOUT_MS } : {}
  return new DataSource({ type: engine, poolSize: size, ...limits, ...addresses } as DataSourceOptions)
}

function typeormPool(orm: DataSource, side: Side): Pool {
  const newRunner = () => orm.createQueryRunner(side === 'writer' ? 'master' : 'slave')

  return {
    query(sql) {
      const runner = newRunner()
      return runner.query(sql).finally(() => runner.release())
    },
    transaction(work) {
      const runner = newRunner()
      return runner.manager.transaction(() => work(sql => runner.query(sql))).finally(() => runner.release())
    },
  }
}
