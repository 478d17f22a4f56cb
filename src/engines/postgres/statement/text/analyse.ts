/** Analyses an SQL text without asking a server: is it a read or a write, and which tables and functions does it name? */
import { joinModes, suitsStandby, type TransactionModes } from '../../../sql/statement/transaction-modes.ts'
import { type Fields, parse } from '../parser/parser.ts'
import { constant, isFields, list, nodeOf } from '../parser/tree.ts'
import { constantSettings } from './constant-settings.ts'
import { hintOf } from './hint.ts'
import { isLagCheck } from './lag-check.ts'
import { NameCollector } from './names.ts'
import { needsWritableServer } from './needs-writable-server.ts'
import { CURSOR_WITH_HOLD, onlyLeavesState } from './only-state.ts'
import { ANY_USE, joined, LEAVES_ANYTHING, NO_USE } from './session-use.ts'
import type { Statement } from './statement.ts'
import { isTemporaryDdl } from './temporary-ddl.ts'
import { dataAccessOf, onlySetsLocally } from './text-settings.ts'

/** One statement of a text that may hold several. */
interface Part {
  readonly kind: 'read' | 'write' | 'begin' | 'end' | 'session'
  readonly leavesState?: boolean
  readonly transactionAfter?: 'open' | 'closed'
  readonly modes?: TransactionModes
  readonly commits?: boolean
  readonly copyTo?: boolean
}

const SESSION = { kind: 'session' } as const
const STATEFUL_SESSION = { kind: 'session', leavesState: true } as const

/**
 * Statements that only concern their connection or its open transaction, such as LISTEN and FETCH. The keys are the
 * parser's node types. A type that this file does not mention counts as a write.
 */
const SESSION_STATEMENTS: Readonly<Record<string, Part>> = {
  PrepareStmt: STATEFUL_SESSION,
  DeallocateStmt: STATEFUL_SESSION,
  ListenStmt: STATEFUL_SESSION,
  UnlistenStmt: STATEFUL_SESSION,
  DiscardStmt: STATEFUL_SESSION,
  LoadStmt: STATEFUL_SESSION,
  FetchStmt: SESSION,
  ClosePortalStmt: SESSION,
  ConstraintsSetStmt: SESSION,
}

/**
 * The parser's node types for writes that are no migrations. A procedure may run DDL, as a function may. That is noticed
 * like another program's: a check of the catalog after each CALL would cost more than the call.
 */
const WITHOUT_DDL = /^(Insert|Update|Delete|Merge|Copy|Truncate|Lock|Notify|Vacuum|CheckPoint|Execute|Call|Refresh)/

/** The exceptions in PostgreSQL's `PlannedStmtRequiresSnapshot`. */
const WITHOUT_SNAPSHOT =
  /^(Transaction|Lock|VariableSet|VariableShow|ConstraintsSet|Fetch|Listen|Notify|Unlisten|CheckPoint)Stmt$/

/**
 * Parses an SQL text and tells what it does: see `Statement`. Never throws. Call `loadParser()` first.
 * `StatementCache` keeps the results.
 */
export function analyse(text: string): Statement {
  const parsed = parse(text)
  if ('failure' in parsed) return unknownStatement(parsed.failure, hintOf(text))
  const names = new NameCollector()
  for (const statement of parsed.statements) names.collect(statement)
  const parts = parsed.statements.map(partOf)
  const kind = kindOf(parts, names)
  const onlyRows = touchesOnlyRows(parsed.statements, names)
  const hasNames = onlyRows || kind === 'read' || kind === 'session'
  const ddl = kind === 'write' ? parsed.statements.filter(mayChangeCatalog) : []
  const writes = parsed.statements.filter((_, at) => parts[at]?.kind === 'write')
  const last = parts.findLast(part => part.transactionAfter !== undefined)
  const named = hasNames ? namesOf(names) : NO_NAMES
  const showsReplication = kind === 'read' && isLagCheck(named)
  const leavesState = names.leavesState || parts.some(part => part.leavesState)

  return {
    kind,
    reason: kind === 'read' ? '' : reasonOf(parsed.statements, names),
    leavesState,
    onlyLeavesState: leavesState && onlyLeavesState(parsed.statements),
    changesReading: names.changesReading,
    showsSettings: names.showsSettings,
    ...settingsOf(parsed.statements, parts, names),
    dataAccess: dataAccessOf(parsed.statements),
    needsWritableServer: needsWritableServer({ statements: parsed.statements, writes, nodeTypes: names.otherNodes }),
    showsReplication,
    suitsReadPool: showsReplication,
    prepared: names.prepared,
    takesSnapshot: parsed.statements.flatMap(Object.keys).some(tag => !WITHOUT_SNAPSHOT.test(tag)),
    declaresCursor: parsed.statements.some(each => each.DeclareCursorStmt !== undefined),
    hasBackslash: text.includes('\\'),
    isMulti: parts.length > 1,
    outlastsTransaction: parts.length > 1 && outlastsTransaction(parts),
    transactionAfter: last?.transactionAfter ?? 'unchanged',
    readOnly: kind === 'begin' && suitsStandby(parts[0]!.modes!),
    modes: parts.length === 1 ? parts[0]!.modes : undefined,
    constantSettings: names.settings.sets.length > 0 ? constantSettings(parsed.statements) : undefined,
    commits: kind === 'end' && parts[0]?.commits === true,
    changesCatalog: !ddl.every(isTemporaryDdl),
    hasTemporaryDdl: ddl.some(isTemporaryDdl),
    copyTo: parts.some(part => part.copyTo),
    needsValues: names.hasParameters && (kind === 'read' || onlyRows),
    hint: hintOf(text),
    hasNames,
    ...named,
    targets: onlyRows ? names.targets : [],
  }
}

