/**
 * Finds out what a statement depends on and does with its session, together with all code that it reaches: views, policies,
 * functions, operators, casts, domains, defaults, checks and triggers, and whatever those reach.
 *
 * A name without a schema stands for all objects that have it, so the answer holds for every `search_path` unless the
 * catalog is for one path. Code that is not followed counts as everything: dynamic SQL, DDL, procedures, rules, a write to
 * a view, and other languages than SQL and PL/pgSQL. A function in C is trusted to read only its extension's settings, and
 * to leave nothing unless it is volatile.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Catalog } from '../catalog/catalog.ts'
import type { CatalogRow } from '../catalog/catalog-query.ts'
import { RUNS_UNSEEN_SQL } from '../catalog/effects.ts'
import { isPlainLibrary } from '../catalog/libraries.ts'
import { EVERY } from '../catalog/name-list.ts'
import { FOREIGN, hasLocalRows } from '../catalog/obstacles.ts'
import {
  ADVANCES_SEQUENCES,
  ANY_USE,
  joined,
  LEAVES_SETTINGS,
  leavesMore,
  NO_USE,
  type SessionUse,
  showingApproximate,
  showingLocal,
  USES_START_TIME,
} from '../text/session-use.ts'
import type { Name, Statement } from '../text/statement.ts'
import { Inspection } from './inspection.ts'
import { changedBy } from './table-scopes.ts'

/** `mayLock`: whether the statement may lock rows. PostgreSQL then also applies the policies for UPDATE. */
export function reachedUse(statement: Statement, catalog: Catalog, mayLock: boolean): SessionUse {
  const { kind, hasNames, ownUse, targets } = statement
  if (kind === 'begin' || kind === 'end') return NO_USE
  if (!hasNames) return statement.onlySetsLocally ? ownUse : ANY_USE
  if (new Inspection(statement, catalog, () => undefined).inspect().unknown !== undefined) return ANY_USE
  const walk = new Walk(catalog, mayLock)
  walk.addNames(statement)
  // The catalog does not report the most frequent defaults, and `now()` is one of them.
  return joined(joined(ownUse, targets.length > 0 ? USES_START_TIME : NO_USE), walk.finish())
}

/** See `CatalogRow.version`. The functions that the statement names itself come first. */
export function reachedVersions(statement: Statement, catalog: Catalog): ReadonlySet<string> {
  const walk = new Walk(catalog, false)
  walk.addNames(statement)
  walk.finish()
  return walk.versions
}

/**
 * Whether some code leaves more in a session by `catalog` than it did by the `earlier` one. Then that is also true of an
 * object that has changed itself, so only those are followed.
 */
export function leavesMoreThan(catalog: Catalog, earlier: Catalog): boolean {
  const hasChanged = (key: string) => !isDeepStrictEqual(catalog.effects.rowsOf(key), earlier.effects.rowsOf(key))
  const useBy = (each: Catalog, key: string) => new Walk(each, true, key).finish()
  return [...earlier.effects.keysOfCode].some(key => hasChanged(key) && leavesMore(useBy(catalog, key), useBy(earlier, key)))
}

/** In a key, this character separates a name from the only schema that is meant. No name can contain it. */
const IN_SCHEMA = '\0'

class Walk {
  readonly versions = new Set<string>()
  readonly #catalog: Catalog
  readonly #mayLock: boolean
  readonly #keys: Set<string>
  #use = NO_USE

  constructor(catalog: Catalog, mayLock: boolean, first?: string) {
    this.#catalog = catalog
    this.#mayLock = mayLock
    this.#keys = new Set(first === undefined ? [] : [first])
  }

  addNames({ functions, operators, relations, types, attributes, fields, targets }: Statement): void {
    const called = attributes.filter(name => this.#catalog.effects.rowsOf(`attribute ${name}`).length > 0)
    for (const name of functions) this.#addName('call', 'function', name)
    for (const name of relations) this.#addName('word', 'relation', name)
    for (const name of [...called, ...fields]) this.#keys.add(`field ${name}`).add(`word ${name}`)
    for (const { name } of [...functions, ...operators, ...types]) this.#keys.add(`word ${name}`)
    for (const { name, inserts } of targets) this.#keys.add(`${inserts ? 'insert' : 'write'} ${name}`)
    if (this.#keys.size > 0) this.#keys.add(`every ${EVERY}`)
  }

  finish(): SessionUse {
    // The loop also visits keys that are added during the loop.
    for (const key of this.#keys) {
      const at = key.indexOf(' ')
      const [name = '', schema] = key.slice(at + 1).split(IN_SCHEMA)
      const rows = this.#rowsOf(key.slice(0, at), name)
      for (const row of rows) if (schema === undefined || row.schema === schema) this.#addRow(row)
    }
    return this.#use
  }

  #addName(way: string, kind: 'function' | 'relation', name: Name): void {
    const isNarrowed = name.schema !== undefined || this.#catalog.isOnPath
    const meant = isNarrowed ? this.#catalog.find(kind, name) : []
    if (meant.length === 0) this.#keys.add(`${way} ${name.name}`)
    for (const { schema } of meant) this.#keys.add(`${way} ${name.name}${IN_SCHEMA}${schema}`)
  }

  #rowsOf(way: string, name: string): readonly CatalogRow[] {
    const { effects, scopes, names } = this.#catalog
    if (way === 'insert' || way === 'write') {
      this.#add(ADVANCES_SEQUENCES)
      const changed = changedBy([{ schema: undefined, name, inserts: way === 'insert' }], this.#catalog)
      for (const table of [...changed].flatMap(each => scopes.family(each)))
        this.#keys.add(`target ${table}`).add(`word ${table}`)
      return []
    }

    if (way === 'target' && !names.written.has(name)) this.#add(ANY_USE)
    if (way === 'word' && this.#mayLock) this.#keys.add(`lock ${name}`)
    if ((way === 'call' || way === 'field') && RUNS_UNSEEN_SQL.test(name)) this.#add(ANY_USE)
    if (way !== 'field') return effects.rowsOf(`${way} ${name}`)
    return effects.rowsOf(`call ${name}`).filter(({ least, most }) => (least ?? 0) <= 1 && (most ?? 1) >= 1)
  }

  #addRow({ kind, schema, name, obstacle, uses, body, library, unread, version }: CatalogRow): void {
    const { effects } = this.#catalog
    if (version != null) this.versions.add(version)
    const isPlain = library != null && isPlainLibrary(library)
    const isUnfollowedWrite = (kind === 'scope-target' || kind === 'scope-view') && obstacle !== null && body == null
    if (kind === 'relation' && hasLocalRows(obstacle)) this.#add(showingLocal(`${schema}.${name}`))
    if (kind === 'relation' && obstacle === FOREIGN) this.#add(showingApproximate(`${schema}.${name}`))
    if (unread === 'language' || isUnfollowedWrite) this.#add(ANY_USE)
    if (unread === 'volatile' && !isPlain) this.#add({ ...ANY_USE, readsSettings: [] })
    if (library != null && !isPlain) this.#add({ ...NO_USE, readsSettings: effects.libraries.get(library) ?? 'any' })
    if (uses !== null) {
      const used = this.#catalog.analysed(uses)
      this.#add(used.hasNames ? joined(used.ownUse, used.sets.length > 0 ? LEAVES_SETTINGS : NO_USE) : ANY_USE)
      this.addNames(used)
    }
    if (!body) return

    const { use, keys } = effects.useIn(body)
    this.#add(use)
    for (const key of keys) this.#keys.add(key)
  }

  #add(use: SessionUse): void {
    this.#use = joined(this.#use, use)
  }
}
