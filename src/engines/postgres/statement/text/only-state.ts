/** Recognizes texts whose only purpose is state for later statements: see `SqlStatement.onlyLeavesState`. */

import type { Fields } from '../parser/parser.ts'
import { builtInName, list, nodeOf } from '../parser/tree.ts'
import { NameCollector } from './names.ts'
import type { Statement } from './statement.ts'
import { isTemporaryDdl } from './temporary-ddl.ts'
import { onlyChangesSession } from './text-settings.ts'

export const CURSOR_WITH_HOLD = 0x20

const LOCK = /^pg_(try_)?advisory_lock(_shared)?$/
const UNLOCK = /^pg_advisory_unlock/
/** Without its temporary object, such a statement fails on the server, or has nothing to do. */
const CHANGES_OBJECT = /^(Drop|AlterTable|Index)Stmt$/

/** A text that also reads or writes rows may use its state itself, as `SET ROLE …; SELECT …` does. */
export function onlyLeavesState(statements: readonly Fields[]): boolean {
  const others = statements.filter(each => each.TransactionStmt === undefined)
  const last = others.at(-1)
  return last !== undefined && makesState(last) && others.every(each => makesState(each) || onlyChangesSession(each))
}

/** Not PREPARE and LOAD, which outlast a reset. Nor RESET, DISCARD, UNLISTEN and unlocks, which do what the reset does. */
function makesState(statement: Fields): boolean {
  if (statement.ListenStmt !== undefined) return true
  if (Number(nodeOf(statement, 'DeclareCursorStmt')?.options) & CURSOR_WITH_HOLD) return true
  if (isTemporaryDdl(statement)) return !CHANGES_OBJECT.test(Object.keys(statement)[0] ?? '')

  const select = nodeOf(statement, 'SelectStmt')
  if (select === undefined && statement.VariableSetStmt === undefined) return false

  const names = new NameCollector()
  names.collect(statement)
  const calls = (pattern: RegExp) => names.functions.list().some(({ name }) => pattern.test(name))
  if (calls(LOCK)) return !calls(UNLOCK)

  const sets = names.settings.sets.some(({ isLocal, isReset, isAll }) => !isLocal && !isReset && !isAll)
  return (sets || calls(/^setseed$/)) && list(select?.targetList).every(isSetter)
}

function isSetter(target: unknown): boolean {
  const call = nodeOf(nodeOf(target, 'ResTarget')?.val, 'FuncCall')
  return /^(set_config|setseed)$/.test(builtInName(call?.funcname))
}

const BEGIN = /^\s*(?:begin|start\s+transaction)\b(?!.*\b(?:commit|end|rollback|abort|prepare)\b)/is
const STATE_COMMAND = /^\s*(?:set\s+(?!local\b|transaction\b|constraints\b|.*\bdefault\b)|listen\s|create\s+temp(?:orary)?\s)/is
const STATE_CALL =
  /^\s*select\s+(?:pg_catalog\.)?(?:pg_(?:try_)?advisory_lock(?!.*unlock)|set_config\s*\(.*,\s*false\s*\)[\s;]*$)/is
const SECOND_STATEMENT = /;\s*[^\s;]/

/** The usual spellings, for a script's first statements: with one server, they do not wait until the parser is loaded. */
export function stateWithoutParser(text: string): Pick<Statement, 'transactionAfter' | 'onlyLeavesState'> {
  return {
    transactionAfter: BEGIN.test(text) ? 'open' : 'unchanged',
    onlyLeavesState: (STATE_COMMAND.test(text) || STATE_CALL.test(text)) && !SECOND_STATEMENT.test(text),
  }
}
