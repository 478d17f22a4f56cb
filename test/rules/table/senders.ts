/** The paths of the table, and the query builders that sit on `db.pool`, for a story that opens its own sessions. */
import { sql as drizzleSql } from 'drizzle-orm'
import { drizzle as drizzleOnMysql } from 'drizzle-orm/mysql2'
import { drizzle as drizzleOnPostgres } from 'drizzle-orm/node-postgres'
import type { Knex } from 'knex'
import { Kysely, sql as kyselySql, MysqlDialect, PostgresDialect } from 'kysely'
import type { Sequelize } from 'sequelize'
import type { DataSource } from 'typeorm'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { type Cell, User } from './cell.ts'
import { DRIVERS, type Row } from './drivers.ts'
import { type Caller, PATHS, type PathName } from './paths.ts'
import type { Engine } from './servers.ts'

type Work = (send: (sql: string) => PromiseLike<unknown>) => Promise<unknown>

export interface Sender {
  readonly name: string
  readonly db: Tidemark
  readonly log: readonly string[]
  open(): Caller | Promise<Caller>
  /** Runs `work` in the library's own kind of transaction, if it has one. */
  readonly transaction: ((work: Work) => Promise<unknown>) | undefined
}

const TRANSACTIONS: Partial<Record<PathName, (application: Cell['application'], work: Work) => Promise<unknown>>> = {
  'session.query': ({ db }, work) => db.currentSession!.transaction(tx => work(sql => tx.query(sql))),
  Knex: ({ orm }, work) => (orm as Knex).transaction(tx => work(sql => tx.raw(sql))),
  TypeORM: ({ orm }, work) => (orm as DataSource).transaction(tx => work(sql => tx.query(sql))),
  Sequelize({ orm }, work) {
    const sequelize = orm as Sequelize
    return sequelize.transaction(transaction => work(sql => sequelize.query(sql, { transaction })))
  },
}

export function sendersOf({ path, mode, application }: Cell, engine: Engine): Sender[] {
  const { db, log } = application
  const transaction = TRANSACTIONS[path]
  const own: Sender = {
    name: path,
    db,
    log,
    open: () => PATHS[path].open({ application, mode, user: new User(), driver: DRIVERS[engine] }),
    transaction: transaction && (work => transaction(application, work)),
  }
  return path === 'pool.query' ? [own, withDrizzle(own, engine), withKysely(own, engine)] : [own]
}

function withDrizzle(pool: Sender, engine: Engine): Sender {
  const drizzle = (engine === 'mysql' ? drizzleOnMysql : drizzleOnPostgres) as typeof drizzleOnPostgres
  const orm = drizzle({ client: pool.db.pool })
  // The query is lazy: it starts only when its `then` is called.
  const write = (sql: string) => orm.execute(drizzleSql.raw(sql))

  return {
    ...pool,
    name: 'Drizzle',
    open: () => ({ write, read: sql => write(sql).then(DRIVERS[engine].rowsIn) }),
    transaction: work => orm.transaction(tx => work(sql => tx.execute(drizzleSql.raw(sql)))),
  }
}

function withKysely(pool: Sender, engine: Engine): Sender {
  const Dialect = (engine === 'mysql' ? MysqlDialect : PostgresDialect) as typeof PostgresDialect
  const orm = new Kysely({ dialect: new Dialect({ pool: pool.db.pool }) })
  const send = async (sql: string) => (await kyselySql.raw<Row>(sql).execute(orm)).rows

  return {
    ...pool,
    name: 'Kysely',
    open: () => ({ read: send, write: send }),
    transaction: work => orm.transaction().execute(tx => work(sql => kyselySql.raw(sql).execute(tx))),
  }
}
