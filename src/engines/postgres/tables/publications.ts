/**
 * Finds the publications that would include a new table. Call this before creating a logged table in a user's database.
 *
 * Logical replication does not create tables. A subscriber fails on the first change to a table that it lacks, and retries
 * that change forever. Unlogged tables, such as a token store's, are never published.
 */
import { quotedTable } from '../../sql/tables/table-name.ts'
import { quoted } from '../server/grants/grants.ts'

type RowsQuery = (text: string, values: (string | null)[]) => Promise<readonly Record<string, unknown>[]>

export interface Publications {
  /** For messages: `the publication "a"`, or `the publications "a", "b"`. */
  readonly description: string
  /** The schema in which the table would be created, quoted. */
  readonly schema: string
}

/** The first PostgreSQL with `FOR TABLES IN SCHEMA`. */
const HAS_SCHEMA_PUBLICATIONS = 150_000

/** Returns no row if the table $1 exists. $2: its schema, if the name has one. */
const DESTINATION = `SELECT coalesce($2::text, pg_catalog.current_schema()::text) AS schema,
  pg_catalog.current_setting('server_version_num') AS version WHERE pg_catalog.to_regclass($1::text) IS NULL`

const OF_SCHEMA = `oid IN (SELECT pnpubid FROM pg_catalog.pg_publication_namespace
  WHERE pnnspid = pg_catalog.to_regnamespace($1::text)::oid)`

const publicationsWhere = (condition: string) => `SELECT pubname::text AS name FROM pg_catalog.pg_publication
  WHERE (pubinsert OR pubupdate OR pubdelete) AND (${condition}) ORDER BY 1`

/**
 * `table`: a checked `name` or `schema.name`. Resolves to `undefined` if it already exists, or if no publication would
 * include it. Rejects with the error of `query`, which must run on the primary.
 */
export async function publicationsOfNewTable(table: string, query: RowsQuery): Promise<Publications | undefined> {
  const [destination] = await query(DESTINATION, [quotedTable(table), table.split('.').at(-2) ?? null])
  if (destination?.schema == null) return undefined

  const schema = quoted(String(destination.schema))
  const rows =
    Number(destination.version) >= HAS_SCHEMA_PUBLICATIONS
      ? await query(publicationsWhere(`puballtables OR ${OF_SCHEMA}`), [schema])
      : await query(publicationsWhere('puballtables'), [])
  if (rows.length === 0) return undefined

  const names = rows.map(({ name }) => quoted(String(name))).join(', ')
  return { schema, description: `the ${rows.length === 1 ? 'publication' : 'publications'} ${names}` }
}
