/** The SQL query that looks names up in PostgreSQL's catalog. The result tells which statements may run on a replica. */

import { type SearchPath, searchPath } from '../text/search-path.ts'
import { catalogSettings, EVERY, literal, type NameList, nameTables } from './name-list.ts'
import { FOREIGN, REMOTE, SEQUENCE, UNLOGGED } from './obstacles.ts'
import { familyFacts, type ScopeKind, scopeFacts } from './scope-query.ts'

/** Runs a text of several statements on a server, and resolves to the rows of the last one. */
export type RunCatalogQuery = <Row>(text: string) => Promise<readonly Row[]>

/** One row that `catalogQuery` returns: a table, function or other object that a statement may name, and a fact about it. */
export interface CatalogRow {
  /**
   * The kind of object that the row describes. These kinds need an explanation:
   *
   * - `every`: a reason why no statement at all may run on a standby.
   * - `attribute`: a function that can be called as `row.function`.
   * - `lock`: `uses` runs when rows of the relation are locked: a policy for UPDATE.
   * - `path`: `uses` is the search path of the connection that ran the query (see `SearchPath`).
   *
   * `ScopeKind` describes the kinds that begin with `scope-`.
   */
  readonly kind: 'function' | 'operator' | 'relation' | 'type' | 'attribute' | 'lock' | 'path' | 'every' | ScopeKind
  readonly schema: string
  readonly name: string
  /** Why the object may not be used on a standby. Completes a sentence that begins with its name: `is volatile`. */
  readonly obstacle: string | null
  /** SQL that runs whenever the object is used: the query of a view, a policy, the check of a domain, default arguments. */
  readonly uses: string | null
  /**
   * Present if the use of the object runs code of the application. For a function, this is its source. For an
   * operator, an aggregate or a cast, it is a call of its functions. For a view and for a table with policies it is
   * empty, since `uses` has their SQL.
   */
  readonly body?: string | null
  /** How many arguments a function or an operator takes, at least and at most. Default: any number. */
  readonly least?: number | null
  readonly most?: number | null
  /**
   * Whether PostgreSQL has a built-in object with the same name and arguments. Statements then mean the built-in one,
   * unless the search path puts `pg_catalog` behind this object's schema.
   */
  readonly hidden?: boolean | null
  /** For an operator that only works on certain user-defined types: their names, as JSON. */
  readonly operands?: string | null
  /** The user-defined types that the results of a function or an operator can have: their names, as JSON. */
  readonly results?: string | null
  /** For a function or an operator in C: its library. Not for comparisons, which read no settings. */
  readonly library?: string | null
  /** For a function or an operator whose source is not read: it is in another `language`, or `volatile` and in C. */
  readonly unread?: 'language' | 'volatile' | null
  /** For a function of the application: its `oid`, a space, and the `xmin` of its row. */
  readonly version?: string | null
}

/**
 * Returns an SQL expression: the names of the user-defined types in `types` (an SQL array), as JSON. An array type
 * counts as the type of its elements.
 */
const namesOf = (types: string) => `(
    select pg_catalog.json_agg(coalesce(element.typname, t.typname))::text
    from pg_catalog.pg_type t left join pg_catalog.pg_type element on element.oid = t.typelem and t.typcategory = 'A'
    where t.oid >= 16384 and t.oid = any (${types}))`

const COMPARISONS = "'=', '<>', '<', '<=', '>', '>='"

/**
 * An SQL condition: operator `o` is a comparison that PostgreSQL uses only for operands of the operator's own types.
 * For all other operands, PostgreSQL prefers a built-in operator, which compares untyped literals as text, and rows
 * as rows.
 *
 * The condition is false for some types, because values of another type can turn into them: domains, rows of tables
 * (by inheritance), and types with an implicit cast.
 */
const comparesItsOwn = `o.oid >= 16384 and o.oprname in (${COMPARISONS}) and not exists (
    select from pg_catalog.pg_type t left join pg_catalog.pg_class c on c.oid = t.typrelid
    where t.oid in (o.oprleft, o.oprright)
      and (t.oid < 16384 or t.typtype not in ('b', 'c', 'e', 'r') or t.typcategory = 'A' or c.relkind <> 'c'
        or exists (select from pg_catalog.pg_cast where casttarget = t.oid and castcontext = 'i')))`

