/** The cheap queries that tell whether a migration has changed an object that statements use. */
import { catalogSettings, EVERY, type NameList, nameTables } from '../catalog/name-list.ts'

export interface FingerprintRow {
  readonly sum: string
  /** How many objects the query has looked at. Its cost grows with this number. */
  readonly objects: number
}

/**
 * Asks which transactions have ended. While the answer stays the same, so does the fingerprint. The LSN would not do: a
 * commit becomes visible some time after its record is written. A standby's snapshot leaves out running transactions.
 */
export const SNAPSHOT_QUERY = 'select pg_catalog.pg_current_snapshot()::text as snapshot where not pg_catalog.pg_is_in_recovery()'

/**
 * A query for the rows of a catalog that belong to one of the `owners`. It makes one pass for all of them, and none if
 * there is no owner.
 */
const rowsOf = (catalog: string, owner: string, owners: string) =>
  `from ${catalog} where exists (select from ${owners}) and ${owner} = any (array(select oid from ${owners}))`

const versionsOf = (catalog: string, owner: string, owners: string) =>
  `select 0, concat_ws(' ', tableoid, ${owner}, xmin) ${rowsOf(catalog, owner, owners)}`

const versionOfFunction = (id: string) => `(select p.xmin from pg_proc p where p.oid = ${id})`

/**
 * Returns the query for the fingerprint of the objects with these names. The fingerprint is a sum, so that of two lists
 * without a common name is the sum of theirs. The query takes no lock on the application's tables.
 *
 * Every change of a row gives it a new `xmin`. For relations, some columns count instead: TRUNCATE and REFRESH change
 * their row, too, and nothing that matters here. Temporary tables do not count, since they come and go all the time.
 * The name of each object's schema counts, since ALTER SCHEMA … RENAME changes no row of the object.
 */
export const fingerprintQuery = (names: NameList): string => `${LONG_CHECK_SETTINGS} ${fingerprintSelect(names)}`

/** A plain index scan would read a page again for each of its rows. A bitmap scan reads it once. */
const BY_BITMAP = { enable_indexscan: 'off' }

/** The monitor waits behind a check. So the check must end before the monitor gives the server up. */
export const QUICK_CHECK_MS = 500
export const CHECK_SETTINGS = catalogSettings({ ...BY_BITMAP, statement_timeout: String(QUICK_CHECK_MS) })

/** For a replica. Commit wait needs the replica's polls, which wait behind this query. */
export const CONFIRMATION_SETTINGS = catalogSettings({ ...BY_BITMAP, statement_timeout: '50' })

/** For a connection of its own. */
export const LONG_CHECK_MS = 10_000
export const LONG_CHECK_SETTINGS = catalogSettings({ ...BY_BITMAP, statement_timeout: String(LONG_CHECK_MS) })

export const fingerprintSelect = (names: NameList): string => `
with ${nameTables(names)},
rels as (
  select oid, relname, relnamespace, relkind, relpersistence, relrowsecurity, relhassubclass, relhastriggers, relhasrules, relchecks,
    relname in (table used) as is_used, relname in (table written) as is_written
  from pg_class where relname in (table used union all table written) and oid >= 16384 and relpersistence <> 't'),
named as (select * from rels where is_used),
targets as (select * from rels where is_written),
types as (select oid, xmin, typnamespace, typtype from pg_type where typname in (table used) and oid >= 16384 and typtype <> 'c'),
part(objects, version) as (
  select 1, concat_ws(' ', oid, xmin, pronamespace::regnamespace) from pg_proc where proname in (table used) and oid >= 16384
  union all
  select 1, concat_ws(' ', oid, xmin, oprnamespace::regnamespace, ${versionOfFunction('oprcode')})
  from pg_operator where oprname in (table used) and oid >= 16384
  union all
  select 1, concat_ws(' ', oid, xmin, ${versionOfFunction('castfunc')}) from pg_cast where oid >= 16384 and ${names.used.has(EVERY)}
  union all select 1, concat_ws(' ', oid, xmin, typnamespace::regnamespace) from types
  union all ${versionsOf('pg_constraint', 'contypid', "types where typtype = 'd'")}
  union all select 1, concat_ws(' ', oid, relname, relnamespace::regnamespace, relkind, relpersistence, relrowsecurity) from named
  union all select 0, concat_ws(' ', attrelid, sum(hashoid(atttypid))) ${rowsOf('pg_attribute', 'attrelid', 'named')} and attnum > 0
    group by attrelid
  union all ${versionsOf('pg_rewrite', 'ev_class', "named where relkind = 'v'")}
  union all ${versionsOf('pg_policy', 'polrelid', 'named where relrowsecurity')}
  union all ${versionsOf('pg_inherits', 'inhparent', 'named where relhassubclass')}
  union all ${versionsOf('pg_inherits', 'inhrelid', 'named')}
  union all select 1, concat_ws(' ', 'written', oid) from targets
  -- A foreign key has triggers on both of its tables.
  union all ${versionsOf('pg_trigger', 'tgrelid', 'targets where relhastriggers')}
  union all ${versionsOf('pg_rewrite', 'ev_class', 'targets where relhasrules')}
  union all ${versionsOf('pg_constraint', 'conrelid', 'targets where relchecks > 0')}
  union all ${versionsOf('pg_attrdef', 'adrelid', 'targets')}
  union all ${versionsOf('pg_index', 'indrelid', 'targets')} and (indexprs is not null or indpred is not null)
)
select coalesce(sum(hashtext(version)), 0)::text as sum, coalesce(sum(objects), 0)::int as objects from part`
