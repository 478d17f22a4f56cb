/**
 * Tells which tables a file belongs to. The log names only files, and a read names tables.
 *
 * A change of a file counts for the table's whole family: all relations that inheritance or partitioning connects with
 * it. Relations of one name count as one, whatever their schema, as in `statement/verdict/table-scopes.ts`. So whichever member
 * stands for the family in a read's scopes, a change of any member is found under it.
 *
 * A change of a catalog counts for all tables, unless it cannot alter a result. That holds for statistics and for `pg_index`. It also
 * holds for an insert into `pg_class`, `pg_attribute` or `pg_depend`, which is all that CREATE INDEX adds: any other DDL also changes
 * another catalog, or an existing row. `test/postgres/guarantees/by-table-ddl.long.test.ts` checks that for each kind of DDL.
 */

export interface FileRow {
  /** `TABLESPACE/FILE`. */
  readonly file: string
  /** Whether it is a catalog whose new rows alter no result. */
  readonly ignores_inserts: boolean | null
  /** The names in the family, as JSON. `null`: the file is of no table of the application. */
  readonly family: string | null
  /** Where the primary's log ended after the catalog was read. */
  readonly at: string
}

const EQUALS = 'OPERATOR(pg_catalog.=)'
/** `pg_statistic` and `pg_statistic_ext_data`, each with its TOAST table, and `pg_index`. The numbers are the same in every version. */
const WITHOUT_EFFECT = "'{2619,2840,3429,3430,2610}'::pg_catalog.oid[]"
/** `pg_class`, `pg_attribute` and `pg_depend`. */
const INSERTS_WITHOUT_EFFECT = "'{1259,1249,2608}'::pg_catalog.oid[]"
/**
 * TimescaleDB keeps compressed rows in tables that do not inherit from their hypertable, and a DELETE may change only those. So a
 * table in its schema counts for all tables, unless it has a parent elsewhere, as an uncompressed chunk does.
 */
const MAY_HOLD_COMPRESSED_ROWS = `c.relnamespace ${EQUALS} pg_catalog.to_regnamespace('_timescaledb_internal')::pg_catalog.oid
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_inherits JOIN pg_catalog.pg_class parent ON parent.oid ${EQUALS} inhparent
    WHERE inhrelid ${EQUALS} c.oid AND parent.relnamespace OPERATOR(pg_catalog.<>) c.relnamespace)`

/**
 * `$1`: the files, with commas between. A TOAST table has an empty family: its rows change only together with those of
 * its table. Objects below the number 16384 are the system's.
 */
export const FILES_QUERY = `SELECT file, pg_catalog.pg_current_wal_insert_lsn()::text AS at,
  c.oid ${EQUALS} ANY (${INSERTS_WITHOUT_EFFECT}) AS ignores_inserts, CASE
    WHEN c.oid ${EQUALS} ANY (${WITHOUT_EFFECT}) THEN '[]'
    WHEN c.oid OPERATOR(pg_catalog.<) 16384::pg_catalog.oid THEN NULL
    WHEN c.relkind ${EQUALS} 't' THEN '[]'
    WHEN ${MAY_HOLD_COMPRESSED_ROWS} THEN NULL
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

/** Whether the row stays true if tables are renamed. */
export function isNameless({ family, ignores_inserts }: FileRow): boolean {
  return family === '[]' || ignores_inserts === true
}

/** With more files than this, all are forgotten and learnt again. */
const MAX_FILES = 50_000

export class TableFiles {
  /** The tables that a change of each file counts for. `undefined`: it may concern any read. */
  readonly #tables = new Map<string, readonly string[] | undefined>()
  readonly #ignoringInserts = new Set<string>()
  /** The partitions of one table share one list. */
  readonly #families = new Map<string, readonly string[]>()

  has(file: string): boolean {
    return this.#tables.has(file)
  }

  /** The scopes that a change of the file counts for. `undefined`: all. */
  tablesOf(file: string, isInsert: boolean): readonly string[] | undefined {
    return isInsert && this.#ignoringInserts.has(file) ? [] : this.#tables.get(file)
  }

  learn(rows: readonly FileRow[]): void {
    if (this.#tables.size > MAX_FILES) this.forget()
    for (const { file, family, ignores_inserts } of rows) {
      this.#tables.set(file, family === null ? undefined : this.#scopesOf(family))
      if (ignores_inserts) this.#ignoringInserts.add(file)
    }
  }

  forget(): void {
    this.#tables.clear()
    this.#ignoringInserts.clear()
    this.#families.clear()
  }

  #scopesOf(family: string): readonly string[] {
    return this.#families.getOrInsertComputed(family, () => (JSON.parse(family) as string[]).map(name => `table:${name}`))
  }
}
