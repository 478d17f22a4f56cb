/**
 * The kinds of rows from `catalogQuery` that tell which tables a statement reads or changes (for `tableScopes`):
 *
 * - `scope-function`, `scope-operator`, `scope-type`: the use of this object may read or write any table.
 * - `scope-view`: a view, which has no rows of its own.
 * - `scope-relation`: a relation whose rows may change although no statement names it, such as a foreign table.
 * - `scope-target`: a write to this relation runs the SQL in `uses`, or does something else (`obstacle`). For a
 *   trigger, `body` calls its function.
 * - `scope-child`: the relation inherits from the one named in `uses`, or is its partition.
 * - `scope-action`: a change of this relation also changes the one named in `uses`, by a foreign key's ON DELETE or
 *   ON UPDATE.
 * - `scope-every`: a reason why Tidemark cannot know the tables of any statement.
 */
export type ScopeKind =
  | 'scope-function'
  | 'scope-operator'
  | 'scope-type'
  | 'scope-view'
  | 'scope-relation'
  | 'scope-target'
  | 'scope-child'
  | 'scope-action'
  | 'scope-every'

/**
 * An SQL condition: the function behind a user-defined operator or cast may read or write tables.
 *
 * An IMMUTABLE function in C is trusted, since only a superuser can create one. Tidemark must trust such functions
 * anyway: sorts and joins call them, although the statement does not name them (`=` of citext, for example). A function
 * that a statement calls by its name is not trusted in this way. An example is `st_transform` of PostGIS, which reads a
 * table.
 */
const isOpaque = (proc: string) =>
  `not (${proc}.provolatile = 'i' and ${proc}.prolang in (select oid from pg_catalog.pg_language where lanname in ('internal', 'c')))`

/**
 * An SQL condition that recognises the most frequent column defaults, since they run no user-defined code: a constant,
 * `CURRENT_TIMESTAMP` and the like, `now()`, and the `nextval` of a `serial` or `bigserial` column. Compares the stored
 * expression, since converting it to SQL takes longer. The functions have the same ids in every version: 1299 is `now()`,
 * 1574 is `nextval`, and 480 is the cast from `bigint` to `integer`.
 */
const isPlain = (tree: string) =>
  `${tree}::text ~ '^[{](CONST |SQLVALUEFUNCTION |FUNCEXPR :funcid 1299 |(FUNCEXPR :funcid 480 [^{]*[{])?FUNCEXPR :funcid 1574 [^{]*[{]CONST )'`

/**
 * An SQL condition: a statement may run this cast without naming its type. PostgreSQL applies assignment casts not only
 * in writes, but also behind WHERE and LIMIT and in subscripts. `to_json` casts to `json` (114) or `jsonb` (3802), and
 * `||` and `quote_literal` cast to `text` (25).
 */
const isUnseen = (cast: string) => `(${cast}.castcontext <> 'e' or ${cast}.casttarget in (25, 114, 3802))`

const expression = (tree: string, relation: string) => `'select ' || coalesce(pg_catalog.pg_get_expr(${tree}, ${relation}), '?')`

