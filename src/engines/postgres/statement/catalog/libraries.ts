/**
 * Finds the settings that an extension's functions in C may read, such as `pg_trgm.similarity_threshold`.
 *
 * `pg_settings` lists them only in a session that has loaded the extension's library. LOAD is for superusers. But any
 * role that may execute a function may validate it, and that loads its library.
 */

import type { RunCatalogQuery } from './catalog-query.ts'
import { codeOf } from './error-code.ts'
import { CATALOG_SETTINGS, literal } from './name-list.ts'
import { shapesAnswers } from './settings.ts'

/** Libraries that come with PostgreSQL, have no setting that a query depends on, and leave nothing in a session. */
const PLAIN =
  /^\$libdir\/(uuid-ossp|pgcrypto|citext|hstore|ltree|cube|_int|unaccent|fuzzystrmatch|btree_gi(n|st)|moddatetime|insert_username|tcn)$/

export const isPlainLibrary = (library: string): boolean => PLAIN.test(library)

/**
 * PostgreSQL does not tell which library has defined a setting, and pgvector calls its own `hnsw.…` and `ivfflat.…`. So
 * every setting counts that a session can change, unless it is named after another extension. A module such as `auto_explain`
 * is no extension, so the caller also drops the settings that are known to change no row.
 */
const settingsQuery = (library: string) => `
select coalesce(json_agg(lower(name) order by lower(name)), '[]')::text as names from pg_settings
where name like '%.%' and context in ('user', 'superuser')
  and split_part(name, '.', 1) not in (select extname::text from pg_extension where strpos(${literal(library)}, extname) = 0)
having exists (${callable(library)})`

const callable = (library: string) =>
  `select oid from pg_proc where probin = ${literal(library)} and prolang = 13 and has_function_privilege(oid, 'execute') limit 1`

/** `any`: the library cannot be loaded. Rejects if the server or the connection fails. */
export async function settingsOfLibrary(library: string, query: RunCatalogQuery): Promise<readonly string[] | 'any'> {
  try {
    const load = `select fmgr_c_validator(oid) from (${callable(library)}) p;`
    const [row] = await query<{ readonly names: string }>(`${CATALOG_SETTINGS} ${load} ${settingsQuery(library)}`)
    return row === undefined ? 'any' : (JSON.parse(row.names) as string[]).filter(shapesAnswers)
  } catch (error) {
    // The file or the function is missing, or the library refuses to be loaded after the server's start.
    if (/^(58|42|XX|0A|55000)/.test(codeOf(error))) return 'any'
    throw error
  }
}
