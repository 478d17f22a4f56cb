/**
 * Looks up as many names as a migration's locks allow.
 *
 * To print a view or a policy, PostgreSQL locks the tables that it mentions. So one locked table can block many names,
 * and each try at one of them costs a `lock_timeout`. After the first, one query tells which names to leave out. Halving
 * the list finds the few that it misses, such as a function that reads a blocked view.
 */
import type { Clock } from '../../../../core/time/clock.ts'
import type { RunCatalogQuery } from '../catalog/catalog-query.ts'
import { codeOf } from '../catalog/error-code.ts'
import { CATALOG_SETTINGS, NameList } from '../catalog/name-list.ts'

export const LOCK_NOT_AVAILABLE = '55P03'
/** After this time, a list that runs into a lock is left out whole. Statements will ask again for the names that they use. */
const HALVING_MS = 1_000

/** A request for the lock blocks, too. A plain table is blocked only as a target: by its defaults and triggers. */
const BLOCKED = `${CATALOG_SETTINGS}
with recursive blocked(oid) as (
  select relation from pg_locks where locktype = 'relation' and mode = 'AccessExclusiveLock'
    and database = (select oid from pg_database where datname = current_database())
  union
  select coalesce(r.ev_class, p.polrelid)
  from blocked b join pg_depend d on d.refclassid = 'pg_class'::regclass and d.refobjid = b.oid
    left join pg_rewrite r on d.classid = 'pg_rewrite'::regclass and r.oid = d.objid
    left join pg_policy p on d.classid = 'pg_policy'::regclass and p.oid = d.objid
)
select relname as name, relkind = 'v' or relrowsecurity as "hasCode" from pg_class where oid in (table blocked)`

async function blockedNames(query: RunCatalogQuery): Promise<NameList> {
  // An operator may have revoked `pg_locks`.
  const rows = await query<{ name: string; hasCode: boolean }>(BLOCKED).catch(() => [])
  const namesOf = (some: typeof rows) => some.map(({ name }) => name)
  return new NameList(namesOf(rows.filter(({ hasCode }) => hasCode)), namesOf(rows))
}

/** Calls `add` for all names, or for parts of them. Resolves to an error if names were left out. */
export async function addBesideLocks(
  all: NameList,
  add: (names: NameList) => Promise<void>,
  query: RunCatalogQuery,
  clock: Clock,
): Promise<unknown> {
  const parts = [all]
  let halvesUntil: number | undefined
  let refusal: unknown
  for (let names = parts.pop(); names !== undefined; names = parts.pop()) {
    try {
      await add(names)
    } catch (error) {
      const isLocked = codeOf(error) === LOCK_NOT_AVAILABLE
      // Class 22: the encoding of the database lacks a character of a name.
      if (!isLocked && !codeOf(error).startsWith('22')) throw error
      const free = isLocked && halvesUntil === undefined ? names.without(await blockedNames(query)) : names
      if (isLocked) halvesUntil ??= clock.now() + HALVING_MS
      const halves = free.size === names.size && names.size > 1 && (!isLocked || clock.now() < halvesUntil!)
      if (halves) parts.push(...[...names.halves()].reverse())
      else refusal ??= error
      if (free.size < names.size) parts.push(free)
    }
  }

  return refusal
}
