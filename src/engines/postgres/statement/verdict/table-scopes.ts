/**
 * Finds out which tables a statement touches, for the option `scopes: 'tables'`. With this option, a read waits only
 * for writes to the tables that it reads. For this, each write *marks* the tables that it has changed: the session
 * notes the write's position for each of them.
 *
 * **The danger.** A session sends a write W, and then a read R. If R does not wait for W, then R may run on a replica
 * without W. The user still sees all their writes only if W does not change the result of R.
 *
 * **The claim.** Take a write W, a read R, and one state of the catalog. If W can change the result of R, then one
 * of these is true:
 *
 * - `tableScopes` returns `undefined` for W. Then W marks all tables.
 * - `tableScopes` returns `undefined` for R. Then R waits for all writes.
 * - `tableScopes` returns a common scope for W and R. (A scope is the name of a table, or of a group of connected
 *   tables.)
 *
 * So if R does not wait for W, it has the same result with and without W.
 *
 * **Why the table in the text is not enough.** These statements touch a table that they do not name. If Tidemark
 * overlooked that table, a read could return old data:
 *
 * - `insert into orders` changes `audit` by a trigger.
 * - `delete from users` changes `posts` by ON DELETE CASCADE.
 * - `insert into events_2024` changes `events`, whose partition it is.
 * - `insert into a` changes `b` by a rule.
 * - `select order_count()` names no table at all.
 *
 * **Why this is enough.** A statement can change rows only in the following five ways. `tableScopes` either follows
 * them to all tables, or refuses the statement: it returns `undefined`.
 *
 * 1. **Its own INSERT, UPDATE, DELETE and MERGE**, also inside WITH. PostgreSQL's parser gives their target tables. A
 *    text with any other kind of parse node is refused.
 * 2. **Inheritance and partitions.** The tables that they connect are a family, and share one scope. So it does not
 *    matter which of them gets a row.
 * 3. **Actions of foreign keys** (ON DELETE, ON UPDATE). They are followed from table to table until no new one is
 *    found. Only UPDATE and DELETE cause them. A foreign key's check only locks rows. The column `xmax` shows such
 *    locks, so a read that names it is refused.
 * 4. **User-defined code.** Triggers and rules on any table of the family are refused. Functions may run in many
 *    places: in the text, a default, a generated column, a check, a policy, an index, a partition key, a domain, an
 *    operator or a cast. All of these are followed. A function is refused unless it is built in and immutable, or
 *    listed in `builtins.ts`. So built-in functions that run SQL from a text are refused, too.
 * 5. **Sequences.** A write that calls `nextval` does not mark the sequence. So a read of a sequence is refused.
 *
 * A read shows the rows of the relations that it names. Views are replaced by their queries, and policies are added.
 * By point 4 its functions read no tables. System catalogs, foreign tables and temporary tables are refused. A
 * materialized view counts as a table. Only REFRESH writes it, and REFRESH marks all tables. A read that shows indexes or
 * statistics is refused, because reading by table counts them for no table (`server/wal/table-files.ts`).
 *
 * **Names.** A name stands for the relations of that name in all schemas. So two tables may share a scope, and a read
 * may wait without need. But one table never has two scopes, whatever the `search_path` is.
 *
 * **Limits.**
 *
 * - Another program may change the schema, or a function may do so. Tidemark notices that within a second.
 * - After DDL that went through Tidemark, statements have no scopes until the catalog has been checked (`CatalogWatch`).
 * - A scope is a name. DDL can move rows to another name (RENAME, ATTACH, DETACH). If that happens between W and R,
 *   the rows keep the mark of the old name. Where such DDL is possible, do not use `scopes: 'tables'`.
 * - Objects that only a superuser can create are trusted: functions of types and operator classes, and immutable C
 *   functions behind operators and casts.
 */

import type { Catalog, CatalogEntry } from '../catalog/catalog.ts'
import { SCOPE_WRITING } from '../text/builtins.ts'
import { isTemporarySchema } from '../text/names.ts'
import type { Name, Statement, Target } from '../text/statement.ts'

/**
 * Returns the tables that a read shows, or that a write changes. Each is given as a scope: the name of the table, or
 * of a group of connected tables. `undefined`: possibly any table.
 */
export function tableScopes(statement: Statement, catalog: Catalog): readonly string[] | undefined {
  if (statement.isMulti || statement.leavesState) return undefined
  if (catalog.obstacle !== undefined || catalog.scopes.obstacle !== undefined) return undefined
  if (statement.kind === 'read') return new Walk(catalog, false).read(statement)
  return statement.targets.length > 0 ? new Walk(catalog, true).written(statement) : undefined
}

/**
 * A write that changes more tables than this counts as a write to all tables. Otherwise the session's token would get
 * too long, since it has a position for each table.
 */
const MAX_WRITTEN = 4

const SYSTEM_SCHEMA = /^(pg_|information_schema$)/

/**
 * Collects the tables that a statement touches, also through views, functions and foreign keys. The methods return
 * false when the tables cannot be known.
 */
class Walk {
  readonly #catalog: Catalog
  readonly #writes: boolean
  readonly #scopes = new Set<string>()
  readonly #seen = new Set<CatalogEntry>()

  constructor(catalog: Catalog, writes: boolean) {
    this.#catalog = catalog
    this.#writes = writes
  }

  read(statement: Statement): readonly string[] | undefined {
    return this.#names(statement) ? [...this.#scopes].sort() : undefined
  }

