/**
 * The part of `catalogQuery` that finds functions which may leave state on a connection, such as a setting or a lock.
 *
 * A function's volatility label is not enough. PostgreSQL lets a STABLE function call volatile ones. Suppose that
 * `set_tenant()` calls `set_config()` and is wrongly labelled STABLE. Then its caller would set the tenant on one
 * connection and read on another. And triggers, defaults and policies run functions that no statement names.
 *
 * So the query looks for certain words in all code that the database stores: functions, views, policies and more.
 * Code that names such an object counts, too, and so on. A word that is found by accident does little harm: a read
 * goes to the primary, or a connection is reset after a write.
 */
import { STATEFUL } from './builtins.js'

/** A text as an SQL literal. It has the same meaning whatever `standard_conforming_strings` is. */
const literal = (text: string) => `E'${text.replace(/[\\']/g, '$&$&')}'`

/** Built-in functions that leave state on the connection. */
const LEAVING = ['set_config', String.raw`dblink\w*`, ...STATEFUL].join('|')
/** Built-in functions that write, lock, or return facts about the connection. */
const ACTING = String.raw`nextval|setval|currval|lastval|pg_backend_pid|pg_notify|lo_\w+|pg_(try_)?advisory_xact_lock\w*`

/** Functions that run SQL which they get as a text. The statement `EXECUTE` does so, too. */
const HIDDEN = String.raw`\w+_to_xml\w*|crosstab\w*|connectby|xpath_table`
/** Words of statements that may leave state on the connection. */
const STATEMENTS = String.raw`execute|listen|unlisten|prepare|deallocate|discard|close\s+all|reset|load|temp|temporary|pg_temp\w*|pg_settings`

/** `SET` at the beginning of a statement. The SET of an UPDATE does not match. */
const SETTING = String.raw`(^|;|\m(begin|then|else|loop)\M)\s*set\M`

/** The beginning of an identifier that is written with character codes. */
const ESCAPED = 'u&"'

/**
 * Matches a comment, or captures a quoted text, in which `--` begins no comment. PostgreSQL takes the longest match of
 * alternatives, even with `.*?`. So the pattern of a block comment must be unable to reach beyond the comment's end.
 */
const QUOTED_OR_COMMENT = literal(String.raw`('[^']*'|(?:"[^"]*")+)|--[^\n\r]*|/\*(?:[^*]|\*+[^*/])*\*+/`)

/**
 * Matches code in which `QUOTED_OR_COMMENT` may go wrong: an escaped quote, dollar quotes, or nested comments. Such code
 * also counts with its comments. And a name in front of a comment counts as a call.
 */
const HARD_TO_SPLIT = literal(String.raw`\\'|\$([^$\s\d][^$\s]*)?\$|/\*(?:[^*]|\*+[^*/])*\**/\*`)

/** Matches `(value).name`, which may call the function `name`. */
const ATTRIBUTE = literal(String.raw`(?:\)|\$\d+)\s*\.\s*"?(?:\w|[^\x01-\x7f])+`)

/** The characters between the words of SQL code, except `(`. */
const SEPARATORS = ` \n,.)';=:"\t\r\f\v*+-/<>|!#%&?@[]^{}~\`\\`

/** An SQL expression: `text` with a space in place of each separator. `translate()` would be slower. */
const spaced = (text: string) => [...SEPARATORS].reduce((sql, char) => `pg_catalog.replace(${sql}, ${literal(char)}, ' ')`, text)

/**
 * A query for the application's objects that run code when a statement names them, except functions. The third column
 * is that code as SQL. Operators in C are left out. So are those with a built-in name: a single `=` would make nearly
 * all functions count.
 */
const OTHER_CODE = `
    select oid, relname, pg_catalog.pg_get_viewdef(oid) from pg_catalog.pg_class where relkind = 'v' and oid >= 16384
    union all select c.oid, c.relname, pg_catalog.pg_get_expr(p.polqual, c.oid)
      from pg_catalog.pg_policy p join pg_catalog.pg_class c on c.oid = p.polrelid
      where c.relrowsecurity and p.polcmd in ('r', '*')
    union all select t.oid, t.typname, pg_catalog.concat_ws(' ', t.typbasetype::regtype, pg_catalog.pg_get_expr(k.conbin, 0))
      from pg_catalog.pg_type t left join pg_catalog.pg_constraint k on k.contypid = t.oid
      where t.typtype = 'd' and t.oid >= 16384
    union all select oid, oprname, oprcode::text || '()' from pg_catalog.pg_operator
      where oid >= 16384 and oprcode in (select oid from pg_catalog.pg_proc where probin is null)
        and oprname not in (select oprname from pg_catalog.pg_operator where oid < 16384)
    union all select p.oid, p.proname,
        pg_catalog.concat_ws('() ', aggtransfn, aggfinalfn, aggcombinefn, aggmtransfn, aggminvtransfn, aggmfinalfn, '')
      from pg_catalog.pg_aggregate join pg_catalog.pg_proc p on p.oid = aggfnoid where p.oid >= 16384`

/**
 * A query for all expressions that run when tables are written: defaults, checks, index expressions, policies and
 * rules. In their stored form, they contain the ids of the functions that they call.
 */
