/** Finds the user-defined types in a statement. */

import type { Catalog, CatalogEntry } from '../catalog/catalog.ts'
import type { Name, Statement } from '../text/statement.ts'

/**
 * Returns the names of the user-defined types that the values in a statement can have. Such a type comes from a
 * column, from a user-defined function or operator, or from a cast. Views are followed. Built-in functions only
 * return built-in types and the types of their arguments.
 */
export function valueTypes(statement: Statement, catalog: Catalog): ReadonlySet<string> {
  const types = new Set<string>()
  const seen = new Set<CatalogEntry>()
  const pending = [statement]

  const follow = (entries: readonly CatalogEntry[]) => {
    for (const entry of entries) {
      if (seen.has(entry)) continue
      seen.add(entry)
      for (const name of entry.results) typeOf({ schema: undefined, name })
      for (const sql of entry.uses) pending.push(catalog.analysed(sql))
    }
  }

  const typeOf = (name: Name) => {
    types.add(name.name)
    follow(catalog.find('type', name))
  }

  for (let next = pending.pop(); next !== undefined; next = pending.pop()) {
    const written = [...next.attributes, ...next.fields].map(name => ({ schema: undefined, name, args: 1 }))
    for (const name of [...next.functions, ...written]) {
      follow(catalog.find('function', name))
      // If there is no such function, it may be a cast.
      typeOf(name)
    }
    for (const name of next.operators) follow(catalog.find('operator', name))
    for (const name of next.types) typeOf(name)
    for (const name of next.relations) {
      follow(catalog.find('relation', name))
      // A relation's rows have a type of the same name.
      typeOf(name)
    }
  }

  return types
}