/** The SQL for the rows of each `ScopeKind` but `scope-child`, as a part of `fact` in `catalogQuery`. Rows may be repeated. */
export const scopeFacts = `select *, null from (
  select 'scope-function', pronamespace, proname, case when oid >= 16384 then 'is user-defined' else 'is not immutable' end, null
  from procs where oid >= 16384 or provolatile <> 'i'
  union all
  select 'scope-operator', o.oprnamespace, o.oprname, 'runs a user-defined function', null
  from ops o join pg_proc p on p.oid = o.oprcode where o.oid >= 16384 and ${isOpaque('p')}
  union all
  select 'scope-type', t.typnamespace, t.typname, 'has a user-defined cast', null
  from types t join pg_cast c on c.casttarget = t.oid join pg_proc p on p.oid = c.castfunc where c.oid >= 16384 and ${isOpaque('p')}
  union all
  select 'scope-type', t.typnamespace, t.typname, 'measures by a user-defined function', null
  from types t join pg_range r on r.rngtypid = t.oid join pg_proc p on p.oid = r.rngsubdiff where t.oid >= 16384 and ${isOpaque('p')}
  union all
  select case when relkind = 'v' and relpersistence <> 't' then 'scope-view' else 'scope-relation' end, relnamespace, relname,
    case when relkind = 'S' then 'is a sequence' when relkind = 'f' then 'is a foreign table'
      when relpersistence = 't' then 'is temporary' else 'is a view' end, null
  from rels where relkind in ('v', 'S', 'f') or (relkind in ('r', 'p') and relpersistence = 't')
  union all
  select 'scope-target', relnamespace, relname, 'is a materialized view', null from targets where relkind = 'm'
  union all
  select 'scope-target', c.relnamespace, c.relname, 'has a rule', null
  from targets c join pg_rewrite r on r.ev_class = c.oid where r.ev_type <> '1' and c.oid >= 16384
  union all
  -- Column defaults and generated columns.
  select 'scope-target', c.relnamespace, c.relname, null, ${expression('d.adbin', 'd.adrelid')}
  from targets c join pg_attrdef d on d.adrelid = c.oid where not ${isPlain('d.adbin')}
  union all
  select 'scope-target', c.relnamespace, c.relname, null, ${expression('k.conbin', 'k.conrelid')}
  from targets c join pg_constraint k on k.conrelid = c.oid where k.contype = 'c'
  union all
  select 'scope-target', c.relnamespace, c.relname, null, ${expression('tree', 'i.indrelid')}
  from targets c join pg_index i on i.indrelid = c.oid, lateral (values (i.indexprs), (i.indpred)) each(tree)
  where tree is not null and c.oid >= 16384
  union all
  select 'scope-target', c.relnamespace, c.relname, null, ${expression('p.partexprs', 'p.partrelid')}
  from targets c join pg_partitioned_table p on p.partrelid = c.oid where p.partexprs is not null
  union all
  select 'scope-target', c.relnamespace, c.relname, null, ${expression('tree', 'p.polrelid')}
  from targets c join pg_policy p on p.polrelid = c.oid, lateral (values (p.polqual), (p.polwithcheck)) each(tree)
  where c.relrowsecurity and tree is not null
  union all
  select distinct 'scope-action', referenced.relnamespace, referenced.relname, null, referencing.relname::text
  from targets referenced join pg_trigger t on t.tgrelid = referenced.oid
  join pg_constraint k on k.oid = t.tgconstraint and k.confrelid = referenced.oid
  join pg_class referencing on referencing.oid = k.conrelid
  where k.contype = 'f' and (k.confdeltype in ('c', 'n', 'd') or k.confupdtype in ('c', 'n', 'd'))
) scope
  union all
  select 'scope-every', p.pronamespace, p.proname, 'is user-defined and makes casts that no text shows', null, format('%I()', p.proname)
  from every_cast c join pg_proc p on p.oid = c.castfunc where ${isOpaque('p')} and ${isUnseen('c')}
  union all
  -- Only the whole definition shows the condition behind WHEN.
  select 'scope-target', c.relnamespace, c.relname, 'has a trigger', null,
    case when t.tgqual is null then format('%I()', p.proname)
      else replace(substr(pg_get_triggerdef(t.oid), length('CREATE ')), ' EXECUTE FUNCTION ', ' ') end
  from targets c join pg_trigger t on t.tgrelid = c.oid join pg_proc p on p.oid = t.tgfoid
  where (not t.tgisinternal or t.tgfoid >= 16384) and t.tgenabled <> 'D'`

/** The SQL for the rows of the kind `scope-child`. `tables` is a query for the ids of the children or parents. */
export const familyFacts = (tables: string): string => `
  select 'scope-child', child.relnamespace, child.relname, null, parent.relname, null
  from (
    select inhrelid, inhparent from pg_inherits where inhrelid in ${tables}
    union select inhrelid, inhparent from pg_inherits where inhparent in ${tables}
  ) i join pg_class child on child.oid = i.inhrelid join pg_class parent on parent.oid = i.inhparent
  where child.relkind in ('r', 'p', 'f')`
