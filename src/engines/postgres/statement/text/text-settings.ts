/** Finds what a parsed SQL text depends on and which settings it changes by itself, without the code that it reaches. */
import type { DataAccess } from '../../../sql/statement/classified.ts'
import type { Fields } from '../parser/parser.ts'
import { argumentsOf, builtInName, constant, isFields, list, nodeOf, strings, text } from '../parser/tree.ts'
import { STATEFUL } from './builtins.ts'
import { useOfColumn, useOfFunction, useOfString, useOfWholeRow } from './dependencies.ts'
import {
  changing,
  joined,
  LEAVES_ANYTHING,
  NO_USE,
  OF_TRANSACTION,
  reading,
  type SessionUse,
  settingName,
  USES_START_TIME,
} from './session-use.ts'
import type { SettingChange } from './statement.ts'

export class TextSettings {
  readonly #sets: { readonly change: SettingChange; readonly at: number }[] = []
  /** How many of `#sets` belong to earlier statements. */
  #earlier = 0
  /** The tables whose whole rows depend on something, by their aliases. */
  readonly #tables = new Map<string, SessionUse>()
  /** The names that may stand for a whole row. `*` stands for that of every table. */
  readonly #wholeRows = new Set<string>()
  #use: SessionUse = NO_USE

  get use(): SessionUse {
    const shown = [...this.#tables].filter(([alias]) => this.#wholeRows.has(alias) || this.#wholeRows.has('*'))
    return shown.reduce((all, [, use]) => joined(all, use), this.#use)
  }

  /** In the order of the text. */
  get sets(): SettingChange[] {
    return this.#sets.map(({ change }) => change)
  }

  /** Call it before the nodes of each statement. A SET inside another statement, such as ALTER ROLE, does not run. */
  noteStatement(statement: Fields): void {
    this.#earlier = this.#sets.length
    const shown = nodeOf(statement, 'VariableShowStmt')
    if (shown !== undefined) this.#add(reading(shown.name === 'all' ? undefined : settingName(text(shown.name))))
    const set = nodeOf(statement, 'VariableSetStmt')
    if (set === undefined) return
    this.#add(OF_TRANSACTION)
    for (const change of changesBy(set)) this.#noteChange(change, 0, !change.isLocal)
  }

  noteNode(node: Fields): void {
    if (node.funcname !== undefined) this.#noteCall(node)
    if (node.fields !== undefined) this.#noteColumn(list(node.fields))
    if (typeof node.relname === 'string') this.#noteTable(node.relname, node.alias)
    this.#add(useOfString(text(constant(node, 'sval'))))
    if (typeof node.op === 'string' && /^SVFOP_.*(DATE|TIME)/.test(node.op)) this.#add(USES_START_TIME)
  }

  /** `(value).name` may call the function `name`. */
  noteField(name: string): void {
    if (name === 'current_setting') this.#add(reading(undefined))
    this.#add(joined(useOfFunction(name), useOfColumn(name)))
  }

  #noteColumn(parts: readonly unknown[]): void {
    const names = strings(parts)
    for (const name of names) this.#add(useOfColumn(name))
    const endsWithStar = names.length < parts.length
    if (endsWithStar || names.length === 1) this.#wholeRows.add(names.at(-1) ?? '*')
  }

  #noteTable(name: string, alias: unknown): void {
    const use = useOfWholeRow(name)
    if (use !== NO_USE) this.#tables.set(isFields(alias) ? text(alias.aliasname) : name, use)
  }