  /**
   * Returns the scopes of the tables that a write changes. The tables that it only reads are checked as well, since
   * reading them may run functions that write.
   */
  written(statement: Statement): readonly string[] | undefined {
    const { targets } = statement
    if (!this.#names(statement) || targets.some(target => this.#catalog.find('relation', target).length === 0)) return undefined
    const written = new Set<string>()
    for (const name of changedBy(targets, this.#catalog)) {
      if (!this.#catalog.scopes.family(name).every(member => this.#table(member))) return undefined
      written.add(this.#catalog.scopes.scopeOf(name))
    }
    return written.size <= MAX_WRITTEN ? [...written].sort() : undefined
  }

  #names(statement: Statement): boolean {
    return (
      (this.#writes || !(statement.showsLocks || statement.showsIndexes)) &&
      statement.functions.every(name => this.#function(name)) &&
      statement.operators.every(name => this.#operator(name)) &&
      statement.types.every(name => this.#type(name)) &&
      statement.relations.every(name => this.#relation(name)) &&
      statement.attributes.every(name => this.#attribute({ schema: undefined, name, args: 1 })) &&
      statement.fields.every(name => this.#field({ schema: undefined, name, args: 1 }))
    )
  }

  #function(name: Name): boolean {
    const entries = this.#catalog.find('function', name)
    // `sometype(value)` is a cast if there is no such function.
    const types = this.#catalog.find('type', name)
    if (entries.length + types.length === 0) return false
    if (this.#isOpaqueFunction(name, entries) || this.#catalog.scopes.isOpaque('type', name)) return false
    return this.#entries(entries) && this.#entries(types)
  }

  /**
   * Whether a call of this function may read or write any table. Functions on sequences are harmless in a write: a
   * read of a sequence waits for all writes in any case.
   */
  #isOpaqueFunction(name: Name, entries: readonly CatalogEntry[]): boolean {
    const builtIn = this.#writes && SCOPE_WRITING.has(name.name) && entries.every(entry => entry.schema === 'pg_catalog')
    return !builtIn && this.#catalog.scopes.isOpaque('function', name)
  }

  #operator(name: Name): boolean {
    return this.#catalog.find('operator', name).length > 0 && !this.#catalog.scopes.isOpaque('operator', name)
  }

  #type(name: Name): boolean {
    const entries = this.#catalog.find('type', name)
    if (entries.length === 0 && this.#catalog.find('relation', name).length === 0) return false
    return !this.#catalog.scopes.isOpaque('type', name) && this.#entries(entries)
  }

  #relation(name: Name): boolean {
    const entries = this.#catalog.find('relation', name)
    if (entries.length === 0 || (name.schema !== undefined && isTemporarySchema(name.schema))) return false
    if (entries.some(entry => SYSTEM_SCHEMA.test(entry.schema))) return false
    const { scopes } = this.#catalog
    if (scopes.mayChangeUnseen(name.name)) return false
    // Reading by table looks no families up, but a foreign partition is also an obstacle of its parents.
    if (!this.#writes && entries.some(entry => entry.obstacle !== undefined)) return false
    if (!entries.every(entry => scopes.isView(entry.schema, name.name))) this.#scopes.add(scopes.scopeOf(name.name))
    // A literal may be converted to the type of a row or of an array column. That runs the checks of domains inside,
    // so the types are followed, too.
    return this.#entries(entries) && this.#entries(this.#catalog.find('type', name))
  }

  /** Checks `name` in `relation.name`. It is a column, unless a function of that name takes a row. */
  #attribute(name: Name): boolean {
    return this.#catalog.find('attribute', name).length === 0 || this.#function(name)
  }

  /** Checks `name` in `(expression).name`. It is a field of a composite value, unless a function or a type has that name. */
  #field(name: Name): boolean {
    const called = this.#catalog.find('function', name).length + this.#catalog.find('type', name).length > 0
    return !called || this.#function(name)
  }

  #entries(entries: readonly CatalogEntry[]): boolean {
    for (const entry of entries) {
      if (this.#seen.has(entry)) continue
      this.#seen.add(entry)
      if (!entry.uses.every(sql => this.#uses(sql))) return false
    }
    return true
  }

  #uses(sql: string): boolean {
    const statement = this.#catalog.analysed(sql)
    return statement.kind === 'read' && !statement.leavesState && this.#names(statement)
  }

  /**
   * Whether a write to this table changes no other table, apart from those that foreign keys reach. False if the
   * write may run unknown code.
   */
  #table(name: string): boolean {
    const entries = this.#catalog.find('relation', { schema: undefined, name })
    if (entries.length === 0 || entries.some(entry => SYSTEM_SCHEMA.test(entry.schema))) return false
    const { obstacle, uses } = this.#catalog.scopes.target(name)
    if (entries.some(entry => this.#catalog.scopes.isView(entry.schema, name))) return false
    if (obstacle !== undefined || this.#catalog.scopes.mayChangeUnseen(name)) return false
    return uses.every(sql => this.#uses(sql)) && this.#entries(this.#catalog.find('type', { schema: undefined, name }))
  }
}

/**
 * The names of all relations that a write to `targets` changes, directly or by the actions of foreign keys. The
 * caller adds the relations that inheritance or partitioning connects with them.
 */
export function changedBy(targets: readonly Target[], { scopes }: Catalog): Iterable<string> {
  const onlyInserted = new Map<string, boolean>()
  const add = (name: string, inserts: boolean) => {
    if (onlyInserted.get(name) === false || onlyInserted.get(name) === inserts) return
    // Moved to the end, so that the loop below visits it, perhaps again.
    onlyInserted.delete(name)
    onlyInserted.set(name, inserts)
  }

  for (const { name, inserts } of targets) add(name, inserts)
  for (const [name, inserts] of onlyInserted) {
    if (inserts) continue
    for (const member of scopes.family(name)) for (const referencing of scopes.actions(member)) add(referencing, false)
  }

  return onlyInserted.keys()
}
