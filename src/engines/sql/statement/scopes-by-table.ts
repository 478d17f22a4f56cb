import type { ScopeId } from '../../../core/position/scope-id.ts'
import { scopeIds } from '../../../core/position/scope-id.ts'
import type { SqlClassified } from './classified.ts'

/**
 * A statement's scopes with `scopes: 'tables'`. `undefined`: everything.
 *
 * A scope that the application gives (`own`) is a part of the statement's tables. Two such parts are independent. A statement
 * without a given scope may touch any part of its tables. So there are two scopes for a table T:
 *
 * - A write with a scope records its position for this scope and for "T in part". Reads with another scope ignore
 *   that position. Reads without a scope need it.
 * - A write without a scope records its position for T. All reads of T need it.
 */
export function scopesByTable(
  { scopes, statement }: SqlClassified,
  own: readonly ScopeId[] | undefined,
): readonly ScopeId[] | undefined {
  if (scopes === undefined || scopes.length === 0) return undefined

  const inPart = scopes.map(table => `${table} in part`)
  if (statement.kind === 'read') return own === undefined ? scopeIds([...scopes, ...inPart]) : [...own, ...scopeIds(scopes)!]
  return own === undefined ? scopeIds(scopes) : [...own, ...scopeIds(inPart)!]
}