const WRITE_EXPRESSIONS = `
    select adbin::text from pg_catalog.pg_attrdef
    union all select conbin::text from pg_catalog.pg_constraint where conbin is not null
    union all select indexprs::text from pg_catalog.pg_index where indexprs is not null
    union all select indpred::text from pg_catalog.pg_index where indpred is not null
    union all select tgqual::text from pg_catalog.pg_trigger where tgqual is not null
    union all select polqual::text from pg_catalog.pg_policy where polqual is not null
    union all select polwithcheck::text from pg_catalog.pg_policy where polwithcheck is not null
    union all select ev_action::text from pg_catalog.pg_rewrite where ev_type <> '1' and ev_class >= 16384
    union all select ev_qual::text from pg_catalog.pg_rewrite where ev_type <> '1' and ev_class >= 16384`

/**
 * Three CTEs of `catalogQuery`, each a list of functions and other objects that run code:
 *
 * - `leaving`: may leave state on the connection.
 * - `acting`: has an effect besides its result.
 * - `remote`: may have an effect on another server.
 *
 * For functions in C the volatility label decides, since only a superuser can create them. In other languages, a
 * function that is not labelled VOLATILE cannot write by itself. It can only call a function that writes. So the
 * query only looks for such calls in its body.
 */
export const functionFacts = `
-- "language" is null for other objects than functions. A function of a row needs no parentheses: "docs.title" may call it.
own(oid, name, language, is_declared_acting, needs_parentheses, body) as (
  select p.oid, pg_catalog.lower(p.proname), l.lanname, p.provolatile = 'v' or p.prorettype = 2278,
    p.pronargs - p.pronargdefaults > 1 or coalesce(first.typcategory not in ('C', 'P'), true),
    pg_catalog.lower(pg_catalog.concat_ws(' ',
      case p.prosrc when '' then pg_catalog.pg_get_functiondef(p.oid)
        else pg_catalog.regexp_replace(p.prosrc, ${QUOTED_OR_COMMENT}, ${literal(String.raw`\1 `)}, 'g') end,
      case when p.prosrc ~ ${HARD_TO_SPLIT} then pg_catalog.regexp_replace(p.prosrc, '/[*]|--', '(', 'g') end,
      pg_catalog.pg_get_expr(p.proargdefaults, 0)))
  from pg_catalog.pg_proc p join pg_catalog.pg_language l on l.oid = p.prolang
  left join pg_catalog.pg_type first on first.oid = p.proargtypes[0]
  where p.oid >= 16384 and p.prokind <> 'a' and l.lanname not in ('internal', 'c')
  union all
  select oid, pg_catalog.lower(name), null, false, false, pg_catalog.lower(body collate "C") from (${OTHER_CODE}) code(oid, name, body)
),
-- A word keeps the parenthesis that follows it: "set_tenant(".
words(oid, word) as (
  select oid, pg_catalog.unnest(pg_catalog.array_remove(pg_catalog.string_to_array(
    pg_catalog.replace(pg_catalog.regexp_replace(${spaced('body')}, ' +[(]', '(', 'g'), '(', '( '), ' '), ''))
  from (select oid, pg_catalog.regexp_replace(body, ${ATTRIBUTE}, ${literal(String.raw`\&(`)}, 'g') from own) code(oid, body)
),
spellings(oid, word) as (
  select oid, name || '(' from own union select oid, name from own where not needs_parentheses
),
-- Operators and some quoted names are no words. "materialized" makes the server look for them once, not for each body.
odd_names(oid, name) as materialized (
  select oid, pg_catalog.replace(name, '"', '""') from own where ${spaced('name')} ~ '[ (]'
),
-- The code of the object "oid" has the name of the object "named" in it. The condition drops most words before the join.
names_in(oid, named) as (
  select words.oid, spellings.oid from words join spellings using (word) where word in (select word from spellings)
  union
  select own.oid, odd.oid from own join odd_names odd on pg_catalog.strpos(own.body, odd.name) > 0
),
leaving(oid) as (
  select oid from own where language not in ('sql', 'plpgsql') or body ~ ${literal(String.raw`\m(${LEAVING}|${HIDDEN})\M|${ESCAPED}`)}
    or language is not null and body ~ ${literal(String.raw`\m(${STATEMENTS})\M|${SETTING}`)}
  union select oid from pg_catalog.pg_proc where oid < 16384 and proname ~ ${literal(`^(${LEAVING})$`)}
  union select n.oid from leaving join names_in n on n.named = leaving.oid
),
acting(oid) as (
  select oid from own where is_declared_acting or body ~ ${literal(String.raw`\m(${LEAVING}|${ACTING}|${HIDDEN})\M|${ESCAPED}`)}
    or language is not null and body ~ ${literal(String.raw`\mexecute\M`)}
  union select n.oid from acting join names_in n on n.named = acting.oid
),
remote(oid) as (
  select oid from own where body ~ ${literal(String.raw`\mdblink\w*\M`)}
  union select oid from pg_catalog.pg_proc where oid >= 16384 and proname ~ '^dblink'
  union select n.oid from remote join names_in n on n.named = remote.oid
)`

/** A part of `catalogQuery`: functions that run when some table is written, and may leave state on the connection. */
export const writeFacts = `  select 'write', p.pronamespace, p.proname, 'runs when tables are written, and may leave state on the connection', null
  from pg_catalog.pg_proc p join leaving on leaving.oid = p.oid
  where p.oid in (select tgfoid from pg_catalog.pg_trigger where not tgisinternal and tgenabled <> 'D')
    or p.oid in (
      select called[1]::oid
      from (${WRITE_EXPRESSIONS}) written(expression), pg_catalog.regexp_matches(expression, ${literal(String.raw`funcid (\d+)`)}, 'g') called)`
