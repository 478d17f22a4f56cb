/**
 * Applications with row-level security often begin a read-only transaction and set its tenant in one text. As a whole, such a
 * text needs the primary. Its two parts can use a replica, and mean the same when they are sent one after the other.
 */
import type pg from 'pg'
import type { TransactionModes } from '../../sql/statement/transaction-modes.ts'
import type { QueryInput } from '../driver/driver.ts'
import { withSettings } from '../driver/with-settings.ts'
import type { Statements } from '../send/statements.ts'

/** The first part has no quote and no comment, so its semicolon certainly ends a statement. */
const BEGIN_AND_MORE = /^(\s*(?:begin|start)\b[\w\s,]*);(\s*\S.*)$/is

export interface SplitBegin {
  readonly inputs: readonly QueryInput[]
  readonly modes: TransactionModes | undefined
}

/** `undefined`: the text is anything but a read-only BEGIN and local settings. */
export function splitBegin(input: QueryInput, values: unknown, statements: Statements): SplitBegin | undefined {
  const [, begin, rest] = BEGIN_AND_MORE.exec(statements.textOf(input) ?? '') ?? []
  if (begin === undefined || rest === undefined || !isSimpleQuery(input, values)) return undefined

  const { readOnly, modes } = statements.classify(begin).statement
  if (!readOnly) return undefined
  const { onlySetsLocally, hint } = statements.classify(rest).statement
  if (!onlySetsLocally || hint !== undefined) return undefined

  return { inputs: [begin, rest].map(text => (typeof input === 'string' ? text : withSettings(input, { text }))), modes }
}

/** Resolves to the driver's answer to the whole text: a list of results, or the first error. Waits for all parts. */
export async function joinResults(parts: readonly Promise<pg.QueryResult>[]): Promise<pg.QueryResult> {
  await Promise.allSettled(parts)
  return (await Promise.all(parts)).flat() as unknown as pg.QueryResult
}

/** The server refuses several statements in any other kind of query. */
function isSimpleQuery(input: QueryInput, values: unknown): boolean {
  const { name, rows, queryMode, values: own } = Object(input)
  const given = values ?? own ?? []
  return !name && !rows && queryMode === undefined && Array.isArray(given) && given.length === 0
}
