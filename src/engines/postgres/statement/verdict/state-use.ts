/**
 * Finds out which connection state a statement may read or leave: settings, temporary tables, advisory locks,
 * prepared statements, values of sequences, the process id.
 *
 * Two rules depend on the answer:
 *
 * - A checked-out client keeps its connection from the first statement that may use such state.
 * - A connection that may have such state is reset before its next user.
 *
 * In doubt the answer is `any`: all kinds of state. The text of a statement does not show what its functions do. So
 * Tidemark goes by their labels and bodies (`effects.ts`): a volatile function may do anything. So may a write that
 * reaches any code of the application, such as a trigger (`reaches-code.ts`).
 */

import type { Catalog, CatalogEntry } from '../catalog/catalog.ts'
import { SEQUENCE, UNLOGGED } from '../catalog/obstacles.ts'
import type { Statement } from '../text/statement.ts'
import { Inspection } from './inspection.ts'
import { reachesCode } from './reaches-code.ts'

/**
 * Which state of its connection a statement may read or leave behind (a setting, a lock, a temporary table):
 *
 * - `none`: the statement has the same result and effect on every connection.
 * - `sequences`: it may change the values of `lastval()` and `currval()`, and nothing else.
 * - `any`: it may read or leave any state.
 */
export type StateUse = 'none' | 'sequences' | 'any'

export function stateUse(statement: Statement, catalog: Catalog): StateUse {
  const { kind, hasNames, relations, leavesState } = statement
  if (kind === 'begin' || kind === 'end') return 'none'
  if (leavesState || !hasNames || catalog.obstacle !== undefined) return 'any'
  const changesSettings = relations.some(({ name }) => name === SETTINGS)
  if (kind === 'write' && (changesSettings || reachesCode(statement, catalog))) return 'any'
  const { obstacle, unknown } = new Inspection(statement, catalog, aboutState).inspect()
  if (obstacle !== undefined || unknown !== undefined) return 'any'
  // A written table may have a column with `nextval` as its default.
  return kind === 'write' || statement.functions.some(({ name }) => name === NEXTVAL) ? 'sequences' : 'none'
}

const NEXTVAL = 'nextval'
/** `UPDATE pg_settings` has the effect of SET. */
const SETTINGS = 'pg_settings'

/**
 * Returns the object's obstacle, unless that has nothing to do with connection state. Unlogged tables and sequences
 * may not be used on a standby, but leave nothing on a connection. `stateUse` checks for `nextval` separately.
 */
function aboutState({ schema, obstacle }: CatalogEntry, _kind: string, name: string): string | undefined {
  const isHarmless = obstacle === UNLOGGED || obstacle === SEQUENCE
  return isHarmless || (schema === 'pg_catalog' && name === NEXTVAL) ? undefined : obstacle
}