/** The assumptions about a text that could not be analysed. */
export function unknownStatement(reason: string, hint?: 'primary' | 'replica'): Statement {
  const nothing = {
    isMulti: false,
    readOnly: false,
    commits: false,
    changesCatalog: false,
    copyTo: false,
    needsValues: false,
    hasNames: false,
    takesSnapshot: true,
    declaresCursor: false,
    sets: [],
    onlySetsLocally: false,
    dataAccess: 'may-write' as const,
    needsWritableServer: false,
    ownUse: ANY_USE,
  }

  const redefining = { leavesState: true, changesReading: true, showsSettings: false, prepared: undefined, hasBackslash: true }
  return { kind: 'unknown', reason, ...redefining, transactionAfter: 'unchanged', ...nothing, hint, ...NO_NAMES, targets: [] }
}

function settingsOf(statements: readonly Fields[], parts: readonly Part[], { settings, usesTemporary }: NameCollector) {
  const { sets, use } = settings
  const holds = usesTemporary || parts.some((part, at) => part.leavesState && statements[at]?.VariableSetStmt === undefined)
  return { sets, onlySetsLocally: onlySetsLocally(statements, sets), ownUse: joined(use, holds ? LEAVES_ANYTHING : NO_USE) }
}

const NOTHING_NAMED = { functions: [], operators: [], relations: [], types: [], attributes: [], fields: [] } as const
const NO_NAMES = { ...NOTHING_NAMED, showsLocks: false, showsIndexes: false } as const

function namesOf(names: NameCollector) {
  return {
    functions: names.functions.list(),
    operators: names.operators.list(),
    relations: names.relations.list(),
    types: names.types.list(),
    attributes: [...names.attributes],
    fields: [...names.fields],
    showsLocks: names.showsLocks,
    showsIndexes: names.otherNodes.has('ExplainStmt') || names.types.list().some(({ name }) => name === 'regclass'),
  }
}

/**
 * Node types of the parser. A statement with only these types only reads, writes or locks rows. The types in a pure
 * read are allowed, too: `names.ts` lists them.
 */
const ROWS: ReadonlySet<string> = new Set(
  [
    'SelectStmt InsertStmt UpdateStmt DeleteStmt MergeStmt OnConflictClause InferClause IndexElem MergeWhenClause SetToDefault',
    'MultiAssignRef CurrentOfExpr ReturningClause ReturningOption MergeSupportFunc LockingClause',
  ].flatMap(line => line.split(' ')),
)

function touchesOnlyRows(statements: readonly Fields[], names: NameCollector): boolean {
  const [statement, ...others] = statements
  if (statement === undefined || others.length > 0) return false
  return [...Object.keys(statement), ...names.otherNodes].every(tag => ROWS.has(tag))
}

function outlastsTransaction(parts: readonly Part[]): boolean {
  return parts.some(({ kind, transactionAfter }, at) => kind === 'end' && (at < parts.length - 1 || transactionAfter === 'open'))
}

function kindOf(parts: readonly Part[], names: NameCollector): Part['kind'] | 'unknown' {
  const [first] = parts
  if (first === undefined) return 'unknown'
  if (parts.length === 1 && first.kind !== 'read') return first.kind
  if (parts.every(part => part.kind === 'read')) return hasOnlyReads(names) ? 'read' : 'write'
  return parts.every(part => part.kind === 'session') ? 'session' : 'write'
}

