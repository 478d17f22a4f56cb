/**
 * What a statement leaves in a read-only transaction on a replica, and how its local settings travel to the primary.
 *
 * A setting that is made of constants and parameters is made again by the same text. Any other expression may give
 * another value the second time. So the replica is asked for the value at once: later it may have died.
 */

import type pg from 'pg'
import type { ClientStatement, Effect } from '../../../sql/pool/held-connection.ts'
import { onlyReads } from '../../../sql/statement/data-access.ts'
import { OWN_TYPES, statementText } from '../../driver/driver.ts'
import type { PostgresTypes } from '../../postgres-types.ts'
import { pinsTransaction } from '../../transaction-rule.ts'

type Statement = ClientStatement<PostgresTypes>

export function effectOf(sent: Statement): Effect {
  const { classified } = sent
  const { kind, targets, declaresCursor, onlySetsLocally, sets, hint } = classified.statement
  // The replica refuses a write, as the primary would.
  if (kind === 'end' || targets.length > 0) return 'none'
  if (kind === 'begin' || (onlySetsLocally && valuesOf(sent).flat().every(isPrimitive))) return 'repeatable'
  if (kind === 'session') return declaresCursor ? 'pins' : classified.state === 'none' ? 'repeatable' : 'needs-primary'
  if (classified.isPending || classified.isApproximate) return 'needs-primary'

  // The rule judges a name by every schema. On this search path, a namesake that writes may be out of reach.
  const isPlainOnPath =
    !onlyReads(classified) && classified.standby && classified.path !== undefined && classified.state === 'none'
  if (!isPlainOnPath && pinsTransaction(classified)) return classified.forced || hint === 'replica' ? 'pins' : 'needs-primary'
  if (sets.length === 0) return 'none'
  return namesOf(sent).every(name => typeof name === 'string') ? 'sets' : 'needs-primary'
}

/** A copy that the application cannot change, and whose result none of its type parsers sees. */
export function copyOf(sent: Statement): Statement {
  return own(sent, statementText(sent.input)!, [...valuesOf(sent)])
}

/** Asks for the values of the settings that `sent` has made. Returns the statement that makes them again. */
export async function byValues(
  sent: Statement,
  query: (internalQuery: Statement) => Promise<pg.QueryResult>,
): Promise<Statement> {
  const names = namesOf(sent)
  const columns = names.map((_, at) => `pg_catalog.current_setting($${at + 1}, true)`)
  const { rows } = await query(own(sent, `SELECT ${columns.join(', ')}`, names))
  const made = names.map((_, at) => `pg_catalog.set_config($${2 * at + 1}, $${2 * at + 2}, true)`)
  const values = names.flatMap((name, at) => [name, rows[0][at]])
  return own(sent, `SELECT ${made.join(', ')}`, values)
}

function own({ classified }: Statement, text: string, values: unknown[]): Statement {
  const input = { text, types: OWN_TYPES, rowMode: 'array' }
  return { input, values, classified, scope: 'primary', options: {}, isOwn: true }
}

/** Whether the text itself may change the role. A setting whose name is computed may be the role. */
export function maySetRole(sent: Statement): boolean {
  if (sent.classified.statement.sets.length === 0) return false
  return namesOf(sent).some(name => typeof name !== 'string' || /^(role|session_authorization)$/i.test(name))
}

function namesOf(sent: Statement): unknown[] {
  const values = valuesOf(sent)
  return sent.classified.statement.sets.map(({ name, parameter }) => name ?? (parameter && values[parameter - 1]))
}

export function valuesOf({ input, values }: Statement): readonly unknown[] {
  const given = values ?? (input as pg.QueryConfig).values
  return Array.isArray(given) ? given : []
}

/** An object may change, or compute its value by `toPostgres()`. */
function isPrimitive(value: unknown): boolean {
  return value === null || (typeof value !== 'object' && typeof value !== 'function')
}
