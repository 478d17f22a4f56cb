/** Checks whether a function, table or other object in a statement is a reason to run it on the primary. */

import type { Catalog, CatalogEntry } from '../catalog/catalog.ts'
import { CONVERTING } from '../text/builtins.ts'
import { isTemporarySchema } from '../text/names.ts'
import type { Name, Statement } from '../text/statement.ts'
import { valueTypes } from './value-types.ts'

/** Returns the obstacle that an inspection sees in an object: a reason to run on the primary. `undefined`: none. */
export type Objection = (entry: CatalogEntry, kind: string, name: string) => string | undefined

/** The result of an `Inspection`, in words. Both are `undefined` if it found no reason to run the statement on the primary. */
export interface Findings {
  readonly obstacle: string | undefined
  /** Says which name the catalog does not know. */
  readonly unknown: string | undefined
}

/**
 * Looks for a reason why a statement must run on the primary. Checks all objects that the statement uses, also those
 * inside views, policies, domains and default arguments.
 */
export class Inspection {
  readonly #statement: Statement
  readonly #catalog: Catalog
  readonly #objection: Objection
  readonly #seen = new Set<CatalogEntry>()
  #types: ReadonlySet<string> | undefined
  #unknown: string | undefined

  constructor(statement: Statement, catalog: Catalog, objection: Objection = entry => entry.obstacle) {
    this.#statement = statement
    this.#catalog = catalog
    this.#objection = objection
  }

  inspect(): Findings {
    return { obstacle: this.#obstacleIn(this.#statement), unknown: this.#unknown }
  }

  #obstacleIn(statement: Statement): string | undefined {
    const adapts = statement.functions.some(({ name }) => CONVERTING.has(name))
    return (
      first(statement.functions, name => this.#function(name)) ??
      first(statement.operators, name => this.#named('operator', name, this.#catalog.find('operator', name))) ??
      first(statement.types, name => this.#type(name)) ??
      first(statement.relations, name => this.#relation(name) ?? (adapts ? this.#type(name) : undefined)) ??
      first(statement.attributes, name => this.#attribute({ schema: undefined, name, args: 1 })) ??
      first(statement.fields, name => this.#field({ schema: undefined, name, args: 1 }))
    )
  }

  #function(name: Name): string | undefined {
    // `sometype(value)` is a cast if there is no such function.
    return this.#named('function', name, [...this.#catalog.find('function', name), ...this.#catalog.find('type', name)])
  }

  #type(name: Name): string | undefined {
    const entries = this.#catalog.find('type', name)
    // Every relation is also a type. The catalog lists that type only if it has an obstacle.
    const known = entries.length > 0 || this.#catalog.find('relation', name).length > 0
    return known ? this.#entries('type', name, entries) : this.#named('type', name, [])
  }

  #relation(name: Name): string | undefined {
    if (name.schema !== undefined && isTemporarySchema(name.schema)) return `relation ${display(name)} is temporary`
    return this.#named('relation', name, this.#catalog.find('relation', name))
  }

  /** Looks for an obstacle in `name` of `relation.name`. It is a column, unless a function of that name takes a row. */
  #attribute(name: Name): string | undefined {
    return this.#catalog.find('attribute', name).length > 0 ? this.#function(name) : undefined
  }

  /** Checks `name` in `(expression).name`. It is a field of a composite value, unless a function or a type has that name. */
  #field(name: Name): string | undefined {
    const called = this.#catalog.find('function', name).length > 0 || this.#catalog.find('type', name).length > 0
    return called ? this.#function(name) : undefined
  }

  #named(kind: string, name: Name, entries: readonly CatalogEntry[]): string | undefined {
    if (entries.length === 0) this.#unknown ??= `${kind} ${display(name)} is not known`
    return this.#entries(kind, name, entries)
  }

  #entries(kind: string, name: Name, entries: readonly CatalogEntry[]): string | undefined {
    for (const entry of entries) {
      const described = `${kind} ${display({ schema: entry.schema, name: name.name })}`
      const obstacle = this.#objection(entry, kind, name.name)
      if (obstacle !== undefined && this.#mayBeCalled(entry)) return `${described} ${obstacle}`
      if (this.#seen.has(entry)) continue
      this.#seen.add(entry)
      const within = first(entry.uses, sql => this.#uses(this.#catalog.analysed(sql)))
      if (within !== undefined) return `${described}: ${within}`
    }
    return undefined
  }

  /** Whether the statement can have operands of the types that this operator needs. */
  #mayBeCalled({ operands }: CatalogEntry): boolean {
    if (operands === undefined) return true
    this.#types ??= valueTypes(this.#statement, this.#catalog)
    const types = this.#types
    return operands.some(type => types.has(type))
  }

  #uses(statement: Statement): string | undefined {
    if (statement.kind !== 'read') return statement.reason
    return statement.leavesState ? 'it leaves state behind on its connection' : this.#obstacleIn(statement)
  }
}

function first<T>(items: readonly T[], find: (item: T) => string | undefined): string | undefined {
  for (const item of items) {
    const found = find(item)
    if (found !== undefined) return found
  }
  return undefined
}

function display({ schema, name }: Name): string {
  return schema === undefined ? name : `${schema}.${name}`
}
