/** A snapshot of PostgreSQL's catalog. Finds the functions, operators, tables and types that a statement names. */
import { analyse } from './analyse.js'
import { HARMLESS, isOfOneServer, isPrimaryOnly, KNOWN_READS } from './builtins.js'
import type { CatalogRow } from './catalog-query.js'
import { ONE_SERVER } from './obstacles.js'
import { ScopeFacts } from './scope-facts.js'
import type { ScopeKind } from './scope-query.js'
import { Schemas, type SearchPath } from './search-path.js'
import type { Name, Statement } from './statement.js'

/**
 * The facts about an object in the catalog: a function, an operator, a relation or a type. Overloads of a function
 * that take the same number of arguments can share an entry.
 */
export interface CatalogEntry {
  readonly schema: string
  /** Why the object may not be used on a standby. Completes a sentence that begins with its name: `is volatile`. */
  readonly obstacle: string | undefined
  /** SQL that runs whenever the object is used. */
  readonly uses: readonly string[]
  readonly least: number
  readonly most: number
  /** See `CatalogRow`. */
  readonly hidden: boolean
  readonly operands: readonly string[] | undefined
  readonly results: readonly string[]
}

type Entries = ReadonlyMap<string, ReadonlyMap<string, readonly CatalogEntry[]>>

/**
 * One immutable snapshot of a database's catalog: its functions, operators, relations and types, by name. In doubt,
 * an object counts as unfit for a standby:
 *
 * - If one overload of a function is volatile, then all overloads with the same number of arguments count as
 *   volatile.
 * - A name without a schema stands for that name in every schema. So the answer holds for every `search_path`.
 *   {@link Catalog.onPath} gives a more exact answer for one search path.
 *
 * The snapshot does not show changes to the database that were made after it was taken.
 */
export class Catalog {
  /** The search path of the connection that read the catalog. Other connections probably have the same. */
  readonly path: SearchPath
  /** A reason why no statement may run on a standby, if there is one. */
  readonly obstacle: string | undefined
  /**
   * Names a function that runs with writes (in a trigger, for example) and may leave state on the connection.
   * `undefined`: there is no such function.
   */
  readonly stateLeftByWrites: string | undefined
  /** Facts for `tableScopes`. */
  readonly scopes: ScopeFacts
  readonly #entries: Entries
  readonly #schemas: Schemas | undefined
  readonly #analysed: Map<string, Statement>
  readonly #byPath = new Map<string, Catalog>()

  /** @internal Use `buildCatalog`. */
  constructor(
    entries: Entries,
    facts: Pick<Catalog, 'path' | 'obstacle' | 'stateLeftByWrites' | 'scopes'>,
    schemas?: Schemas,
    analysed = new Map<string, Statement>(),
  ) {
    this.path = facts.path
    this.obstacle = facts.obstacle
    this.stateLeftByWrites = facts.stateLeftByWrites
    this.scopes = facts.scopes
    this.#entries = entries
    this.#schemas = schemas
    this.#analysed = analysed
  }

  /** Whether this catalog answers for one search path only. */
  get isOnPath(): boolean {
    return this.#schemas !== undefined
  }

