/**
 * Compares the versions of the libraries by which two servers sort text. A replica's indexes are copies of the primary's. If its
 * library sorts differently, as after an upgrade of glibc or ICU, an index lookup there misses rows that exist.
 *
 * Most upgrades change no order, but the server cannot tell which do. So a replica with another version serves no reads.
 */
import type { NodeView } from '../../../core/node/node-view.js'

/** The version of each collation, by its name. Empty if it has none, like `C` and every locale of musl (Alpine). */
export type CollationVersions = Readonly<Record<string, string>>

/** The first PostgreSQL that reports the version of a database's default collation. */
const HAS_DATABASE_VERSION = 150_000

/** Before that, the default is a locale of the C library, and all of those have one version. */
const OF_C_LIBRARY = `CASE WHEN datcollate OPERATOR(pg_catalog.!~*) '^(C|POSIX)([.]|$)' THEN (
    SELECT pg_catalog.pg_collation_actual_version(c.oid) FROM pg_catalog.pg_collation c
    WHERE collprovider OPERATOR(pg_catalog.=) 'c' AND collcollate OPERATOR(pg_catalog.!~*) '^(C|POSIX)([.]|$)' LIMIT 1) END`

/** Asks for the database's default collation, and for those that a column, an index or another object names. */
export function collationsQuery(serverVersion: number): string {
  const ofDatabase = serverVersion >= HAS_DATABASE_VERSION ? 'pg_catalog.pg_database_collation_actual_version(oid)' : OF_C_LIBRARY
  return `SELECT 'default' AS name, ${ofDatabase} AS version FROM pg_catalog.pg_database
  WHERE datname OPERATOR(pg_catalog.=) pg_catalog.current_database()
UNION ALL
SELECT collname::pg_catalog.text, pg_catalog.pg_collation_actual_version(oid) FROM pg_catalog.pg_collation
  WHERE oid OPERATOR(pg_catalog.=) ANY (ARRAY(SELECT DISTINCT refobjid FROM pg_catalog.pg_depend
    WHERE refclassid OPERATOR(pg_catalog.=) 'pg_catalog.pg_collation'::pg_catalog.regclass))`
}

export interface CollationRow {
  readonly name: string
  readonly version: string | null
}

export function versionsIn(rows: readonly CollationRow[]): CollationVersions {
  // A name can occur twice: before PostgreSQL 15, `pg_depend` also lists `default`, which has no version there.
  const versions = new Map<string, string>()
  for (const { name, version } of rows) versions.set(name, version || versions.get(name) || '')
  return Object.fromEntries(versions)
}

/** Describes the first collation whose version differs, or that has one on only one server. `undefined`: there is none. */
export function collationDifference(replica: CollationVersions, primary: CollationVersions): string | undefined {
  const name = Object.keys(replica).find(each => Object.hasOwn(primary, each) && primary[each] !== replica[each])
  if (name === undefined) return undefined

  const collation = name === 'default' ? "the database's default collation" : `the collation "${name}"`
  const version = replica[name] ? `version ${replica[name]}` : 'no version'
  return `${version} of ${collation}, and the primary has ${primary[name] || 'none'}`
}

export class CollationView implements NodeView {
  /** For a server that has not answered in time. */
  static readonly UNKNOWN: CollationView = new CollationView({})
  readonly database = ''
  readonly #versions: CollationVersions

  constructor(versions: CollationVersions) {
    this.#versions = versions
  }

  differenceFrom(primary: CollationView): string | undefined {
    if (this === CollationView.UNKNOWN) return 'it has not reported the versions of its collations yet'

    const difference = collationDifference(this.#versions, primary.#versions)
    return (
      difference &&
      `it has ${difference}, so its index lookups may miss rows. Run both on the same operating system and ICU versions`
    )
  }
}
