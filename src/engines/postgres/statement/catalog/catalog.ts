/** What Tidemark knows of PostgreSQL's catalog. Finds the functions, operators, tables and types that a statement names. */
import { analyse } from '../text/analyse.ts'
import { KNOWN_READS } from '../text/builtins.ts'
import { Schemas, type SearchPath } from '../text/search-path.ts'
import type { Name, Statement } from '../text/statement.ts'
import type { CatalogRow } from './catalog-query.ts'
import { Effects } from './effects.ts'
import { NameList } from './name-list.ts'
import { isAboutOneServer, ownObstacle, REMOTE } from './obstacles.ts'
import { ScopeFacts } from './scope-facts.ts'
import type { ScopeKind } from './scope-query.ts'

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
  /** Whether its use runs code of the application: a function that is not in C, a view or a policy. */
  readonly isCode: boolean
  readonly least: number
  readonly most: number
  /** See `CatalogRow`. */
  readonly hidden: boolean
  readonly operands: readonly string[] | undefined
  readonly results: readonly string[]
}

/** The part of a `Catalog` that is the same for every search path. */
class Facts {
  readonly names = new NameList()
  /** By kind and name, and then by schema. */
  readonly entries = new Map<string, Map<string, CatalogEntry[]>>()
  readonly scopes = new ScopeFacts()
  readonly effects = new Effects()
  readonly analysed = new Map<string, Statement>()
  /** For each name: the facts by which a statement with that name may reach code of the application. */
  readonly waysToCode = new Map<string, Set<string>>()
  path: SearchPath = null
  obstacle: string | undefined
}

/**
 * The functions, operators, relations and types of a database, for the names that have been looked up (`look-up.ts`).
 * It only grows, and a name comes together with all names that its objects use. So a judgement of a statement that
 * the catalog {@link Catalog.covers} never changes. After a migration, a new `Catalog` takes this one's place.
 *
 * In doubt, an object counts as unfit for a standby:
 *
 * - If one overload of a function is volatile, then all overloads with the same number of arguments count as
 *   volatile.
 * - A name without a schema stands for that name in every schema. So the answer holds for every `search_path`.
 *   {@link Catalog.onPath} gives a more exact answer for one search path.
 */
export class Catalog {
  readonly #facts: Facts
  readonly #schemas: Schemas | undefined
  readonly #byPath = new Map<string, Catalog>()

  constructor(facts = new Facts(), schemas?: Schemas) {
    this.#facts = facts
    this.#schemas = schemas
  }

  /** The names that have been looked up, also those that no object has. */
  get names(): NameList {
    return this.#facts.names
  }

  /** The search path of the connection that read the catalog. Other connections probably have the same. */
  get path(): SearchPath {
    return this.#facts.path
  }

  /** A reason why no statement may run on a standby, if there is one. */
  get obstacle(): string | undefined {
    return this.#facts.obstacle
  }

  /** The facts about tables that `tableScopes` and `reachesCode` need. */
  get scopes(): ScopeFacts {
    return this.#facts.scopes
  }

  get effects(): Effects {
    return this.#facts.effects
  }

  /** Whether this catalog answers for one search path only. */
  get isOnPath(): boolean {
    return this.#schemas !== undefined
  }

  /** Whether all names of the statement have been looked up. */
  covers(statement: Statement): boolean {
    return NameList.of(statement).without(this.names).size === 0
  }

  /**
   * Returns this catalog as connections with the given search path see it. For them, a name without a schema only
   * means objects in the schemas of that path.
   */
  onPath(path: string): Catalog {
    const catalog = this.#byPath.get(path) ?? new Catalog(this.#facts, new Schemas(path))
    this.#byPath.set(path, catalog)
    return catalog
  }

  /**
   * Takes in the rows of `catalogQuery` for `names`, which must include all names that these rows use. Yields after
   * each row, so that the caller can let other work in. The catalog covers the names only after the last step.
   */
  *adding(names: NameList, rows: readonly CatalogRow[]): Generator<void> {
    const facts = this.#facts
    for (const row of rows) yield facts.effects.add(row)
    for (const row of rows) yield this.#add(row)
    facts.names.add(names)
  }

