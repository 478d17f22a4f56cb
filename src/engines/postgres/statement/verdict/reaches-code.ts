/**
 * Finds out whether a statement may run code of the application: a function, a view, a policy, a trigger or a rule.
 *
 * What that code does is not asked here. Any program may replace it at any moment, and no reading of its source is
 * certain. So the server undoes what such a statement has left on its connection: see `driver/plan.ts` for reads, and
 * `reset-connection.ts` for everything else.
 */

import type { Catalog } from '../catalog/catalog.ts'
import type { Name, Statement } from '../text/statement.ts'
import { Inspection, type Objection } from './inspection.ts'
import { changedBy } from './table-scopes.ts'

const isCode: Objection = entry => (entry.isCode ? 'is code of the application' : undefined)

/** Whether the statement may run code of the application. True for a name that the catalog does not know. */
export function reachesCode(statement: Statement, catalog: Catalog): boolean {
  const { kind, hasNames, targets } = statement
  if (kind === 'begin' || kind === 'end') return false

  const reaches = (each: Statement) => {
    const { obstacle, unknown } = new Inspection(each, catalog, isCode).inspect()
    return each.leavesState || obstacle !== undefined || unknown !== undefined
  }

  if (!hasNames || reaches(statement)) return true
  const { scopes } = catalog
  const hasRelations = statement.relations.length > 0 || targets.length > 0
  // Casts that no text shows.
  if (scopes.obstacle !== undefined && hasRelations) return true

  const tables = new Set([...changedBy(targets, catalog)].flatMap(name => scopes.family(name)))
  return [...tables].some(name => {
    const { obstacle, uses } = scopes.target(name)
    const table: readonly Name[] = [{ schema: undefined, name }]
    // The type of the table's rows leads to the domains of its columns.
    const used = [{ ...statement, relations: table, types: table }, ...uses.map(sql => catalog.analysed(sql))]
    return obstacle !== undefined || used.some(each => !each.hasNames || reaches(each))
  })
}
