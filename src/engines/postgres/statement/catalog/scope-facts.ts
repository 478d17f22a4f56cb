/** The facts from PostgreSQL's catalog that decide which tables a statement reads or changes. */
import { SCOPE_HARMLESS } from '../text/builtins.ts'
import type { Name } from '../text/statement.ts'
import type { CatalogRow } from './catalog-query.ts'

/** The side effects of a write to a table. Tables of the same name in different schemas count as one. */
export interface TargetFacts {
  /** Why the side effects of a write cannot be known: a phrase such as `has a trigger`. `undefined`: they are known. */
  readonly obstacle: string | undefined
  /** The SQL that a write to the relation also runs: defaults, checks, policies, and expressions of indexes. */
  readonly uses: readonly string[]
}

const NOTHING: TargetFacts = { obstacle: undefined, uses: [] }

/**
 * The facts from the catalog that tell which tables a statement reads or changes. `tableScopes` uses them. Relations
 * of the same name in different schemas are not told apart: a fact about one of them counts for all.
 */
export class ScopeFacts {
  /** A reason why Tidemark cannot know the tables of any statement. `undefined`: there is no such reason. */
  obstacle: string | undefined
  /**
   * Objects of the kinds `scope-function`, `scope-operator`, `scope-type`, `scope-view` and `scope-relation`: see
   * `ScopeKind`. The key is the kind, a space, and the object's name. The value is the set of schemas that have such
   * an object.
   */
  readonly #opaque = new Map<string, Set<string>>()
  readonly #targets = new Map<string, TargetFacts>()
  /** For each table: the tables that also change when its rows are updated or deleted, by the actions of foreign keys. */
  readonly #actions = new Map<string, Set<string>>()
  readonly #families = new Families()

  /** Whether the use of the function, operator or type may read or write any table. */
  isOpaque(kind: 'function' | 'operator' | 'type', { schema, name }: Name): boolean {
    const schemas = this.#opaque.get(`scope-${kind} ${name}`)
    return schemas !== undefined && (schema === undefined || schemas.has(schema))
  }

  /** Whether the relation `name` in `schema` is a view. */
  isView(schema: string, name: string): boolean {
    return this.#opaque.get(`scope-view ${name}`)?.has(schema) === true
  }

  /** All relations that inheritance or partitioning connects with `name`, and `name` itself. */
  family(name: string): readonly string[] {
    return this.#families.members(name)
  }

  /**
   * The scope of a table: a read waits only for writes that have a scope in common with it. All relations that
   * inheritance or partitioning connects share one scope.
   */
  scopeOf(name: string): string {
    return `table:${this.#families.head(name)}`
  }

  /**
   * Whether the rows of a table may change although no statement names it. That is so if the table, or another one of
   * its `family`, is a sequence, a foreign table, or temporary. A temporary view counts as well, since it may hide a
   * table of the same name.
   */
  mayChangeUnseen(name: string): boolean {
    return this.family(name).some(member => this.#opaque.has(`scope-relation ${member}`))
  }

  target(name: string): TargetFacts {
    return this.#targets.get(name) ?? NOTHING
  }

  /** The tables that foreign keys change when rows of `name` are updated or deleted. */
  actions(name: string): Iterable<string> {
    return this.#actions.get(name) ?? []
  }

  /** Takes in a row of `catalogQuery`. Ignores rows of other kinds than `ScopeKind`. */
  add({ kind, schema, name, obstacle, uses }: CatalogRow): void {
    if (kind === 'scope-every') this.obstacle ??= `${name} ${obstacle}`
    else if (kind === 'scope-child') this.#families.connect(name, uses ?? '')
    else if (kind === 'scope-action') addTo(this.#actions, name, uses ?? '')
    else if (kind === 'scope-target') {
      const present = this.target(name)
      const all = uses === null || present.uses.includes(uses) ? present.uses : [...present.uses, uses]
      this.#targets.set(name, { obstacle: present.obstacle ?? obstacle ?? undefined, uses: all })
    } else if (kind.startsWith('scope-') && !isHarmless(kind, schema, name)) addTo(this.#opaque, `${kind} ${name}`, schema)
  }
}

/** Groups of relations that inheritance or partitioning connects. */
class Families {
  readonly #neighbours = new Map<string, Set<string>>()
  readonly #children = new Set<string>()
  readonly #known = new Map<string, { readonly head: string; readonly members: readonly string[] }>()

  connect(child: string, parent: string): void {
    this.#known.clear()
    this.#children.add(child)
    addTo(this.#neighbours, child, parent)
    addTo(this.#neighbours, parent, child)
  }

  members(name: string): readonly string[] {
    return this.#of(name).members
  }

  /**
   * The name that stands for the whole group: of the relations without a parent, the first by the alphabet. So the
   * name stays the same when a partition is added or dropped.
   */
  head(name: string): string {
    return this.#of(name).head
  }

  #of(name: string): { readonly head: string; readonly members: readonly string[] } {
    const known = this.#known.get(name)
    if (known !== undefined) return known
    const members = new Set([name])
    // The loop also visits members that are added during the loop.
    for (const member of members) for (const neighbour of this.#neighbours.get(member) ?? []) members.add(neighbour)
    const tops = [...members].filter(member => !this.#children.has(member))
    const [head = name] = (tops.length > 0 ? tops : [...members]).sort()
    const family = { head, members: [...members] }
    // A name without relatives may come from any text. So it is not kept.
    if (members.size > 1) for (const member of members) this.#known.set(member, family)
    return family
  }
}

function isHarmless(kind: string, schema: string, name: string): boolean {
  return kind === 'scope-function' && schema === 'pg_catalog' && SCOPE_HARMLESS.has(name)
}

function addTo(map: Map<string, Set<string>>, key: string, value: string): void {
  const present = map.get(key)
  if (present === undefined) map.set(key, new Set([value]))
  else present.add(value)
}