/** The statements that count as reads. */
const READ_STATEMENTS: ReadonlySet<string> = new Set(['SelectStmt', 'ExplainStmt', 'VariableShowStmt', 'CopyStmt'])

function hasOnlyReads(names: NameCollector): boolean {
  return [...names.otherNodes].every(tag => READ_STATEMENTS.has(tag))
}

function reasonOf(statements: readonly Fields[], names: NameCollector): string {
  if (statements.length === 0) return 'it holds no statement'
  const tags = [...statements.flatMap(Object.keys), ...names.otherNodes]
  const culprit = tags.find(tag => !READ_STATEMENTS.has(tag)) ?? tags[0]
  return `it is more than a read (${culprit})`
}

function mayChangeCatalog(statement: Fields): boolean {
  const [tag = '', fields] = Object.entries(statement)[0] ?? []
  if (isFields(fields) && createsTemporary(tag, fields)) return false
  if (tag === 'SelectStmt') return isFields(fields) && fields.intoClause !== undefined
  // With ANALYZE, the explained statement runs.
  if (tag === 'ExplainStmt') return isFields(fields) && isFields(fields.query) && mayChangeCatalog(fields.query)
  return partOf(statement).kind === 'write' && !WITHOUT_DDL.test(tag)
}

/** Some programs make a temporary table for each request, so that counts as an ordinary write. */
function createsTemporary(tag: string, { relation, into }: Fields): boolean {
  const made = tag === 'CreateStmt' ? relation : isFields(into) ? into.rel : undefined
  return isFields(made) && made.relpersistence === 't'
}

function partOf(statement: Fields): Part {
  const [tag = '', value] = Object.entries(statement)[0] ?? []
  const fields = isFields(value) ? value : {}
  switch (tag) {
    case 'SelectStmt':
    case 'VariableShowStmt':
      return { kind: 'read' }
    case 'ExplainStmt':
      // An EXPLAIN is a read if the explained statement is one, with ANALYZE or without: plain EXPLAIN may run stable
      // functions, too.
      return { kind: isFields(fields.query) && fields.query.SelectStmt !== undefined ? 'read' : 'write' }
    case 'CopyStmt':
      return fields.is_from || fields.is_program || fields.filename !== undefined
        ? { kind: 'write' }
        : { kind: 'read', copyTo: true }
    case 'VariableSetStmt':
      if (isSetTransaction(fields) && fields.name === 'TRANSACTION') return { kind: 'session', modes: modesOf(fields.args) }
      return fields.is_local || isSetTransaction(fields) ? SESSION : STATEFUL_SESSION
    case 'DeclareCursorStmt':
      return Number(fields.options) & CURSOR_WITH_HOLD ? STATEFUL_SESSION : SESSION
    case 'TransactionStmt':
      return transactionPart(fields)
    default:
      return SESSION_STATEMENTS[tag] ?? { kind: 'write' }
  }
}

/**
 * Whether a SET statement is SET TRANSACTION, which leaves no setting on the connection. SET SESSION CHARACTERISTICS
 * AS TRANSACTION does, and has the same node type.
 */
function isSetTransaction({ kind, name }: Fields): boolean {
  return kind === 'VAR_SET_MULTI' && name !== 'SESSION CHARACTERISTICS'
}

function transactionPart(fields: Fields): Part {
  switch (fields.kind) {
    case 'TRANS_STMT_BEGIN':
    case 'TRANS_STMT_START':
      return { kind: 'begin', transactionAfter: 'open', modes: modesOf(fields.options) }
    case 'TRANS_STMT_COMMIT':
    case 'TRANS_STMT_ROLLBACK':
    case 'TRANS_STMT_PREPARE': {
      const transactionAfter = fields.chain === true ? 'open' : 'closed'
      return { kind: 'end', transactionAfter, commits: fields.kind !== 'TRANS_STMT_ROLLBACK' }
    }
    case 'TRANS_STMT_SAVEPOINT':
    case 'TRANS_STMT_RELEASE':
    case 'TRANS_STMT_ROLLBACK_TO':
      return SESSION
    default:
      // COMMIT PREPARED and ROLLBACK PREPARED end another transaction, not the one on this connection.
      return { kind: 'write' }
  }
}

function modesOf(options: unknown): TransactionModes {
  return list(options).map(modeOf).reduce(joinModes, {})
}

function modeOf(option: unknown): TransactionModes {
  const { defname, arg } = nodeOf(option, 'DefElem') ?? {}
  if (defname === 'transaction_isolation') return { isolation: String(constant(arg, 'sval')) }
  return defname === 'transaction_read_only' ? { readOnly: nodeOf(nodeOf(arg, 'A_Const'), 'ival')?.ival === 1 } : {}
}
