/** One instance of each ORM behind one interface, for the tests of the option `readers`. */
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { setImmediate } from 'node:timers/promises'
import type { Knex } from 'knex'
import { DataTypes, QueryTypes, Sequelize } from 'sequelize'
import { DataSource, EntitySchema } from 'typeorm'
import type { AttachedDatabase, AttachOptions } from '../../../src/orm/attach/contract/options.ts'
import { attach as attachKnex } from '../../../src/orm/knex/index.ts'
import { attach as attachSequelize } from '../../../src/orm/sequelize/index.ts'
import { attach as attachTypeorm } from '../../../src/orm/typeorm/index.ts'
import type { Engine } from '../../rules/table/servers.ts'

const require = createRequire(import.meta.url)

type Row = Record<string, unknown>

export interface Connection {
  readonly port?: number
  readonly config?: { readonly port: number }
  query(text: string, done: (error?: unknown) => void): unknown
}

export interface InstanceConfig {
  readonly engine: Engine
  /** Read again when the instance reconnects. */
  readonly login: { host: string; port: number; user: string; password: string; database: string }
  /** For Sequelize and TypeORM: the replicas of the option `replication`, whose primary is `login`. */
  readonly replicas?: readonly InstanceConfig['login'][]
  readonly max?: number
  /** The ORM's hook for new connections. */
  onConnection?(connection: Connection): Promise<unknown>
  /** Further options of the ORM, and of its driver. */
  readonly ofOrm?: object
  readonly ofDriver?: object
}

export interface Instance {
  readonly orm: object
  attach(options: AttachOptions): Promise<AttachedDatabase>
  query(sql: string): Promise<Row[]>
  /** These use a model or a query builder for the table `notes`. */
  save(id: number): Promise<unknown>
  has(id: number): Promise<boolean>
  /** Sequelize has no streams. */
  stream?(sql: string): Promise<Row[]>
  /** Leaves a stream after its first row. */
  peek?(sql: string): Promise<unknown>
  begin(options?: { readonly readOnly: boolean }): Promise<Pick<Instance, 'query'> & { commit(): Promise<unknown> }>
  close(): Promise<unknown>
  reopen(): unknown
}

export type OpenInstance = (config: InstanceConfig) => Promise<Instance>

async function firstOf(rows: AsyncIterable<unknown>): Promise<unknown> {
  for await (const row of rows) return row
  return undefined
}

const knexFrom =
  (name: string): OpenInstance =>
  async ({ engine, login, max, onConnection, ofOrm, ofDriver }) => {
    const afterCreate = (connection: Connection, done: (error?: unknown) => void) =>
      onConnection!(connection).then(() => done(), done)
    const pool = { min: 0, ...(max && { max }), ...(onConnection && { afterCreate }) }
    const connection = { ...login, ...ofDriver }
    const client = engine === 'postgres' ? 'pg' : 'mysql2'
    const orm: Knex = require(name)({ client, connection, pool, log: { warn() {} }, ...ofOrm })
    const queryOn = (runner: Knex) => (sql: string) => runner.raw(sql).then(result => result.rows ?? result[0])

    return {
      orm,
      attach: options => attachKnex(orm, options),
      query: queryOn(orm),
      save: id => orm('notes').insert({ id }).then(),
      has: async id => (await orm('notes').where({ id })).length > 0,
      stream: sql => orm.raw(sql).stream().toArray(),
      async peek(sql) {
        const stream = orm.raw(sql).stream()
        // Once the driver has delivered all rows, nothing makes destroy() wait for the stream to close.
        await once(stream, 'finish')
        await setImmediate()
        return firstOf(stream)
      },
      async begin({ readOnly } = { readOnly: false }) {
        const transaction = await orm.transaction({ readOnly })
        return { query: queryOn(transaction), commit: () => transaction.commit().then() }
      },
      close: () => orm.destroy(),
      reopen() {
        orm.client.connectionSettings.database = login.database
        orm.initialize()
      },
    }
  }