  #noteCall(call: Fields): void {
    const name = builtInName(call.funcname)
    const [setting, , isLocal] = argumentsOf(call.args, ['setting_name', 'new_value', 'is_local'])
    if (name === 'current_setting') this.#add(reading(constantName(setting)))
    // It only takes locks away. Pools send it when they take a connection back.
    if (name === 'pg_advisory_unlock_all') return
    // Only with one argument does it count from today.
    if (name === 'age' && list(call.args).length === 2) return
    // Some of these belong to extensions, which can be installed in any schema.
    this.#add(STATEFUL.has(strings(call.funcname).at(-1) ?? '') ? LEAVES_ANYTHING : useOfFunction(name))
    if (name !== 'set_config') return
    const parameter = nodeOf(uncast(setting), 'ParamRef')?.number
    const change = { name: constantName(setting), isLocal: isTrue(isLocal), ...(typeof parameter === 'number' && { parameter }) }
    this.#noteChange(change, Number(call.location ?? 0), change.name === undefined && !change.isLocal)
  }

  #noteChange(change: SettingChange, at: number, counts: boolean): void {
    // The tree is not walked in the order of the text.
    const later = this.#sets.findIndex((each, index) => index >= this.#earlier && each.at > at)
    this.#sets.splice(later < 0 ? this.#sets.length : later, 0, { change, at })
    this.#add(counts || change.name === 'seed' ? changing(change.name) : OF_TRANSACTION)
  }

  #add(use: SessionUse): void {
    this.#use = joined(this.#use, use)
  }
}

function changesBy({ kind, name, args, is_local }: Fields): SettingChange[] {
  if (kind === 'VAR_RESET_ALL') return [{ name: undefined, isLocal: false, isAll: true }]
  const isLocal = is_local === true
  if (kind === 'VAR_RESET' || kind === 'VAR_SET_DEFAULT') return [{ name: settingName(text(name)), isLocal, isReset: true }]
  if (kind !== 'VAR_SET_MULTI') return [{ name: settingName(text(name)), isLocal }]
  if (name !== 'SESSION CHARACTERISTICS') return []
  return list(args).map(each => ({ name: `default_${text(nodeOf(each, 'DefElem')?.defname)}`, isLocal }))
}

/** Takes away casts that change no value. PostgreSQL writes one behind each string of a view or a policy. */
function uncast(value: unknown): unknown {
  for (let inner = value; ;) {
    const cast = nodeOf(inner, 'TypeCast')
    const type = isFields(cast?.typeName) ? cast.typeName : {}
    if (type.typmods !== undefined || !/^(text|varchar|bool)$/.test(builtInName(type.names))) return inner
    inner = cast?.arg
  }
}

const isTrue = (value: unknown) => constant(uncast(value), 'boolval') === true

/** No setting is called `''` or `'now'`. The proxy puts these in place of strings that it has taken out. */
function constantName(value: unknown): string | undefined {
  const name = constant(uncast(value), 'sval')
  return typeof name !== 'string' || name === '' || name === 'now' ? undefined : settingName(name)
}

/** These have the effect of SET TRANSACTION, or outlast the transaction. */
const NOT_LOCAL = /^(transaction_(isolation|read_only|deferrable)|seed)$/
/** A cast to another type may run code of the application, or depend on the time. */
const PLAIN_TYPE = /^(text|varchar|bpchar|name|bool|int[248]|numeric|uuid|jsonb?)$/
const PLAIN_SELECT = /^(targetList|fromClause|limitOption|op)$/

/** See `Statement.onlySetsLocally`. */
export function onlySetsLocally(statements: readonly Fields[], sets: readonly SettingChange[]): boolean {
  if (sets.length === 0 || sets.some(({ name = '', isLocal }) => !isLocal || NOT_LOCAL.test(name))) return false
  return statements.every(statement => {
    const set = nodeOf(statement, 'VariableSetStmt')
    if (set !== undefined) return set.kind !== 'VAR_SET_MULTI'
    return selectsOnly(statement, value => isPlainCall(value, /^set_config$/))
  })
}

/**
 * Not DECLARE, FETCH and SET CONSTRAINTS, which may run queries or triggers. Nor LISTEN: earlier commits bring no
 * notification, so the next read must see them.
 */
