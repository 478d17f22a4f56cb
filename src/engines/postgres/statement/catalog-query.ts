/** The SQL query that reads PostgreSQL's catalog. From the result, Tidemark knows which statements may run on a replica. */
import { REMOTE, SEQUENCE, UNLOGGED } from './obstacles.js'
import { type ScopeKind, scopeFacts } from './scope-query.js'
import { searchPath } from './search-path.js'
import { functionFacts, writeFacts } from './state-query.js'

/** One row that `catalogQuery` returns: a table, function or other object that a statement may name, and a fact about it. */
export interface CatalogRow {
  /**
   * The kind of object that the row describes. These kinds need an explanation:
   *
   * - `every`: a reason why no statement at all may run on a standby.
   * - `write`: a function that runs when tables are written, and may leave state on the connection.
   * - `attribute`: a function that can be called as `row.function`.
   * - `path`: `uses` is the search path of the connection that ran the query (see `SearchPath`).
   *
   * `ScopeKind` describes the kinds that begin with `scope-`.
   */
  readonly kind: 'function' | 'operator' | 'relation' | 'type' | 'attribute' | 'path' | 'every' | 'write' | ScopeKind
  readonly schema: string
  readonly name: string
  /** Why the object may not be used on a standby. Completes a sentence that begins with its name: `is volatile`. */
  readonly obstacle: string | null
  /** SQL that runs whenever the object is used: the query of a view, a policy, the check of a domain, default arguments. */
  readonly uses: string | null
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
}

/**
 * Returns an SQL expression: the names of the user-defined types in `types` (an SQL array), as JSON. An array type
 * counts as the type of its elements.
 */
const namesOf = (types: string) => `(
    select pg_catalog.json_agg(coalesce(element.typname, t.typname))::text
    from pg_catalog.pg_type t left join pg_catalog.pg_type element on element.oid = t.typelem and t.typcategory = 'A'
    where t.oid >= 16384 and t.oid = any (${types}))`

/**
 * An SQL condition: operator `o` is a comparison that PostgreSQL uses only for operands of the operator's own types.
 * For all other operands, PostgreSQL prefers a built-in operator, which compares untyped literals as text, and rows
 * as rows.
 *
 * The condition is false for some types, because values of another type can turn into them: domains, rows of tables
 * (by inheritance), and types with an implicit cast.
 */
const comparesItsOwn = `o.oid >= 16384 and o.oprname in ('=', '<>', '<', '<=', '>', '>=') and not exists (
    select from pg_catalog.pg_type t left join pg_catalog.pg_class c on c.oid = t.typrelid
    where t.oid in (o.oprleft, o.oprright)
      and (t.oid < 16384 or t.typtype not in ('b', 'c', 'e', 'r') or t.typcategory = 'A' or c.relkind <> 'c'
        or exists (select from pg_catalog.pg_cast where casttarget = t.oid and castcontext = 'i')))`

/** An SQL condition: the type is user-defined, or there is a user-defined cast to it. */
const isCustom = (type: string) =>
  `(${type} >= 16384 or ${type} in (select casttarget from pg_catalog.pg_cast where castfunc >= 16384))`

/**
 * Reads from PostgreSQL's catalog which functions, views and tables a standby cannot serve, for `buildCatalog`. By that,
 * Tidemark decides which statements may run on a replica. Any role can run this query, also on a standby.
 *
 * **Cost.** 5,000 rows in 80 ms for an empty database. 22,000 rows in 450 ms for one with 3,000 tables and 1,000
 * views. Half of the time goes into the facts for `tableScopes`. The query turns just-in-time compilation off,
 * which would take seconds. Each megabyte of function bodies adds about 300 ms.
 *
 * **Locks.** The query converts views, policies and expressions to SQL. That takes an ACCESS SHARE lock on the
 * relations in them. A migration may hold a lock that conflicts, and then the query fails after half a second. It must
 * give up by itself: a server that waits for a lock does not notice that its client has gone.
 *
 * **Why it returns the SQL of views and policies.** `pg_depend` would be simpler, but has no entries for built-in
 * functions. A view over `nextval()` or `pg_advisory_lock()` would look harmless there. So Tidemark parses the SQL.
 * The SQL names all schemas except `pg_catalog`, because the query sets the search path to that schema alone.
 *
 * **What the query does not check**, since only a superuser can create these things: input and output functions of
 * column types, support functions of operator classes and of table sampling, planner hooks.
 */