  /**
   * Returns this snapshot as connections with the given search path see it. For them, a name without a schema only
   * means objects in the schemas of that path.
   */
  onPath(path: string): Catalog {
    const known = this.#byPath.get(path)
    if (known !== undefined) return known
    const catalog = new Catalog(this.#entries, this, new Schemas(path), this.#analysed)
    this.#byPath.set(path, catalog)
    return catalog
  }

  /**
   * Returns this snapshot for the time after a migration that may have changed code, until there is a new snapshot.
   * The application's functions, views and policies may do anything then, and so may triggers. Plain tables count as
   * before, so most reads still use replicas.
   */
  withUnknownCode(): Catalog {
    const changed = (kind: string, entry: CatalogEntry): CatalogEntry => {
      const hasCode = entry.schema !== 'pg_catalog' && (kind === 'function' || kind === 'operator' || entry.uses.length > 0)
      return hasCode ? { ...entry, obstacle: entry.obstacle ?? JUST_CHANGED } : entry
    }
    const entries = mapValues(this.#entries, (names, kind) => mapValues(names, each => each.map(entry => changed(kind, entry))))
    const { path, obstacle, scopes, stateLeftByWrites = `a trigger ${JUST_CHANGED}` } = this
    return new Catalog(entries, { path, obstacle, scopes, stateLeftByWrites }, this.#schemas, this.#analysed)
  }

  /**
   * Whether a statement that looked harmless by the snapshot `earlier` may leave state on its connection by this one.
   * New names do not count: a statement with an unknown name never looks harmless.
   */
  hasMoreEffectsThan(earlier: Catalog): boolean {
    if (this.obstacle !== undefined && earlier.obstacle === undefined) return true
    if (this.stateLeftByWrites !== undefined && earlier.stateLeftByWrites === undefined) return true
    for (const [kind, names] of this.#entries) {
      for (const [name, entries] of names) {
        const before = earlier.#entries.get(kind)?.get(name)
        if (before !== undefined && entries.some(entry => hasNewEffect(entry, before))) return true
      }
    }
    return false
  }

  /** The objects that a name may mean. Empty when the snapshot does not know the name. */
  find(kind: NamedKind, { schema, name, args }: Name): readonly CatalogEntry[] {
    const entries = this.#entries.get(kind)?.get(name) ?? []
    return entries.filter(
      entry =>
        (args === undefined || (entry.least <= args && args <= entry.most)) &&
        (schema === undefined ? (this.#schemas?.includes(entry.schema, entry.hidden) ?? true) : entry.schema === schema),
    )
  }

  /** Analyses SQL from this catalog, such as the query of a view. Remembers the result. */
  analysed(sql: string): Statement {
    const known = this.#analysed.get(sql)
    if (known !== undefined) return known
    const statement = qualified(analyse(sql))
    this.#analysed.set(sql, statement)
    return statement
  }
}

const JUST_CHANGED = 'may have been changed by a migration a moment ago'

function mapValues<V>(map: ReadonlyMap<string, V>, change: (value: V, key: string) => V): Map<string, V> {
  return new Map(Array.from(map, ([key, value]) => [key, change(value, key)]))
}

/** Whether `entry` has got an obstacle or new code. `before`: the entries with its name in an earlier snapshot. */
function hasNewEffect({ schema, least, most, obstacle, uses }: CatalogEntry, before: readonly CatalogEntry[]): boolean {
  if (obstacle === undefined && uses.length === 0) return false
  const alike = before.filter(old => old.least === least && old.most === most)
  const same = alike.filter(old => old.schema === schema)
  if (same.length > 0 && uses.some(sql => !same.some(old => old.uses.includes(sql)))) return true
  // An object in a new schema was taken for those of the same name in other schemas.
  const takenFor = same.length > 0 ? same : alike
  return obstacle !== undefined && takenFor.length > 0 && takenFor.every(old => old.obstacle === undefined)
}

type NamedKind = Exclude<CatalogRow['kind'], 'path' | 'every' | 'write' | ScopeKind>

/**
 * Adds the schema `pg_catalog` to all names without a schema. Only for the SQL of views and the like, as
 * `catalogQuery` returns it: that SQL names all other schemas.
 */
function qualified(statement: Statement): Statement {
  const inCatalog = (names: readonly Name[]) => names.map(name => ({ ...name, schema: name.schema ?? 'pg_catalog' }))
  const { functions, operators, relations, types } = statement
  return {
    ...statement,
    functions: inCatalog(functions),
    operators: inCatalog(operators),
    relations: inCatalog(relations),
    types: inCatalog(types),
  }
}

/** Makes a snapshot from the rows of `catalogQuery`. */
export function buildCatalog(rows: readonly CatalogRow[]): Catalog {
  const kinds = new Map<string, Map<string, CatalogEntry[]>>()
  for (const row of rows) {
    if (/^(path|every|write|scope-)/.test(row.kind)) continue
    const names = kinds.get(row.kind) ?? new Map<string, CatalogEntry[]>()
    kinds.set(row.kind, names)
    const entries = names.get(row.name) ?? []
    names.set(row.name, entries)
    add(row, entries)
  }
  for (const entries of kinds.get('relation')?.values() ?? []) forgetHiddenTemporaries(entries)
  const phrase = (kind: CatalogRow['kind']) => {
    const row = rows.find(each => each.kind === kind)
    return row && `${row.name} ${row.obstacle}`
  }
  return new Catalog(kinds, {
    path: rows.find(({ kind }) => kind === 'path')?.uses ?? null,
    obstacle: phrase('every'),
    stateLeftByWrites: phrase('write'),
    scopes: new ScopeFacts(rows),
  })
}

/** The catalog that Tidemark uses until it has taken the first snapshot. Has a few built-in functions, and no tables. */
export const emptyCatalog: Catalog = buildCatalog([
  ...KNOWN_READS.map(name => ({ kind: 'function', schema: 'pg_catalog', name, obstacle: null, uses: null }) as const),
  { kind: 'scope-every', schema: 'pg_catalog', name: 'the catalog', obstacle: 'is not known yet', uses: null },
])

function obstacleOf({ kind, schema, name, obstacle }: CatalogRow): string | undefined {
  if (kind !== 'function') return obstacle ?? undefined
  if (isOfOneServer(schema, name)) return ONE_SERVER
  if (isPrimaryOnly(name)) return 'is for the primary only'
  return schema === 'pg_catalog' && HARMLESS.has(name) ? undefined : (obstacle ?? undefined)
}

function entryOf(row: CatalogRow): CatalogEntry {
  // `sometype(value)` is a cast.
  const [least, most] = row.kind === 'type' ? [1, 1] : [0, Number.POSITIVE_INFINITY]
  return {
    schema: row.schema,
    obstacle: obstacleOf(row),
    uses: row.uses === null ? [] : [row.uses],
    least: row.least ?? least,
    most: row.most ?? most,
    hidden: row.hidden ?? false,
    operands: row.operands == null ? undefined : JSON.parse(row.operands),
    results: row.results == null ? [] : JSON.parse(row.results),
  }
}

function add(row: CatalogRow, entries: CatalogEntry[]): void {
  const added = entryOf(row)
  const key = (entry: CatalogEntry) => [entry.schema, entry.least, entry.most, entry.hidden, entry.operands, entry.results].join()
  const at = entries.findIndex(entry => key(entry) === key(added))
  const present = entries[at]
  if (present === undefined) entries.push(added)
  else entries[at] = { ...present, obstacle: present.obstacle ?? added.obstacle, uses: [...present.uses, ...added.uses] }
}

/**
 * Removes the temporary tables from `entries`, which all have one name, if there is also a permanent table. A
 * temporary table hides the permanent one only on the connection that created it, and that connection leads to the
 * primary. On all other connections, the name means the permanent table.
 */
function forgetHiddenTemporaries(entries: CatalogEntry[]): void {
  const permanent = entries.filter(entry => entry.obstacle !== 'is temporary')
  if (permanent.length > 0) entries.splice(0, entries.length, ...permanent)
}
