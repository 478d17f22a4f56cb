/**
 * Compares the versions of the libraries by which two servers sort text. A replica's indexes are copies of the primary's. If its
 * library sorts differently, as after an upgrade of glibc or ICU, an index lookup there misses rows that exist.
 *
 * Most upgrades change no order, but the server cannot tell which do. So a replica serves no reads if it has another version of
 * a collation that the database uses. A migration can begin to use one, so a replica with another library is asked again.
 */
import type { NodeView } from '../../../../core/node/node-view.ts'

/** The first PostgreSQL that reports the version of a database's default collation. */
const HAS_DATABASE_VERSION = 150_000

const IS_C_LOCALE = "OPERATOR(pg_catalog.~*) '^(C|POSIX)([.]|$)'"

/** All locales of the C library have one version. */
const OF_C_LIBRARY = `(SELECT pg_catalog.pg_collation_actual_version(c.oid) FROM pg_catalog.pg_collation c
    WHERE collprovider OPERATOR(pg_catalog.=) 'c' AND NOT collcollate ${IS_C_LOCALE} LIMIT 1)`

/** Spanish has rules of its own, so its version also includes that of ICU's locale data. */
const OF_ICU = `(SELECT pg_catalog.pg_collation_actual_version(c.oid) FROM pg_catalog.pg_collation c
    WHERE collname OPERATOR(pg_catalog.=) 'es-x-icu' LIMIT 1)`

const UNICODE = "(SELECT pg_catalog.min(oid) FROM pg_catalog.pg_collation WHERE collname OPERATOR(pg_catalog.=) 'unicode')"

/**
 * `pg_depend` omits the built-in collations, of which only `unicode` comes from a library. An index has columns too. Only a
 * replica's list decides, so the primary is spared the search.
 */
const IS_USED = `oid OPERATOR(pg_catalog.=) ANY (ARRAY(SELECT DISTINCT refobjid FROM pg_catalog.pg_depend
    WHERE refclassid OPERATOR(pg_catalog.=) 'pg_catalog.pg_collation'::pg_catalog.regclass))
  OR oid OPERATOR(pg_catalog.=) ${UNICODE} AND (NOT pg_catalog.pg_is_in_recovery()
    OR EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attcollation OPERATOR(pg_catalog.=) ${UNICODE} AND NOT attisdropped))`

/** Asks for the libraries, the database's default collation, and those that a column, an index or another object names. */
export function collationsQuery(serverVersion: number): string {
  const ofDatabase =
    serverVersion >= HAS_DATABASE_VERSION
      ? 'pg_catalog.pg_database_collation_actual_version(oid)'
      : `CASE WHEN NOT datcollate ${IS_C_LOCALE} THEN ${OF_C_LIBRARY} END`
  return `SELECT 'default' AS name, 'd' AS provider, ${ofDatabase} AS version FROM pg_catalog.pg_database
  WHERE datname OPERATOR(pg_catalog.=) pg_catalog.current_database()
UNION ALL SELECT NULL, 'c', ${OF_C_LIBRARY}
UNION ALL SELECT NULL, 'i', ${OF_ICU}
UNION ALL SELECT collname::pg_catalog.text, collprovider::pg_catalog.text, pg_catalog.pg_collation_actual_version(oid)
  FROM pg_catalog.pg_collation WHERE collprovider OPERATOR(pg_catalog.<>) 'd' AND (${IS_USED})`
}

export interface CollationRow {
  /** `null`: the row stands for the provider's library. */
  readonly name: string | null
  /** As in `pg_collation.collprovider`. */
  readonly provider: string
  /** Empty or `null` if there is none, as with `C` and every locale of musl (Alpine). */
  readonly version: string | null
}

interface Comparison {
  readonly primary: CollationView
  readonly hasOtherLibrary: boolean
  readonly difference: string | undefined
}

export class CollationView implements NodeView {
  /** For a server that has not answered in time. */
  static readonly UNKNOWN: CollationView = new CollationView([])
  readonly database = ''
  readonly #used = new Map<string, CollationRow>()
  readonly #libraries = new Map<string, string>()
  /** Views never change, and each poll compares the same two. */
  #compared: Comparison | undefined

  constructor(rows: readonly CollationRow[]) {
    for (const row of rows) {
      if (row.name === null) this.#libraries.set(row.provider, row.version ?? '')
      // Two schemas may have a collation of the same name.
      else if (!this.#used.get(row.name)?.version) this.#used.set(row.name, row)
    }
  }

  /** Whether a collation that a later migration uses could differ. */
  hasOtherLibraryThan(primary: CollationView): boolean {
    return this.#comparedWith(primary).hasOtherLibrary
  }

  differenceFrom(primary: CollationView): string | undefined {
    if (this === CollationView.UNKNOWN) return 'it has not reported the versions of its collations yet'
    return this.#comparedWith(primary).difference
  }

  #comparedWith(primary: CollationView): Comparison {
    if (this.#compared?.primary === primary) return this.#compared

    const hasOtherLibrary = this.#libraries.entries().some(([provider, own]) => (primary.#libraries.get(provider) ?? own) !== own)
    this.#compared = { primary, hasOtherLibrary, difference: this.#findDifferenceFrom(primary) }
    return this.#compared
  }

  #findDifferenceFrom(primary: CollationView): string | undefined {
    for (const [name, row] of this.#used) {
      const [own, other] = this.#versionsOf(name, row, primary)
      if (other === undefined || own === other) continue

      const collation = name === 'default' ? "the database's default collation" : `the collation "${name}"`
      const difference = `${own ? `version ${own}` : 'no version'} of ${collation}, and the primary has ${other || 'none'}`
      return `it has ${difference}, so its index lookups may miss rows. Run both on the same operating system and ICU versions`
    }
    return undefined
  }

  /** The primary is asked only once. For a collation that came into use later, the libraries' versions stand in. */
  #versionsOf(name: string, { provider, version }: CollationRow, primary: CollationView): (string | undefined)[] {
    const known = primary.#used.get(name)
    if (known !== undefined) return [version ?? '', known.version ?? '']

    const [own, other] = [this.#libraries.get(provider), primary.#libraries.get(provider)]
    const isCopyOfC = !version && own !== ''
    return isCopyOfC ? [] : [own, other]
  }
}