const queryWith = (scopes: string) => `
set local search_path = pg_catalog;
set local jit = off;
set local lock_timeout = 500;
with recursive${functionFacts},
-- Functions that are labelled VOLATILE, or whose bodies show an effect.
volatile_part(oid) as (
  select oid from pg_catalog.pg_proc where provolatile = 'v' union select oid from acting
),
volatile_function(oid) as (
  select oid from volatile_part
  union
  select a.aggfnoid from pg_catalog.pg_aggregate a, pg_catalog.unnest(
    array[a.aggtransfn, a.aggfinalfn, a.aggcombinefn, a.aggmtransfn, a.aggminvtransfn, a.aggmfinalfn]) part(oid)
  where part.oid in (table volatile_part)
),
-- The types inside a type: of a domain, an array, a range or a row. The use of a type also uses the types inside.
component(whole, part) as (
  select oid, typbasetype from pg_catalog.pg_type where typbasetype <> 0
  union all
  select oid, typelem from pg_catalog.pg_type where typcategory = 'A' and typelem <> 0
  union all
  select rngtypid, rngsubtype from pg_catalog.pg_range
  union all
  select rngmultitypid, rngtypid from pg_catalog.pg_range
  union all
  select c.reltype, a.atttypid from pg_catalog.pg_class c join pg_catalog.pg_attribute a on a.attrelid = c.oid
  where c.reltype <> 0 and a.attnum > 0 and not a.attisdropped
),
-- Types inside columns that are arrays, ranges or rows. A literal next to such a column is converted to the column's type.
inside(relation, type) as (
  select a.attrelid, c.part from pg_catalog.pg_attribute a join pg_catalog.pg_type t on t.oid = a.atttypid join component c on c.whole = t.oid
  where a.attrelid >= 16384 and a.attnum > 0 and not a.attisdropped and t.typtype <> 'd'
  union
  select i.relation, c.part from inside i join component c on c.whole = i.type
),
-- A read of a parent table also reads its partitions and heirs. So their obstacles count for the parent, too.
unreadable(oid, obstacle) as (
  select oid, case relkind when 'f' then 'is a foreign table' when 'S' then '${SEQUENCE}' else '${UNLOGGED}' end
  from pg_catalog.pg_class where relkind in ('f', 'S') or relpersistence = 'u'
  union
  select i.inhparent, u.obstacle from unreadable u join pg_catalog.pg_inherits i on i.inhrelid = u.oid
),
-- The type CatalogRow describes the last five columns.
callable(kind, namespace, name, procedure, least, most, hidden, operands, results) as (
  select 'function', p.pronamespace, p.proname, p.oid,
    p.pronargs - p.pronargdefaults, case when p.provariadic = 0 then p.pronargs end,
    p.oid >= 16384 and p.provariadic = 0 and p.pronargdefaults = 0 and exists (
      select from pg_catalog.pg_proc own
      where own.pronamespace = 11 and own.proname = p.proname and own.proargtypes = p.proargtypes and own.provariadic = 0),
    null, case when p.oid >= 16384 then ${namesOf('array_append(p.proallargtypes, p.prorettype)')} end
  from pg_catalog.pg_proc p where p.prokind <> 'p'
  union all
  select 'operator', o.oprnamespace, o.oprname, o.oprcode, (o.oprleft <> 0)::int + 1, (o.oprleft <> 0)::int + 1,
    o.oid >= 16384 and exists (
      select from pg_catalog.pg_operator own
      where own.oprnamespace = 11 and own.oprname = o.oprname and own.oprleft = o.oprleft and own.oprright = o.oprright),
    case when ${comparesItsOwn} then ${namesOf('array[o.oprleft, o.oprright]')} end,
    case when o.oid >= 16384 then ${namesOf('array[o.oprresult]')} end
  from pg_catalog.pg_operator o
),
argument_use(procedure, uses) as (
  select oid, 'select ' || coalesce(pg_catalog.pg_get_expr(proargdefaults, 0), '?')
  from pg_catalog.pg_proc where proargdefaults is not null and oid >= 16384
  union all
  -- A literal in a function call is converted to the argument's type.
  select p.oid, 'select null::' || pg_catalog.format_type(argument.type, null)
  from pg_catalog.pg_proc p, pg_catalog.unnest(p.proargtypes) argument(type)
  where ${isCustom('argument.type')} and p.oid >= 16384
),
called(kind, namespace, name, obstacle, uses, least, most, hidden, operands, results) as (
  select c.kind, c.namespace, c.name,
    case when r.oid is not null then '${REMOTE}'
      when v.oid is not null then case c.kind when 'function' then 'is volatile' else 'runs a volatile function' end end, null,
    c.least, c.most, c.hidden, c.operands, c.results
  from callable c left join volatile_function v on v.oid = c.procedure left join remote r on r.oid = c.procedure
  union
  select c.kind, c.namespace, c.name, null, u.uses, c.least, c.most, c.hidden, c.operands, c.results
  from callable c join argument_use u on u.procedure = c.procedure where c.kind = 'function'
),
fact(kind, namespace, name, obstacle, uses) as (
${writeFacts}
  union
  select 'attribute', p.pronamespace, p.proname, null, null
  from pg_catalog.pg_proc p
  join pg_catalog.pg_type t on t.oid = p.proargtypes[0]
  left join pg_catalog.pg_type base on base.oid = t.typbasetype
  where p.pronargs - p.pronargdefaults <= 1 and p.prokind <> 'p' and (t.typtype in ('c', 'p') or base.typtype = 'c')
  union
  select 'relation', c.relnamespace, c.relname,
    case when c.relpersistence = 't' then 'is temporary' else u.obstacle end,
    case when c.relkind = 'v' then coalesce(pg_catalog.pg_get_viewdef(c.oid), '?') end
  from pg_catalog.pg_class c left join unreadable u on u.oid = c.oid where c.relkind in ('r', 'p', 'v', 'm', 'f', 'S')
  union
  select 'relation', c.relnamespace, c.relname, null, 'select ' || coalesce(pg_catalog.pg_get_expr(p.polqual, p.polrelid), '?')
  from pg_catalog.pg_policy p join pg_catalog.pg_class c on c.oid = p.polrelid
  where c.relrowsecurity and p.polcmd in ('r', '*') and p.polqual is not null
  union
  select 'relation', c.relnamespace, c.relname, null, 'select ' || coalesce(pg_catalog.pg_get_expr(k.conbin, 0), '?')
  from inside i join pg_catalog.pg_constraint k on k.contypid = i.type and k.contype = 'c'
  join pg_catalog.pg_class c on c.oid = i.relation where c.relkind in ('r', 'p', 'v', 'm', 'f')
  union
  select 'type', t.typnamespace, t.typname,
    case when t.oid >= 16384 and (t.typinput in (table volatile_function) or t.typmodin in (table volatile_function))
      then 'is read by a volatile function' end, null
  from pg_catalog.pg_type t left join pg_catalog.pg_class c on c.oid = t.typrelid
  where case when t.typtype = 'c' then c.relkind = 'c' else t.typcategory <> 'A' or t.typelem < 16384 end
  union
  select 'type', t.typnamespace, t.typname, 'has a cast by a volatile function', null
  from pg_catalog.pg_cast c join pg_catalog.pg_proc v on v.oid = c.castfunc join pg_catalog.pg_type t on t.oid = c.casttarget
  where v.oid in (table volatile_function)
  union
  select 'type', t.typnamespace, t.typname, null, 'select ' || coalesce(pg_catalog.pg_get_expr(c.conbin, 0), '?')
  from pg_catalog.pg_constraint c join pg_catalog.pg_type t on t.oid = c.contypid where c.contype = 'c'
  union
  select 'type', t.typnamespace, t.typname, null, 'select null::' || pg_catalog.format_type(c.part, null)
  from component c join pg_catalog.pg_type t on t.oid = c.whole where ${isCustom('c.part')}
  union
  select 'every', v.pronamespace, v.proname, 'is volatile and makes implicit casts', null
  from pg_catalog.pg_cast c join pg_catalog.pg_proc v on v.oid = c.castfunc
  where c.castcontext = 'i' and v.oid in (table volatile_function)
${scopes}
)
select f.kind, n.nspname::text as schema, f.name::text as name, f.obstacle, f.uses, f.least, f.most, f.hidden, f.operands, f.results
from (
  table called union all select *, null, null, null, null, null from fact
  union all select 'path', 11, 'search_path', null, ${searchPath("(select reset_val from pg_catalog.pg_settings where name = 'search_path')")}, null, null, null, null, null
) f join pg_catalog.pg_namespace n on n.oid = f.namespace`

export const catalogQuery = queryWith(`  union all
${scopeFacts}`)

/**
 * A shorter `catalogQuery`, at half the cost. It lacks the facts for `tableScopes`: never call that function with a
 * catalog from this query.
 */
export const plainCatalogQuery = queryWith('')

/** Runs `catalogQuery` on a client of any driver, and returns the rows for `buildCatalog`. Leaves nothing on the connection. */
export async function readCatalog(client: { query(text: string): Promise<unknown> }): Promise<readonly CatalogRow[]> {
  const results = (await client.query(catalogQuery)) as readonly { readonly rows: readonly CatalogRow[] }[]
  return results.at(-1)!.rows
}
