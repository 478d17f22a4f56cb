/** The cheap query that tells whether a migration has changed an object that statements use. */
import { CATALOG_SETTINGS, EVERY, literal, type NameList, nameTables } from './name-list.js'

export interface FingerprintRow {
  readonly sum: string
  /** How many objects the query has looked at. Its cost grows with this number. */
  readonly objects: number
}

/** An SQL expression that changes when a row of `table` that meets the condition is added, changed or removed. */
const versionOf = (table: string, condition: string) =>
  `(select sum(hashtext(concat_ws(' ', x.xmin, x.tableoid))) from ${table} x where ${condition})`

/**
 * Returns the query for the fingerprint of the objects with these names. The fingerprint is a sum, so that of two lists
 * without a common name is the sum of theirs. The query takes no lock on the application's tables.
 *
 * Every change of a row gives it a new `xmin`. For relations, some columns count instead: TRUNCATE and REFRESH change
 * their row, too, and nothing that matters here. Temporary tables do not count, since they come and go all the time.
 */
export const fingerprintQuery = (names: NameList): string => `${CATALOG_SETTINGS}
with ${nameTables(names)},
part(version) as (
  select concat_ws(' ', oid, xmin) from pg_proc where proname in (table used) and oid >= 16384
  union all
  select concat_ws(' ', oid, xmin) from pg_operator where oprname in (table used) and oid >= 16384
  union all
  select concat_ws(' ', oid, xmin, ${versionOf('pg_constraint', 'contypid = t.oid')})
  from pg_type t where typname in (table used) and oid >= 16384 and typtype <> 'c'
  union all
  select concat_ws(' ', oid, xmin) from pg_cast where oid >= 16384 and ${literal(EVERY)} in (table used)
  union all
  select concat_ws(' ', oid, relname, relnamespace, relkind, relpersistence, relrowsecurity,
    (select sum(atttypid::int8) from pg_attribute where attrelid = c.oid and attnum > 0),
    case when relkind = 'v' then ${versionOf('pg_rewrite', 'ev_class = c.oid')} end,
    case when relrowsecurity then ${versionOf('pg_policy', 'polrelid = c.oid')} end,
    case when relhassubclass then ${versionOf('pg_inherits', 'inhparent = c.oid')} end,
    ${versionOf('pg_inherits', 'inhrelid = c.oid')})
  from pg_class c where relname in (table used) and oid >= 16384 and relpersistence <> 't'
  union all
  -- A foreign key has triggers on both of its tables.
  select concat_ws(' ', 'written', oid,
    case when relhastriggers then ${versionOf('pg_trigger', 'tgrelid = c.oid')} end,
    case when relhasrules then ${versionOf('pg_rewrite', 'ev_class = c.oid')} end,
    case when relchecks > 0 then ${versionOf('pg_constraint', 'conrelid = c.oid')} end,
    ${versionOf('pg_attrdef', 'adrelid = c.oid')},
    ${versionOf('pg_index', 'indrelid = c.oid and (indexprs is not null or indpred is not null)')})
  from pg_class c where relname in (table written) and oid >= 16384 and relpersistence <> 't'
)
select coalesce(sum(hashtext(version)), 0)::text as sum, count(*)::int as objects from part`
