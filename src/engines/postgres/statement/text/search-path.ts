/**
 * The schemas in which a connection looks up names without a schema, as SQL text: `ann, "$user", public`. The first
 * entry is the connection's user, who replaces `$user`. The rest is its `search_path`.
 *
 * `null`: unknown, or `standard_conforming_strings` is off. Then a name may mean an object in any schema, and a
 * string with a backslash may end at another place than the parser thinks.
 */
export type SearchPath = string | null

/** Returns an SQL expression for the `SearchPath` of a connection. `setting` is an SQL expression for its `search_path`. */
export const searchPath = (
  setting: string,
) => `case when pg_catalog.current_setting('standard_conforming_strings') operator(pg_catalog.=) 'on'
    then pg_catalog.concat_ws(', ', pg_catalog.quote_ident(current_user), ${setting}) end`

/** Settings of a connection that change what an SQL text means on it. */
export const READING_SETTINGS: ReadonlySet<string> = new Set([
  'search_path',
  'role',
  'session_authorization',
  'standard_conforming_strings',
])

const CATALOG = 'pg_catalog'
const SCHEMA = /"((?:[^"]|"")*)"|[^\s,"]+/g

/** In UTF-8, the server folds only ASCII letters. */
const inLowerCase = (name: string) => name.replace(/[A-Z]+/g, part => part.toLowerCase())

/** The names in a search path, as the catalog spells them. `$user` is not replaced. */
export function parseSearchPath(path: string): string[] {
  return [...path.matchAll(SCHEMA)].map(([text, quoted]) => quoted?.replaceAll('""', '"') ?? inLowerCase(text))
}

/** The schemas of a search path. PostgreSQL skips those that do not exist, or that the user may not use. */
export class Schemas {
  readonly #all: ReadonlySet<string>
  /** PostgreSQL searches these schemas before `pg_catalog`. */
  readonly #first: ReadonlySet<string>

  constructor(path: string) {
    const [user = '', ...schemas] = parseSearchPath(path)
    const searched = schemas.map(schema => (schema === '$user' ? user : schema))
    this.#all = new Set([CATALOG, ...searched])
    this.#first = new Set(searched.slice(0, Math.max(0, searched.indexOf(CATALOG))))
  }

  /**
   * Whether a name without a schema may mean an object in `schema`. `hidden`: PostgreSQL has a built-in object with
   * the same name and arguments, which normally comes first.
   */
  includes(schema: string, hidden: boolean): boolean {
    return this.#all.has(schema) && (!hidden || this.#first.has(schema))
  }
}
