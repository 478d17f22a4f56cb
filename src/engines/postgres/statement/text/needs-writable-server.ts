/** Recognizes statements that a standby refuses as writes, whatever their names mean. */
import type { Fields } from '../parser/parser.ts'
import { isFields, list, nodeOf } from '../parser/tree.ts'

/** These count as writes only because they run code that the text does not show. */
const RUNS_CODE: ReadonlySet<string> = new Set(['CallStmt', 'DoStmt', 'ExecuteStmt'])

/** The parser's node types that write or lock rows, or create a table, from inside another statement. */
const NESTED_WRITES = ['InsertStmt', 'UpdateStmt', 'DeleteStmt', 'MergeStmt', 'LockingClause', 'IntoClause']

/** ROW EXCLUSIVE, the strongest lock that a standby grants. */
const STRONGEST_STANDBY_LOCK = 3

export interface ParsedText {
  readonly statements: readonly Fields[]
  /** The statements of the kind `write`. */
  readonly writes: readonly Fields[]
  /** The node types in the text, beyond those of a pure read. */
  readonly nodeTypes: ReadonlySet<string>
}

export function needsWritableServer({ statements, writes, nodeTypes }: ParsedText): boolean {
  if (statements.every(onlyPlans)) return false

  const hasNestedWrite = NESTED_WRITES.some(type => nodeTypes.has(type))
  return hasNestedWrite || !writes.every(mayRunOnStandby)
}

/** Whether the statement is an EXPLAIN that does not run what it explains. */
function onlyPlans({ ExplainStmt: explain }: Fields): boolean {
  return isFields(explain) && list(explain.options).every(option => nodeOf(option, 'DefElem')?.defname !== 'analyze')
}

function mayRunOnStandby(statement: Fields): boolean {
  const { LockStmt: lock } = statement
  if (isFields(lock)) return Number(lock.mode) <= STRONGEST_STANDBY_LOCK

  return onlyPlans(statement) || Object.keys(statement).some(type => RUNS_CODE.has(type))
}
