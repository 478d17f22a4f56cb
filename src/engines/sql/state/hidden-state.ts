/**
 * Tells whether a statement may set a tenant through code that Tidemark does not read, such as a trigger, a view or computed SQL.
 *
 * That matters only on a connection which passes from job to job without a reset (`checkout-state.ts`). In doubt the answer is
 * `possible`. So waiting for the catalog only spares a reset, and a catalog that is late or incomplete causes no leak.
 */
import { settleWithin } from '../../../core/time/settle-within.ts'
import type { SqlTypes } from '../statement/sql-types.ts'
import type { StateHost } from './state-change.ts'
import type { HiddenState } from './state-reader.ts'

const WAIT_MS = 30_000
/** The transaction's own locks may block the lookup. */
const WAIT_IN_TRANSACTION_MS = 1_000
const RUNS_CODE =
  /^[\s(]*(?:select|with|table|values|insert|replace|update|delete|merge|copy|load|explain|declare|call|do|execute)\b/i

export function hiddenStateOf<T extends SqlTypes>(statements: StateHost<T>, text: string | undefined): HiddenState {
  if (text === undefined) return 'possible'

  const { syntax } = statements.stateReader
  const classified = statements.classify(text)
  const { changesCatalog, isMulti } = classified.statement
  // The body of a new routine does not run.
  const parts = text.replace(syntax.skipped, ' ').split(';', changesCatalog && !isMulti ? 1 : undefined)
  return parts.some(part => RUNS_CODE.test(part)) ? syntax.reachesHiddenState(classified) : 'none'
}

/** Resolves when the catalog has been asked about the text, or is late. Never rejects. */
export function waitForCatalog<T extends SqlTypes>(
  statements: StateHost<T>,
  text: string,
  inTransaction: boolean,
): Promise<unknown> {
  const limitMs = inTransaction ? WAIT_IN_TRANSACTION_MS : WAIT_MS
  return settleWithin(statements.executor.clock, limitMs, () => statements.lookUpCode(text))
}