  /** Whether a statement may reach code of the application by this catalog, and did not in this way by the `earlier` one. */
  hasMoreCodeThan(earlier: Catalog): boolean {
    if (this.scopes.obstacle !== undefined && earlier.scopes.obstacle === undefined) return true
    return [...this.#facts.waysToCode].some(([name, ways]) => {
      const before = earlier.#facts.waysToCode.get(name)
      return before !== undefined && [...ways].some(way => !before.has(way))
    })
  }

  /** The objects that a name may mean. Empty when there is none, or when the name has not been looked up. */
  find(kind: NamedKind, { schema, name, args }: Name): readonly CatalogEntry[] {
    const bySchema = this.#facts.entries.get(`${kind} ${name}`)
    const entries = schema === undefined ? [...(bySchema?.values() ?? [])].flat() : (bySchema?.get(schema) ?? [])
    // A temporary table hides a permanent one only on the connection that created it, which leads to the primary.
    const permanent = entries.filter(entry => entry.obstacle !== 'is temporary')
    return (permanent.length > 0 ? permanent : entries).filter(
      entry =>
        (args === undefined || (entry.least <= args && args <= entry.most)) &&
        (schema !== undefined || (this.#schemas?.includes(entry.schema, entry.hidden) ?? true)),
    )
  }

  /** Analyses SQL from this catalog, such as the query of a view. Remembers the result. */
  analysed(sql: string): Statement {
    return this.#facts.analysed.getOrInsertComputed(sql, () => qualified(analyse(sql)))
  }

  #add(row: CatalogRow): void {
    const facts = this.#facts
    const { kind, schema, name, obstacle, uses, body } = row
    if (kind === 'path') facts.path = uses
    else if (kind.startsWith('scope-')) facts.scopes.add(row)
    else if (kind === 'every') {
      if (obstacleOf(row, facts.effects) !== undefined) facts.obstacle ??= `${name} is volatile and makes implicit casts`
    } else if (kind !== 'lock') {
      const bySchema = facts.entries.getOrInsertComputed(`${kind} ${name}`, () => new Map())
      merge(
        entryOf(row, facts.effects),
        bySchema.getOrInsertComputed(schema, () => []),
      )
    }

    const ways = facts.waysToCode.getOrInsertComputed(name, () => new Set())
    if (body != null && kind !== 'scope-target') ways.add(kind)
    else if (/^(type|scope-(target|action|child))$/.test(kind)) ways.add(`${kind} ${obstacle} ${uses}`)
  }
}

type NamedKind = Exclude<CatalogRow['kind'], 'path' | 'every' | 'lock' | ScopeKind>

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

/** Makes a catalog from rows of `catalogQuery`, all at once. */
export function buildCatalog(rows: readonly CatalogRow[]): Catalog {
  const catalog = new Catalog()
  Array.from(catalog.adding(new NameList(), rows))
  return catalog
}

/** The catalog for a statement whose names have not been looked up yet. Has a few built-in functions, and no tables. */
export const emptyCatalog: Catalog = buildCatalog([
  ...KNOWN_READS.map(name => ({ kind: 'function', schema: 'pg_catalog', name, obstacle: null, uses: null }) as const),
  { kind: 'scope-every', schema: 'pg_catalog', name: 'the catalog', obstacle: 'is not known yet', uses: null },
])

function obstacleOf(row: CatalogRow, effects: Effects): string | undefined {
  const byBody = row.body ? effects.obstacleIn(row.body) : undefined
  return byBody === REMOTE ? byBody : (ownObstacle(row) ?? byBody)
}

function entryOf(row: CatalogRow, effects: Effects): CatalogEntry {
  // `sometype(value)` is a cast.
  const [least, most] = row.kind === 'type' ? [1, 1] : [0, Number.POSITIVE_INFINITY]
  return {
    schema: row.schema,
    obstacle: obstacleOf(row, effects),
    isCode: row.body != null,
    uses: row.uses === null ? [] : [row.uses],
    least: row.least ?? least,
    most: row.most ?? most,
    hidden: row.hidden ?? false,
    operands: row.operands == null ? undefined : JSON.parse(row.operands),
    results: row.results == null ? [] : JSON.parse(row.results),
  }
}

function merge(added: CatalogEntry, entries: CatalogEntry[]): void {
  const key = (entry: CatalogEntry) => [entry.least, entry.most, entry.hidden, entry.operands, entry.results].join()
  const at = entries.findIndex(entry => key(entry) === key(added))
  const present = entries[at]
  if (present === undefined) entries.push(added)
  else {
    // An obstacle that only concerns one server must not hide a worse one.
    const obstacle = isAboutOneServer(present.obstacle) || added.obstacle === REMOTE ? added.obstacle : present.obstacle
    const uses = [...present.uses, ...added.uses]
    entries[at] = {
      ...present,
      obstacle: obstacle ?? present.obstacle ?? added.obstacle,
      isCode: present.isCode || added.isCode,
      uses,
    }
  }
}
