/** The three ORMs behind one interface, for the tests that all adapters must pass. */
import knex from 'knex'
import { QueryTypes, Sequelize } from 'sequelize'
import { DataSource } from 'typeorm'
import type { AttachedDatabase, AttachOptions } from '../../src/orm/attach/contract/options.ts'
import { attach as attachKnex } from '../../src/orm/knex/index.ts'
import { attach as attachSequelize } from '../../src/orm/sequelize/index.ts'
import { attach as attachTypeorm } from '../../src/orm/typeorm/index.ts'
import type { Servers } from './servers.ts'

export type Login = ReturnType<Servers['login']> & { readonly authPlugins?: object }

export interface OrmConfig {
  readonly engine: Servers['engine']
  /** Called whenever the ORM would ask its own provider. Returns the same object until the login changes. */
  login(): Login
  /** The ORM's hook for new connections. */
  onConnection?(connection: { query(...args: unknown[]): unknown }): void
}

export interface Orm {
  attach(options: AttachOptions): Promise<AttachedDatabase>
  query(sql: string): Promise<unknown>
  /** Resolves to a function that ends the transaction. */
  begin(): Promise<() => Promise<unknown>>
  close(): Promise<unknown>
  /** Returns a promise only if the ORM's own call does. */
  reopen(): unknown
}

function withKnex({ engine, login, onConnection }: OrmConfig): Orm {
  const connection = () => {
    const given = login()
    return { ...given, expirationChecker: () => login() !== given }
  }
  const afterCreate = (client: never, done: () => void) => {
    onConnection?.(client)
    done()
  }
  const client = engine === 'postgres' ? 'pg' : 'mysql2'
  const orm = knex({ client, connection, pool: { min: 0, afterCreate }, log: { warn() {} } })

  return {
    attach: options => attachKnex(orm, options),
    query: sql => orm.raw(sql).then(result => result.rows ?? result[0]),
    begin: () => orm.transaction().then(transaction => () => transaction.commit()),
    close: () => orm.destroy(),
    reopen: () => orm.initialize(),
  }
}

function withSequelize({ engine, login, onConnection }: OrmConfig): Orm {
  const orm = new Sequelize({ dialect: engine, logging: false })
  orm.beforeConnect(config => {
    const { user, authPlugins, ...others } = login()
    Object.assign(config, others, { username: user, dialectOptions: { authPlugins } })
  })
  orm.afterConnect(connection => onConnection?.(connection as never))

  return {
    attach: options => attachSequelize(orm, options),
    query: sql => orm.query(sql, /^SELECT/.test(sql) ? { type: QueryTypes.SELECT } : {}),
    begin: () => orm.transaction().then(transaction => () => transaction.commit()),
    close: () => orm.close(),
    // From Sequelize's guide to AWS Lambda.
    reopen() {
      orm.connectionManager.initPools()
      Reflect.deleteProperty(orm.connectionManager, 'getConnection')
    },
  }
}

/** TypeORM has no provider of its own. It reads `extra` when it connects. */
async function withTypeorm({ engine, login, onConnection }: OrmConfig): Promise<Orm> {
  const extra = engine === 'postgres' ? { onConnect: onConnection } : {}
  const orm = new DataSource({ type: engine, extra })
  const initialize = () => {
    Object.assign(extra, login())
    return orm.initialize()
  }
  await initialize()

  return {
    async attach(options) {
      const db = await attachTypeorm(orm, options)
      if (engine === 'mysql' && onConnection) Reflect.get(orm.driver, 'pool').on('connection', onConnection)
      return db
    },
    query: sql => orm.query(sql),
    async begin() {
      const runner = orm.createQueryRunner()
      await runner.startTransaction()
      return () => runner.commitTransaction().finally(() => runner.release())
    },
    close: async () => orm.isInitialized && orm.destroy(),
    reopen() {
      // TypeORM 1.1.4 refuses a call while another one runs. Older releases that we support let it reach the driver.
      Reflect.set(orm, 'isInitializing', false)
      return initialize()
    },
  }
}

export const ADAPTERS = { Knex: withKnex, Sequelize: withSequelize, TypeORM: withTypeorm }