/** An SQL condition: the type is user-defined, or there is a user-defined cast to it. */
const isCustom = (type: string) =>
  `(${type} >= 16384 or ${type} in (select casttarget from pg_catalog.pg_cast where castfunc >= 16384))`

/** An SQL condition: the function `p` is the application's. Only a superuser can create one in C, so its label is trusted. */
const isOwn = (p: string) => `(${p}.oid >= 16384 and ${p}.prolang not in (12, 13))`

/** An SQL condition: one of the functions with these ids is labelled VOLATILE. */
const isVolatile = (ids: string) => `exists (select from pg_proc v where v.oid in (${ids}) and v.provolatile = 'v')`

/** An SQL expression: calls of those functions with these ids that are the application's. NULL if there are none. */
const callsOf = (ids: string) =>
  `(select string_agg(format('%I()', v.proname), ' ') from pg_proc v where v.oid in (${ids}) and (${isOwn('v')} or v.proname = 'current_setting'))`

/** An SQL expression: the library of a user-defined function in C with one of these ids. */
const libraryOf = (ids: string) =>
  `(select min(v.probin) from pg_proc v where v.oid in (${ids}) and v.oid >= 16384 and v.prolang = 13)`

/** An SQL condition: one of the functions with these ids is volatile, and has no source to read. */
const isVolatileInC = (ids: string) =>
  `exists (select from pg_proc v where v.oid in (${ids}) and v.provolatile = 'v' and not ${isOwn('v')})`

const AGGREGATE_PARTS = 'a.aggtransfn, a.aggfinalfn, a.aggcombinefn, a.aggmtransfn, a.aggminvtransfn, a.aggmfinalfn'

/**
 * A query for the types directly inside the type `t`: of a domain, an array, a range or a row. The use of a type also
 * uses the types inside. PostgreSQL 13 has no column `rngmultitypid`, so that one is read from the row as JSON.
 */
const PARTS = `
    select t.typbasetype where t.typbasetype <> 0
    union all select t.typelem where t.typcategory = 'A' and t.typelem <> 0
    union all select rngsubtype from pg_range where t.typtype = 'r' and rngtypid = t.oid
    union all select rngtypid from pg_range r where t.typtype = 'm' and to_jsonb(r) ->> 'rngmultitypid' = t.oid::text
    union all select atttypid from pg_attribute where t.typrelid <> 0 and attrelid = t.typrelid and attnum > 0 and not attisdropped`

/**
 * Returns the query for the facts about all objects with these names. Any role can run it, also on a standby. Its cost
 * grows with the number of these objects, not with the size of the catalog. `withFamilies`: inheritance and partitions
 * are reported for all tables, not only for the written ones.
 *
 * **Locks.** The query converts views, policies and expressions to SQL. That takes an ACCESS SHARE lock on the
 * relations in them. A migration may hold a lock that conflicts, and then the query fails.
 *
 * **Why it returns the SQL of views and policies.** `pg_depend` would be simpler, but has no entries for built-in
 * functions. A view over `nextval()` or `pg_advisory_lock()` would look harmless there. So Tidemark parses the SQL.
 *
 * **What the query does not check**, since only a superuser can create these things: input and output functions of
 * column types, support functions of operator classes and of table sampling, planner hooks.
 */
