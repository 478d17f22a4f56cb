/** Each ORM's own API for transactions and savepoints, behind one interface. */
import { sql as drizzleSql } from 'drizzle-orm'
import { drizzle as drizzleOnMysql } from 'drizzle-orm/mysql2'
import { drizzle as drizzleOnPostgres } from 'drizzle-orm/node-postgres'
import { Kysely, sql as kyselySql, MysqlDialect, PostgresDialect } from 'kysely'
import { NEVER_STUCK, SECRET } from '../../support/database.ts'
import { PATIENCE_MS } from '../../support/patience.ts'
import { APPLICATIONS, type Application } from './applications.ts'
import type { Servers } from './servers.ts'

export interface Orm {
  query(sql: string): Promise<unknown>
  /** Inside a transaction, this uses a savepoint. */
  transaction<T>(work: (transaction: Orm) => Promise<T>): Promise<T>
}

export type OpenOrm = Orm & Application

/** For an ORM whose transactions have the same methods as the ORM itself. */
const nesting = (orm, send): Orm => ({
  query: async sql => send(orm, sql),
  transaction: work => orm.transaction(inner => work(nesting(inner, send))),
})

const onSequelize = (orm, transaction?): Orm => ({
  query: sql => orm.query(sql, { transaction }),
  transaction: work => orm.transaction({ transaction }, inner => work(onSequelize(orm, inner))),
})

const onKysely = (orm): Orm => ({
  query: sql => kyselySql.raw(sql).execute(orm),
  async transaction(work) {
    if (!orm.isTransaction) return orm.transaction().execute(inner => work(onKysely(inner)))

    await this.query('SAVEPOINT nested')
    return work(this).catch(error => this.query('ROLLBACK TO SAVEPOINT nested').then(() => Promise.reject(error)))
  },
})

const ORMS: Record<string, (application: Application, isMysql: boolean) => Orm> = {
  Drizzle({ db }, isMysql) {
    const drizzle = isMysql ? drizzleOnMysql : drizzleOnPostgres
    return nesting(drizzle({ client: db.pool }), (orm, sql) => orm.execute(drizzleSql.raw(sql)))
  },
  Kysely({ db }, isMysql) {
    const Dialect = isMysql ? MysqlDialect : PostgresDialect
    return onKysely(new Kysely({ dialect: new Dialect({ pool: db.pool }) }))
  },
  Knex: ({ orm }) => nesting(orm, (knex, sql) => knex.raw(sql)),
  Sequelize: ({ orm }) => onSequelize(orm),
  TypeORM: ({ orm }) => nesting(orm, (manager, sql) => manager.query(sql)),
}

export const ORM_NAMES = Object.keys(ORMS)

export async function openOrm(name: string, servers: Servers, own: object = {}): Promise<OpenOrm> {
  const patient = { ...NEVER_STUCK, pollTimeoutMs: PATIENCE_MS, connectTimeoutMs: PATIENCE_MS, idleAfterMs: 120_000 }
  const options = { guarantee: 'read-your-writes', ...patient, secret: SECRET, logger: { warn() {} }, ...own }

  const open = APPLICATIONS[name] ?? APPLICATIONS.library
  const application = await open({ servers, login: undefined, options, ormOptions: {} })
  return { ...application, ...ORMS[name](application, servers.engine === 'mysql') }
}
