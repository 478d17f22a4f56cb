/**
 * Recognises a cursor that only reads, such as Django declares for each choice field. It runs on the primary and pins its
 * transaction like any cursor, but its client needs neither a token nor commit wait.
 *
 * A cursor runs nothing except its query, whether at a FETCH or, WITH HOLD, at the commit. So the query is classified by
 * itself. The classification of the whole DECLARE cannot tell, because it takes the cursor for state that code has left.
 *
 * The classification does not hold for a session with a temporary object, which may hide a table behind a view that writes.
 * Such a session's cursors count as writes, as its reads stay on the primary (`SessionState.mayHaveTemporary`).
 */

import type { Classified } from '../../../engines/postgres/statement/classified.ts'
import { onlyReads } from '../../../engines/sql/statement/data-access.ts'
import type { Client } from '../state/client.ts'

const NAME = /(?:"[^"]*")+\s*|[\w$\P{ASCII}]+\s+/u.source
const OPTIONS = /(?:(?:binary|asensitive|insensitive|no|scroll)\s+)*/.source
const DECLARE = new RegExp(`^\\s*declare\\b\\s*(?:${NAME})${OPTIONS}cursor\\s+(?:with(?:out)?\\s+hold\\s+)?for\\b`, 'iu')

/** The query of a DECLARE, or `undefined` for any other statement. `statement` is one of `Shape.statements`. */
export function cursorQueryOf(statement = ''): string | undefined {
  const start = DECLARE.exec(statement)
  return start === null ? undefined : statement.slice(start[0].length)
}

/** Whether the session must be asked for its temporary objects first, as it is before a read on a replica. */
export function awaitsSettings(statement: string | undefined, client: Client): boolean {
  const { state } = client
  return state.mayHaveTemporary && state.settings === undefined && plainCursorQuery(statement, client) !== undefined
}

/** The classification of a cursor's query, unless that may lock, write or reach the application's code. */
export function plainCursorQuery(statement: string | undefined, { state }: Client): Classified | undefined {
  const text = cursorQueryOf(statement)
  if (text === undefined) return undefined

  const query = state.classify(text)
  return onlyReads(query) && (!query.reachesCode || query.wasPlain) ? query : undefined
}
