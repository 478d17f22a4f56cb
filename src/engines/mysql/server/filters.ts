/** Replication filters. A replica's GTID set includes the transactions that a filter has emptied, so it proves nothing of them. */
import { SERVER_SCHEMAS } from '../statement/builtins.ts'
import { isMariadb, type Row, type RunQuery } from './internal-queries.ts'

/** The rules of one channel, or of one binary log, by their names in lower case: `replicate_ignore_table`, for example. */
export type Filter = Readonly<Record<string, string>>

const RULE = /^(?:replicate|binlog)_(?:(?:wild_)?(?:do|ignore)_(?:db|table|domain_ids|server_ids)|rewrite_db)$/i

/** MariaDB shows these to every user. */
export const MARIADB_FILTER = `SELECT ${[
  'do_db',
  'ignore_db',
  'do_table',
  'ignore_table',
  'wild_do_table',
  'wild_ignore_table',
].map(rule => `@@replicate_${rule} AS replicate_${rule}`)} /*M!101100 , @@replicate_rewrite_db AS replicate_rewrite_db */ LIMIT 1`

/**
 * RDS and Azure make every replica ignore some tables of their own. The primary serves reads of those schemas anyway. If the rule
 * counted, all other reads would depend on the primary's list of tables, and fail with it.
 */
function ignoresOnlyServerTables(rule: string, tables: string): boolean {
  const isServerTable = (table: string) => SERVER_SCHEMAS.has(table.trim().split('.')[0]!)
  return /_ignore_table$/i.test(rule) && tables.split(',').every(isServerTable)
}

/** The filters in rows of `SHOW REPLICA STATUS` or `SHOW BINARY LOG STATUS` that may concern the application. */
export function filtersIn(rows: readonly Row[]): Filter[] {
  const rulesIn = (row: Row) =>
    Object.keys(row)
      .filter(name => row[name] && RULE.test(name) && !ignoresOnlyServerTables(name, row[name]))
      .map(name => [name.toLowerCase(), row[name]])
  return rows
    .map(rulesIn)
    .filter(rules => rules.length > 0)
    .map(rules => Object.fromEntries(rules))
}

/** The filter of the server's binary log. `undefined`: the user may not ask. `isRefusal`: whether an error comes from the server. */
export async function queryLogFilters(
  query: RunQuery,
  server: Row,
  isRefusal: (error: unknown) => boolean,
): Promise<Filter[] | undefined> {
  for (const log of isMariadb(server) ? ['MASTER'] : ['BINARY LOG', 'MASTER']) {
    const rows = await query(`SHOW ${log} STATUS`).catch(error => (isRefusal(error) ? undefined : Promise.reject(error)))
    if (rows !== undefined) return filtersIn(rows)
  }
  return undefined
}

/** The privileges that show all filters. */
export const privilegesForFilters = (server: Row): string =>
  isMariadb(server) ? 'REPLICA MONITOR and BINLOG MONITOR' : 'REPLICATION CLIENT'

export function describeFilter(filter: Filter): string {
  return Object.entries(filter)
    .map(([name, value]) => `${name} = ${value}`)
    .join(', ')
}

/**
 * Whether the filter may drop changes of a table. True in doubt. Without `table`: of some table in the schema.
 * `database`: the writers' default database. A change that is logged as a statement is filtered by that one.
 */
export function mayDrop(filter: Filter, database: string, schema: string, table?: string): boolean {
  const list = (rule: string) =>
    (filter[`replicate_${rule}`] ?? filter[`binlog_${rule}`])?.split(',').map(each => each.trim()) ?? []
  if (Object.keys(filter).some(name => name.endsWith('_ids'))) return true

  const rewritten = filter.replicate_rewrite_db?.split(/[\s(),]+|->/).filter(Boolean) ?? []
  const ignoredSchemas = [...list('ignore_db'), ...rewritten].map(name => name.toLowerCase())
  const isOut = (name: string) =>
    ignoredSchemas.includes(name.toLowerCase()) || (list('do_db').length > 0 && !list('do_db').includes(name))
  if (isOut(schema) || isOut(database)) return true

  const patternsOf = (rule: string) => [...list(`${rule}_table`).map(literally), ...list(`wild_${rule}_table`)]
  // Whether letter case counts depends on the server. So it counts for what is let through, and not for what is ignored.
  const [allowed, ignored] = [patternsOf('do'), patternsOf('ignore')]
  if (table === undefined) {
    const isAllowed = allowed.length === 0 || allowed.some(pattern => isLike(`${schema}.\0`, pattern, ''))
    return !isAllowed || ignored.some(pattern => isLike(schema, pattern.split('.')[0]!, 'i'))
  }

  const name = `${schema}.${table}`
  return (allowed.length > 0 && !allowed.some(each => isLike(name, each, ''))) || ignored.some(each => isLike(name, each, 'i'))
}

const literally = (name: string) => name.replace(/[\\%_]/g, '\\$&')

function isLike(name: string, pattern: string, flags: string): boolean {
  const source = pattern.replace(/\\?./gsu, part =>
    part === '%' ? '.*' : part === '_' ? '.' : `\\u{${[...part].at(-1)!.codePointAt(0)!.toString(16)}}`,
  )
  return new RegExp(`^${source}$`, `su${flags}`).test(name)
}
