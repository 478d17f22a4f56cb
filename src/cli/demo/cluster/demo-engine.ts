/** What the photo application needs of each kind of database. */
import { requireDriver as requireMysql } from '../../../engines/mysql/driver/driver.ts'
import { canaryTable as mysqlCanary } from '../../../engines/mysql/tables/canary-table.ts'
import { requireDriver as requirePg } from '../../../engines/postgres/driver/driver.ts'
import { canaryTable as postgresCanary } from '../../../engines/postgres/tables/canary-table.ts'
import { CANARY_DEFAULTS } from '../../../engines/sql/tables/canary.ts'
import type { EngineName } from '../../../verify/engines/tool-engine.ts'
import type { Policy, RawPool } from '../policies/policies.ts'

export interface DemoEngine {
  /** Creates these tables of photos, and the canary's, so that the demo does not begin with a migration that its replicas lack. */
  schema(tables: readonly string[]): readonly string[]
  openPool(url: string): RawPool
  /** The application's SQL is PostgreSQL's. The returned policy translates it to the engine's own notation. */
  translating<Name extends string>(policy: Policy<Name>): Policy<Name>
}

const indexAndFill = (table: string): string[] => [
  `create index ${table}_of_author on ${table} (author, id desc)`,
  `insert into ${table} (author, caption) values
    ('grace', 'The harbour at seven'), ('linus', 'Fog over the pier'), ('grace', 'Gulls'), ('mary', 'A blue boat'),
    ('linus', 'The tide is out'), ('mary', 'Lighthouse, from below')`,
]
/** Limits a connection attempt and a query, so that a frozen server holds up no visitor for longer. */
const TIMEOUT_MS = 5_000

const postgres: DemoEngine = {
  schema: tables => [
    ...tables.flatMap(table => [
      `create table ${table} (id int generated always as identity primary key, author text not null, caption text not null)`,
      ...indexAndFill(table),
    ]),
    postgresCanary(CANARY_DEFAULTS.table).create,
  ],
  openPool(url) {
    const pool = new (requirePg().Pool)({ connectionString: url, connectionTimeoutMillis: TIMEOUT_MS, query_timeout: TIMEOUT_MS })
    return pool.on('error', () => {}) // The pool replaces a broken idle connection.
  },
  translating: policy => policy,
}

/** Each statement has its values in the order of their numbers. The id of a new row comes with the answer. */
const forMysql = (sql: string) => sql.replace(/\$\d+/g, '?').replace(/ returning id$/, '')

const mysql: DemoEngine = {
  schema: tables => [
    ...tables.flatMap(table => [
      `create table ${table} (id int auto_increment primary key, author varchar(100) not null, caption text not null)
         character set utf8mb4 collate utf8mb4_bin`,
      ...indexAndFill(table),
    ]),
    mysqlCanary(CANARY_DEFAULTS.table).create,
  ],
  openPool(url) {
    const pool = requireMysql().createPool({ uri: url, connectTimeout: TIMEOUT_MS }).promise()
    return { query: (sql, values) => pool.query({ sql, timeout: TIMEOUT_MS }, values), end: () => pool.end() }
  },
  translating: policy => ({
    name: policy.name,
    listener: handler =>
      policy.listener((req, res, store) =>
        handler(req, res, {
          ...store,
          write: (sql, values) => store.write(forMysql(sql), values),
          read: (sql, values, cache) => store.read(forMysql(sql), values, cache),
        }),
      ),
  }),
}

export function demoEngine(name: EngineName): DemoEngine {
  return name === 'postgres' ? postgres : mysql
}
