/**
 * Tells which tables a file belongs to. The log names only files, and a read names tables.
 *
 * A change of a file counts for the table's whole family: all relations that inheritance or partitioning connects with
 * it. Relations of one name count as one, whatever their schema, as in `statement/catalog/table-scopes.ts`. So whichever member
 * stands for the family in a read's scopes, a change of any member is found under it.
 */

/** The tables that a change of each file (`TABLESPACE/FILE`) counts for. `undefined`: it may concern any read. */
type FileTables = Map<string, readonly string[] | undefined>

export interface FileRow {
  readonly file: string
  /** The names in the family, as JSON. `null`: the file is of no table of the application. */
  readonly family: string | null
  /** Where the primary's log ended after the catalog was read. */
  readonly at: string
}

const EQUALS = 'OPERATOR(pg_catalog.=)'

/**
 * `$1`: the files, with commas between. A TOAST table has an empty family: its rows change only together with those of
 * its table. Objects below the number 16384 are the system's.
 */
export const FILES_QUERY = `SELECT file, pg_catalog.pg_current_wal_insert_lsn()::text AS at, CASE
    WHEN c.oid OPERATOR(pg_catalog.<) 16384::pg_catalog.oid THEN NULL
    WHEN c.relkind ${EQUALS} 't' THEN '[]'
    WHEN c.relkind ${EQUALS} 'r' OR c.relkind ${EQUALS} 'm' THEN (
      WITH RECURSIVE family(name) AS (
        SELECT c.relname
        UNION
        SELECT relative.relname FROM family
        JOIN pg_catalog.pg_class member ON member.relname ${EQUALS} family.name
        CROSS JOIN LATERAL (
          SELECT inhparent FROM pg_catalog.pg_inherits WHERE inhrelid ${EQUALS} member.oid
          UNION ALL SELECT inhrelid FROM pg_catalog.pg_inherits WHERE inhparent ${EQUALS} member.oid) link(id)
        JOIN pg_catalog.pg_class relative ON relative.oid ${EQUALS} link.id)
      SELECT pg_catalog.json_agg(name ORDER BY name)::text FROM family)
  END AS family
FROM pg_catalog.unnest(pg_catalog.string_to_array($1, ',')) file
LEFT JOIN pg_catalog.pg_class c ON c.oid ${EQUALS} pg_catalog.pg_filenode_relation(
  pg_catalog.split_part(file, '/', 1)::pg_catalog.oid, pg_catalog.split_part(file, '/', 2)::pg_catalog.oid)::pg_catalog.oid`

/** With more files than this, all are forgotten and learnt again. */
const MAX_FILES = 50_000

export class TableFiles {
  readonly #tables: FileTables = new Map()
  /** The partitions of one table share one list. */
  readonly #families = new Map<string, readonly string[]>()

  has(file: string): boolean {
    return this.#tables.has(file)
  }

  /** The scopes that a change of the file counts for. `undefined`: all. */
  tablesOf(file: string): readonly string[] | undefined {
    return this.#tables.get(file)
  }

  learn(rows: readonly FileRow[]): void {
    if (this.#tables.size > MAX_FILES) this.forget()
    for (const { file, family } of rows) this.#tables.set(file, family === null ? undefined : this.#scopesOf(family))
  }

  forget(): void {
    this.#tables.clear()
    this.#families.clear()
  }

  #scopesOf(family: string): readonly string[] {
    const scopes = this.#families.get(family) ?? (JSON.parse(family) as string[]).map(name => `table:${name}`)
    this.#families.set(family, scopes)
    return scopes
  }
}