const credentialsOf = (login: InstanceConfig['login']) => ({ ...login, username: login.user })

const withSequelize: OpenInstance = async ({ engine, login, replicas, max, onConnection, ofOrm, ofDriver }) => {
  const common = { dialect: engine, logging: false, pool: max ? { max } : {}, dialectOptions: { ...ofDriver } }
  const replicated = replicas && { replication: { write: {}, read: replicas.map(credentialsOf) } }
  const orm = new Sequelize({ ...credentialsOf(login), ...common, ...replicated, ...ofOrm })
  if (onConnection) orm.afterConnect(async connection => void (await onConnection(connection as Connection)))
  const Note = orm.define('note', { id: { type: DataTypes.INTEGER, primaryKey: true } }, { timestamps: false })
  const query = (sql: string, more = {}) =>
    orm.query(sql, { type: sql.startsWith('SELECT') ? QueryTypes.SELECT : QueryTypes.RAW, ...more }) as Promise<Row[]>

  return {
    orm,
    attach: options => attachSequelize(orm, options),
    query,
    save: id => Note.create({ id }),
    has: async id => (await Note.findByPk(id)) !== null,
    async begin(options) {
      const transaction = await orm.transaction(options)
      return { query: sql => query(sql, { transaction }), commit: () => transaction.commit() }
    },
    close: () => orm.close(),
    reopen() {
      Object.assign(Reflect.get(orm.connectionManager, 'config'), { database: login.database })
      orm.connectionManager.initPools()
      Reflect.deleteProperty(orm.connectionManager, 'getConnection')
    },
  }
}

const withTypeorm: OpenInstance = async ({ engine, login, replicas, max, onConnection, ofOrm, ofDriver }) => {
  const Note = new EntitySchema<{ id: number }>({ name: 'notes', columns: { id: { type: 'int', primary: true } } })
  const replicated = replicas && { replication: { master: credentialsOf(login), slaves: replicas.map(credentialsOf) } }
  const extra = {
    ...(!replicas && login),
    ...ofDriver,
    ...(engine === 'postgres' && onConnection && { onConnect: onConnection }),
  }
  const own = { type: engine, database: login.database, entities: [Note], extra, ...(max && { poolSize: max }) }
  const orm = await new DataSource({ ...own, ...replicated, ...ofOrm }).initialize()

  if (engine === 'mysql' && onConnection) {
    // TypeORM has opened the first connection already.
    const holders = Object.values<object>(Reflect.get(orm.driver, 'poolCluster')?._nodes ?? [orm.driver])
    for (const holder of holders) {
      const pool = Reflect.get(holder, 'pool').on('connection', onConnection)
      ;(await pool.promise().getConnection()).destroy()
    }
  }

  return {
    orm,
    attach: options => attachTypeorm(orm, options),
    query: sql => orm.query(sql),
    save: id => orm.getRepository(Note).save({ id }),
    has: async id => (await orm.getRepository(Note).findOneBy({ id })) !== null,
    async stream(sql) {
      const runner = orm.createQueryRunner()
      return (await runner.stream(sql)).toArray().finally(() => runner.release())
    },
    async peek(sql) {
      const runner = orm.createQueryRunner()
      return firstOf(await runner.stream(sql)).finally(() => runner.release())
    },
    async begin(options) {
      const runner = orm.createQueryRunner()
      await runner.query(options?.readOnly ? 'START TRANSACTION READ ONLY' : 'START TRANSACTION')
      return { query: sql => runner.query(sql), commit: () => runner.query('COMMIT').finally(() => runner.release()) }
    },
    close: async () => orm.isInitialized && orm.destroy(),
    reopen() {
      extra.database = login.database
      return orm.initialize()
    },
  }
}

export const ORMS = { Knex: knexFrom('knex'), Sequelize: withSequelize, TypeORM: withTypeorm }
export const withKnex2 = knexFrom('knex2')