const OF_SESSION = /^(Variable(Set|Show)|Prepare|Deallocate|Unlisten|Discard|Load|ClosePortal)Stmt$/
const WITHOUT_END = /^TRANS_STMT_(BEGIN|START|SAVEPOINT|RELEASE|ROLLBACK_TO)$/
/** Taking a lock is not among them: it tells that the last holder has committed. */
const SESSION_FUNCTION = /^(set_config|current_setting|setseed|pg_advisory_unlock(_shared|_all)?|hashtext(extended)?)$/

/** Whether the statement touches no row and takes no lock. */
export function onlyChangesSession(statement: Fields): boolean {
  const control = nodeOf(statement, 'TransactionStmt')
  if (control !== undefined) return WITHOUT_END.test(text(control.kind))
  const isCall = (value: unknown) => isPlainCall(value, SESSION_FUNCTION, isSessionValue)
  return OF_SESSION.test(Object.keys(statement)[0] ?? '') || selectsOnly(statement, isCall)
}

/** FETCH and SET CONSTRAINTS only continue an earlier statement of their transaction, and that one counts if it may write. */
const WITHOUT_WRITE = /^(Listen|Lock|Fetch|ConstraintsSet)Stmt$/
const LOCK_FUNCTION = /^pg_(try_)?advisory_(xact_)?lock(_shared)?$/

export function dataAccessOf(statements: readonly Fields[]): DataAccess {
  if (statements.every(onlyChangesSession)) return 'none'
  return statements.every(changesNoData) ? 'reads' : 'may-write'
}

function changesNoData(statement: Fields): boolean {
  if (onlyChangesSession(statement) || WITHOUT_WRITE.test(Object.keys(statement)[0] ?? '')) return true
  return selectsOnly(statement, value => isPlainCall(value, LOCK_FUNCTION, isSessionValue))
}

function isSessionValue(value: unknown): boolean {
  return isPlainValue(value) || isPlainCall(value, SESSION_FUNCTION)
}

/** Whether the statement is a SELECT of such values, from no table. */
function selectsOnly(statement: Fields, isAllowed: (value: unknown) => boolean): boolean {
  const select = nodeOf(statement, 'SelectStmt')
  if (select === undefined || !Object.keys(select).every(key => PLAIN_SELECT.test(key))) return false
  const values = list(select.targetList).map(target => nodeOf(target, 'ResTarget')?.val)
  return values.length > 0 && values.every(isAllowed) && list(select.fromClause).every(isElements)
}

/** `json_array_elements($1::json)` or `unnest($1::text[], $2::text[])` in FROM. */
function isElements(from: unknown): boolean {
  const [only, ...others] = list(nodeOf(from, 'RangeFunction')?.functions)
  return others.length === 0 && isPlainCall(list(nodeOf(only, 'List')?.items)[0], /^(jsonb?_array_elements|unnest)$/)
}

function isPlainCall(value: unknown, name: RegExp, isArgument = isPlainValue): boolean {
  const call = nodeOf(value, 'FuncCall')
  if (call === undefined || !Object.keys(call).every(key => /^(funcname|args|funcformat|location)$/.test(key))) return false
  return name.test(builtInName(call.funcname)) && list(call.args).every(isArgument)
}

/** A constant, a parameter, or a part of an element from FROM, perhaps with casts. */
function isPlainValue(value: unknown): boolean {
  for (let inner = value; ;) {
    const [cast, part] = [nodeOf(inner, 'TypeCast'), nodeOf(inner, 'A_Expr')]
    if (isFields(cast?.typeName) && PLAIN_TYPE.test(builtInName(cast.typeName.names))) inner = cast.arg
    else if (part !== undefined && builtInName(part.name) === '->>' && nodeOf(part.rexpr, 'A_Const')) inner = part.lexpr
    else return (nodeOf(inner, 'A_Const') ?? nodeOf(inner, 'ParamRef')) !== undefined || isBareColumn(inner)
  }
}

const isBareColumn = (value: unknown) => list(nodeOf(value, 'ColumnRef')?.fields).length === 1