export const catalogQuery = (names: NameList, withFamilies: boolean): string => `${catalogSettings({ statement_timeout: '10s' })}
with recursive ${nameTables(names)},
procs as materialized (select *, concat_ws(' ', oid, xmin) as version from pg_proc where proname in (table used) and prokind <> 'p'),
ops as materialized (select * from pg_operator where oprname in (table used)),
types as materialized (select * from pg_type where typname in (table used)),
rels as materialized (select * from pg_class where relname in (table used) and relkind in ('r', 'p', 'v', 'm', 'f', 'S')),
targets as materialized (select * from pg_class where relname in (table written) and relkind in ('r', 'p', 'v', 'm', 'f')),
every_cast as (select * from pg_cast where oid >= 16384 and ${literal(EVERY)} in (table used)),
-- Types inside columns that are arrays, ranges or rows. A literal next to such a column is converted to the column's type.
inside(relation, type) as (
  select c.oid, part.type from rels c join pg_attribute a on a.attrelid = c.oid join pg_type t on t.oid = a.atttypid,
    lateral (${PARTS}) part(type)
  where c.oid >= 16384 and a.attnum > 0 and not a.attisdropped and t.oid >= 16384 and t.typtype <> 'd'
  union
  select i.relation, part.type from inside i join pg_type t on t.oid = i.type, lateral (${PARTS}) part(type)
),
-- A read of a parent table also reads its partitions and heirs. So their obstacles count for the parent, too.
tree(root, oid) as (
  select oid, oid from rels union select t.root, i.inhrelid from tree t join pg_inherits i on i.inhparent = t.oid
),
unreadable(oid, obstacle) as (
  select distinct t.root, case relkind when 'f' then '${FOREIGN}' when 'S' then '${SEQUENCE}' else '${UNLOGGED}' end
  from tree t, lateral (select relkind, relpersistence from pg_class where oid = t.oid offset 0) c
  where relkind in ('f', 'S') or relpersistence = 'u'
),
-- The type CatalogRow describes the columns.
callable(kind, namespace, name, procedure, obstacle, body, least, most, hidden, operands, results, library, unread, version) as (
  select 'function', p.pronamespace, p.proname, p.oid,
    case when p.oid >= 16384 and p.proname ~ '^dblink' then '${REMOTE}'
      when p.provolatile = 'v' or p.prorettype = 2278 and ${isOwn('p')} or ${isVolatile(AGGREGATE_PARTS)} then 'is volatile' end,
    case when not ${isOwn('p')} then ${callsOf(AGGREGATE_PARTS)}
      when p.prosrc = '' then substr(pg_get_functiondef(p.oid), length('CREATE '))
      when l.lanname in ('sql', 'plpgsql') then p.prosrc
      -- In other languages, SQL stands inside strings.
      else regexp_replace(p.prosrc, '[^[:alnum:]_(]', ' ', 'g') end,
    p.pronargs - p.pronargdefaults, case when p.provariadic = 0 then p.pronargs end,
    p.oid >= 16384 and p.provariadic = 0 and p.pronargdefaults = 0 and exists (
      select from pg_proc own
      where own.pronamespace = 11 and own.proname = p.proname and own.proargtypes = p.proargtypes and own.provariadic = 0),
    null, case when p.oid >= 16384 then ${namesOf('array_append(p.proallargtypes, p.prorettype)')} end,
    case when p.oid >= 16384 then ${libraryOf(`p.oid, ${AGGREGATE_PARTS}`)} end,
    case when ${isOwn('p')} and l.lanname not in ('sql', 'plpgsql') then 'language'
      when p.oid >= 16384 and ${isVolatileInC(`p.oid, ${AGGREGATE_PARTS}`)} then 'volatile' end,
    case when ${isOwn('p')} then p.version end
  from procs p join pg_language l on l.oid = p.prolang left join pg_aggregate a on a.aggfnoid = p.oid
  union all
  select 'operator', o.oprnamespace, o.oprname, o.oprcode,
    case when ${isVolatile('o.oprcode')} then 'runs a volatile function' end, ${callsOf('o.oprcode')},
    (o.oprleft <> 0)::int + 1, (o.oprleft <> 0)::int + 1,
    o.oid >= 16384 and exists (
      select from pg_operator own
      where own.oprnamespace = 11 and own.oprname = o.oprname and own.oprleft = o.oprleft and own.oprright = o.oprright),
    case when ${comparesItsOwn} then ${namesOf('array[o.oprleft, o.oprright]')} end,
    case when o.oid >= 16384 then ${namesOf('array[o.oprresult]')} end,
    case when o.oid >= 16384 and o.oprname not in (${COMPARISONS}) then ${libraryOf('o.oprcode')} end,
    case when o.oid >= 16384 and ${isVolatileInC('o.oprcode')} then 'volatile' end, null
  from ops o
),
argument_use(procedure, uses) as (
  select oid, 'select ' || coalesce(pg_get_expr(proargdefaults, 0), '?') from procs where proargdefaults is not null and oid >= 16384
  union all
  -- A literal in a function call is converted to the argument's type.
  select p.oid, 'select null::' || format_type(argument.type, null) from procs p, unnest(p.proargtypes) argument(type)
  where ${isCustom('argument.type')} and p.oid >= 16384
),
called(kind, namespace, name, obstacle, uses, body, least, most, hidden, operands, results, library, unread, version) as (
  select kind, namespace, name, obstacle, null, body, c.least, most, hidden, operands, results, library, unread, version from callable c
  union
  select kind, namespace, name, null, u.uses, null, c.least, most, hidden, operands, results, null, null, null
  from callable c join argument_use u on u.procedure = c.procedure where c.kind = 'function'
),
fact(kind, namespace, name, obstacle, uses, body) as (
  select 'relation', c.relnamespace, c.relname,
    case when c.relpersistence = 't' then 'is temporary' else u.obstacle end,
    case when c.relkind = 'v' then coalesce(pg_get_viewdef(c.oid), '?') end,
    case when c.oid >= 16384 and (c.relkind = 'v' or c.relrowsecurity) then '' end
  from rels c left join unreadable u on u.oid = c.oid
  union
  select 'attribute', p.pronamespace, p.proname, null, null, null
  from procs p join pg_type t on t.oid = p.proargtypes[0] left join pg_type base on base.oid = t.typbasetype
  where p.pronargs - p.pronargdefaults <= 1 and (t.typtype in ('c', 'p') or base.typtype = 'c')
  union
  select case when p.polcmd = 'w' then 'lock' else 'relation' end, c.relnamespace, c.relname, null,
    'select ' || coalesce(pg_get_expr(p.polqual, p.polrelid), '?'), null
  from rels c join pg_policy p on p.polrelid = c.oid where c.relrowsecurity and p.polcmd in ('r', '*', 'w') and p.polqual is not null
  union
  select 'relation', c.relnamespace, c.relname, null, 'select ' || coalesce(pg_get_expr(k.conbin, 0), '?'), null
  from inside i join pg_constraint k on k.contypid = i.type and k.contype = 'c' join rels c on c.oid = i.relation
  union
  select 'type', t.typnamespace, t.typname,
    case when t.oid >= 16384 and ${isVolatile('t.typinput, t.typmodin')} then 'is read by a volatile function' end, null, null
  from types t left join pg_class c on c.oid = t.typrelid
  where case when t.typtype = 'c' then c.relkind = 'c' else t.typcategory <> 'A' or t.typelem < 16384 end
  union
  select 'type', t.typnamespace, t.typname, case when ${isVolatile('c.castfunc')} then 'has a cast by a volatile function' end,
    null, ${callsOf('c.castfunc')}
  from types t join pg_cast c on c.casttarget = t.oid where c.oid >= 16384
  union
  select 'type', t.typnamespace, t.typname, null, 'select ' || coalesce(pg_get_expr(c.conbin, 0), '?'), null
  from types t join pg_constraint c on c.contypid = t.oid where c.contype = 'c'
  union
  select 'type', t.typnamespace, t.typname, null, 'select null::' || format_type(part.type, null), null
  from types t, lateral (${PARTS}) part(type) where ${isCustom('part.type')}
  union
  select 'every', p.pronamespace, p.proname, case when p.provolatile = 'v' then 'is volatile' end, null, ${callsOf('p.oid')}
  from every_cast c join pg_proc p on p.oid = c.castfunc where c.castcontext = 'i'
  union all ${scopeFacts}
  union all ${familyFacts(withFamilies ? '(select oid from rels union select oid from targets)' : '(select oid from targets)')}
)
select f.kind, n.nspname::text as schema, f.name::text as name, f.obstacle, f.uses, f.body, f.least, f.most, f.hidden, f.operands, f.results,
  f.library, f.unread, f.version
from (
  table called union all select *, null, null, null, null, null, null, null, null from fact
  union all select 'path', 11, 'search_path', null, ${searchPath("(select reset_val from pg_settings where name = 'search_path')")}, null, null, null, null, null, null, null, null, null
) f join pg_namespace n on n.oid = f.namespace`

/** Reports `path` in place of the connection's own, for a lookup by another user than the application's. */
export function withSearchPath(query: RunCatalogQuery, path: SearchPath | undefined): RunCatalogQuery {
  if (path === undefined) return query
  return async <Row>(text: string) =>
    (await query<Row>(text)).map(row => ((row as Partial<CatalogRow>).kind === 'path' ? { ...row, uses: path } : row))
}
