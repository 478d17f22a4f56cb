/** Combines a statement's classification with the names of the state that it changes. */

import type { OperatorLog } from '../../../core/events/operator-log.ts'
import type { Clock } from '../../../core/time/clock.ts'
import { runsAnywhere, type SqlStatement } from '../statement/classified.ts'
import { touchesNoData } from '../statement/data-access.ts'
import type { SqlTypes } from '../statement/sql-types.ts'
import type { LeftStates } from './left-states.ts'
import { type Changes, endsWithTransaction, LOCK, making, NO_CHANGES, TRANSACTION } from './names.ts'
import type { CallChanges, StateReader } from './state-reader.ts'

export type StateFacts = Pick<SqlStatement, 'transactionAfter' | 'onlyLeavesState'>

/** The members of `SqlStatements` that this folder uses. They are documented there. */
export interface StateHost<T extends SqlTypes> {
  readonly executor: { readonly clock: Clock; readonly log: OperatorLog }
  readonly left: LeftStates
  readonly stateReader: StateReader<T>
  classify(text: string | undefined): T['classified']
  stateFactsOf(classified: T['classified'], text: string | undefined): StateFacts
  rowsOf(result: T['result']): readonly object[]
  lookUpCode(text: string): Promise<void>
}

export interface StateChange extends CallChanges {
  /** Whether the text is a ROLLBACK, which needs no transaction to do what its caller wants. Default false. */
  readonly rollsBack?: boolean
}

const USES: StateChange = Object.freeze({ ...NO_CHANGES, isOnly: false, unknown: [] })
const ROLLS_BACK: StateChange = Object.freeze({ ...USES, rollsBack: true })
const BEGINS: StateChange = Object.freeze({ ...USES, makes: [TRANSACTION], isOnly: true })

/** `isContinued`: the connection has state of an earlier checkout, so it matters what an ordinary statement adds or ends. */
export function stateChangeOf<T extends SqlTypes>(
  statements: StateHost<T>,
  text: string | undefined,
  values: unknown,
  isContinued: boolean,
  classified: T['classified'] = statements.classify(text),
): StateChange {
  const { statement } = classified
  if (text === undefined) return USES
  if (statement.kind === 'begin') return BEGINS
  if (statement.kind === 'end' && statement.transactionAfter === 'closed') return statement.commits ? USES : ROLLS_BACK

  const { stateReader } = statements
  const isAboutState = statement.leavesState || statement.kind === 'session' || statement.kind === 'unknown'
  const facts = isAboutState ? statements.stateFactsOf(classified, text) : statement
  const begins = facts.transactionAfter === 'open'
  const mayCall = !facts.onlyLeavesState && !begins && !runsAnywhere(classified)
  if (mayCall && stateReader.syntax.callsRoutine(text, classified, isContinued)) return stateReader.changesByCalls(text)
  if (!isAboutState && !begins && !isContinued && !touchesNoData(statement)) return USES

  const { makes, ends } = changesOf(statements, text, values, classified, facts)
  const isOnly = begins || facts.onlyLeavesState === true || statement.onlyLeavesState === true || onlyEnds(statement, ends)
  return { makes: begins ? [...makes, TRANSACTION] : makes, ends, isOnly: isOnly || isLocalSetting(statement), unknown: [] }
}

/** Whether a statement of `pool.query()` may do nothing but leave state, which only a client can keep. */
export function mayLeaveState<T extends SqlTypes>(
  statements: StateHost<T>,
  text: string | undefined,
  classified: T['classified'],
): boolean {
  if (runsAnywhere(classified)) return false

  const { isOnly, makes, unknown } = stateChangeOf(statements, text, undefined, false, classified)
  return unknown.length > 0 || (isOnly && !makes.every(endsWithTransaction))
}

function changesOf<T extends SqlTypes>(
  { stateReader }: StateHost<T>,
  text: string,
  values: unknown,
  classified: T['classified'],
  facts: StateFacts,
): Changes {
  const { statement } = classified
  const found = stateReader.changesBy(text)
  // The body of a new routine does not run.
  if (statement.changesCatalog && !statement.leavesState) return { makes: [], ends: found.ends.filter(end => end !== LOCK) }

  const parsed = stateReader.syntax.settingsOf?.(classified, values)
  const makes = parsed === undefined ? found.makes : [...found.makes.filter(name => !name.endsWith(':unknown')), ...parsed]
  const isUnnamed = makes.length === 0 && found.ends.length === 0
  // A SET of the value that connections have anyway ends an earlier one.
  if (statement.onlyLeavesState && !facts.onlyLeavesState) return { makes: [], ends: [...found.ends, ...makes] }
  return isUnnamed && facts.onlyLeavesState ? making('other:unnamed') : { makes, ends: found.ends }
}

const onlyEnds = (statement: SqlStatement, ends: readonly string[]): boolean =>
  ends.length > 0 && (touchesNoData(statement) || statement.kind === 'session')

const isLocalSetting = ({ onlySetsLocally, modes }: SqlStatement): boolean => onlySetsLocally === true || modes !== undefined

/** How many of the calls in `names` have taken or released a lock. One that could not has returned false, 0 or NULL. */
export function lockCountOf(names: readonly string[], rowsOf: () => readonly object[]): number {
  const calls = names.filter(name => name === LOCK).length
  const rows = calls === 0 ? [] : rowsOf()
  if (rows.length === 0) return calls

  const failuresIn = (row: object) => Object.values(row ?? {}).filter(value => /^(?:false|f|0|null)$/.test(String(value))).length
  return rows.reduce((count, row) => count + Math.max(0, calls - failuresIn(row)), 0)
}
