/** For Prisma, whose adapter for MySQL and MariaDB takes a pool of the driver `mariadb`, and not of mysql2. */
import type { FieldPacket, Pool, QueryOptions, ResultSetHeader } from 'mysql2'
import type { Connection } from 'mysql2/promise'
import { ConfigurationError } from '../../../core/support/errors.ts'
import { type Driver, requireDriver } from '../driver/driver.ts'
import { asDriver, FOUND_ROWS } from './as-driver.ts'
import { RoutedPool } from './routed-pool.ts'
import { UNCACHED } from './routed-query.ts'

type Sql = { readonly sql: string }

/** The rows that Prisma expects, whatever the option `pool` says. */
const ROWS = {
  rowsAsArray: true,
  nestTables: false,
  namedPlaceholders: false,
  dateStrings: true,
  jsonStrings: true,
  decimalNumbers: false,
  supportBigNumbers: true,
  bigNumberStrings: true,
  typeCast: (field, next) => (field.type === 'GEOMETRY' ? field.buffer() : next()),
} satisfies Partial<QueryOptions> & Record<string, unknown>

/** The column types of the protocol, by their names in the driver `mariadb`. */
const TYPES: Readonly<Record<number, string>> = Object.fromEntries([
  ...'DECIMAL TINY SHORT INT FLOAT DOUBLE NULL TIMESTAMP BIGINT INT24 DATE TIME DATETIME YEAR NEWDATE VARCHAR BIT'
    .split(' ')
    .entries(),
  ...'JSON NEWDECIMAL ENUM SET TINY_BLOB MEDIUM_BLOB LONG_BLOB BLOB VAR_STRING STRING GEOMETRY'
    .split(' ')
    .map((name, at) => [245 + at, name]),
])

/**
 * Returns a pool for Prisma's `PrismaMariaDb` adapter, which also supports MySQL. It sends its statements through `pool`.
 *
 * ```ts
 * import { asPrismaPool, tidemark } from 'tidemark/mysql'
 * import { readYourWrites } from 'tidemark/prisma'
 *
 * const db = await tidemark({ primary, replicas, guarantee: 'read-your-writes', secret })
 * const adapter = new PrismaMariaDb(asPrismaPool(db.pool))
 * const prisma = new PrismaClient({ adapter }).$extends(readYourWrites(db))
 * ```
 *
 * It implements only what that adapter uses, and ending it leaves the database open. Throws {@link ConfigurationError} if
 * `pool` is not Tidemark's, or has the flag `-FOUND_ROWS`, with which Prisma would miscount updated rows.
 */
export function asPrismaPool<MariadbPool = never>(pool: Pool): MariadbPool {
  const routed: unknown = pool
  if (!(routed instanceof RoutedPool))
    throw new ConfigurationError('asPrismaPool() needs a pool from tidemark/mysql; expected db.pool')

  if (!((routed.config.connectionConfig as { clientFlags: number }).clientFlags & FOUND_ROWS)) {
    throw new ConfigurationError(
      "Prisma counts the rows that an UPDATE finds. Remove flags: ['-FOUND_ROWS'] from the option pool",
    )
  }

  const typed = requireDriver().TypedParameter
  const own = asDriver(pool).createPool(ROWS).promise()

  const getConnection = async () => {
    const given = await own.getConnection()
    const { connection } = given
    return {
      ...statementsOf(given, typed),
      on: connection.on.bind(connection),
      off: connection.off.bind(connection),
      release: () => given.release(),
    }
  }

  return { ...statementsOf(own, typed), getConnection, end: () => own.end() } as MariadbPool
}

/**
 * Prisma needs prepared statements: in a text, MySQL would add its decimals as floating-point numbers. Each is closed
 * again, as by Prisma's own pool. Its many texts would exceed `max_prepared_stmt_count`.
 */
function statementsOf(on: Pick<Connection, 'query' | 'execute'>, typed: Driver['TypedParameter']) {
  return {
    query: ({ sql }: Sql, values: readonly unknown[] = []) => on.query(sql, values.map(asScalar)).then(resultOf),
    execute: ({ sql }: Sql, values: readonly unknown[] = []) =>
      on.execute({ sql, [UNCACHED]: true } as QueryOptions, values.map(value => asParameter(value, typed)) as []).then(resultOf),
  }
}

function resultOf([rows, fields]: readonly [unknown, unknown]): object {
  // A procedure has several results. Prisma takes one.
  if (Array.isArray(fields) && Array.isArray(fields[0])) return resultOf([(rows as unknown[])[0], fields[0]])
  if (Array.isArray(rows)) return Object.assign(rows, { meta: (fields as FieldPacket[] | undefined)?.map(columnOf) })
  const { affectedRows, insertId } = rows as ResultSetHeader
  return { affectedRows: Number(affectedRows), insertId: BigInt.asUintN(64, BigInt(insertId)) }
}

/** In a text, mysql2 would turn a list or an object into several parts of the statement. */
const asScalar = (value: unknown) =>
  typeof value === 'object' && value !== null && !Buffer.isBuffer(value) ? JSON.stringify(value) : value

/** mysql2 would send an integer as a double or a string. MariaDB then rounds a sum with a BIGINT. */
function asParameter(value: unknown, typed: Driver['TypedParameter']): unknown {
  const isInteger = typeof value === 'bigint' ? value === BigInt.asIntN(64, value) : Number.isSafeInteger(value)
  return isInteger ? typed.BIGINT(value as number) : asScalar(value)
}

function columnOf(field: FieldPacket) {
  return {
    name: () => field.name,
    type: TYPES[field.columnType!],
    flags: field.flags,
    collation: { index: field.characterSet },
  }
}
