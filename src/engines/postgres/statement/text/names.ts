/** Finds the functions, operators, relations and types that a parsed SQL statement names. */

import type { Fields } from '../parser/parser.ts'
import { argumentsOf, constant, isFields, list, strings, text } from '../parser/tree.ts'
import { STATEFUL } from './builtins.ts'
import { isComparedSetting } from './compared-settings.ts'
import { READING_SETTINGS } from './search-path.ts'
import type { Name, Target } from './statement.ts'
import { TextSettings } from './text-settings.ts'

/** Names without repetition, in no particular order. */
class NameSet {
  readonly #names = new Map<string, Name>()

  add(name: Name): void {
    this.#names.set(`${name.schema ?? ''}\0${name.name}\0${name.args ?? ''}`, name)
  }

  list(): Name[] {
    return [...this.#names.values()]
  }
}

/** The WITH queries that a name can refer to, innermost first. */
type Scope = { readonly name: string; readonly outer: Scope } | undefined

/**
 * The parser's node types that a pure read may have. A statement with any other type is not a pure read. So a kind of
 * statement that a future PostgreSQL adds does not count as a read.
 */
const READING: ReadonlySet<string> = new Set(
  [
    'SelectStmt ResTarget ColumnRef ParamRef A_Const A_Star A_Expr A_Indirection A_Indices A_ArrayExpr RowExpr List String',
    'Integer Float Boolean BitString TypeCast CollateClause CollateExpr BoolExpr NullTest BooleanTest CaseExpr CaseWhen',
    'CoalesceExpr MinMaxExpr SQLValueFunction NamedArgExpr FuncCall SubLink GroupingFunc GroupingSet SortBy WindowDef',
    'RangeVar RangeSubselect RangeFunction RangeTableFunc RangeTableFuncCol RangeTableSample JoinExpr Alias ColumnDef',
    'TypeName CommonTableExpr XmlExpr XmlSerialize JsonFormat JsonReturning JsonValueExpr JsonIsPredicate JsonBehavior',
    'JsonOutput JsonArgument JsonFuncExpr JsonTablePathSpec JsonTable JsonTableColumn JsonKeyValue JsonParseExpr',
    'JsonScalarExpr JsonSerializeExpr JsonObjectConstructor JsonArrayConstructor JsonArrayQueryConstructor',
    'JsonAggConstructor JsonObjectAgg JsonArrayAgg DefElem',
  ].flatMap(line => line.split(' ')),
)

const WRITING = /^(Insert|Update|Delete|Merge)Stmt$/

/**
 * Collects the names in parse trees: functions, operators, relations and types. Tidemark then looks them up in the
 * catalog.
 *
 * The collector looks for certain fields in every node. So it finds a function call wherever the grammar allows one.
 * It walks the tree without recursion, so deep nesting cannot overflow the call stack.
 */
export class NameCollector {
  readonly functions = new NameSet()
  readonly operators = new NameSet()
  readonly relations = new NameSet()
  readonly types = new NameSet()
  readonly attributes = new Set<string>()
  readonly fields = new Set<string>()
  /**
   * The relations that the statements write. The target of a write is always a relation, even if a WITH query has the
   * same name.
   */
  readonly targets: Target[] = []
  showsLocks = false
  /** The node types that were found, and that a pure read cannot have. */
  readonly otherNodes = new Set<string>()
  leavesState = false
  /** `Statement` describes this field and the next two. */
  changesReading = false
  showsSettings = false
  prepared: string | undefined
  readonly settings = new TextSettings()
  /** Whether a temporary object is made or named. */
  usesTemporary = false
  hasParameters = false

  readonly #pending: { readonly value: unknown; readonly scope: Scope }[] = []
  /** Each `relation.name` of the statement, and each function in its FROM. */
  readonly #selected: string[][] = []
  readonly #scalars: Fields[] = []

  collect(tree: Fields): void {
    this.settings.noteStatement(tree)
    this.#pending.push({ value: tree, scope: undefined })
    for (let next = this.#pending.pop(); next !== undefined; next = this.#pending.pop()) {
      const { value, scope } = next
      if (Array.isArray(value)) for (const each of value) this.#pending.push({ value: each, scope })
      else if (isFields(value)) this.#visit(value, scope)
    }
    this.#noteCallsOnScalars()
  }

  #visit(node: Fields, outer: Scope): void {
    const scope = isFields(node.withClause) ? this.#enter(node.withClause, outer) : outer
    this.#note(node, scope)
    this.settings.noteNode(node)
    for (const [key, value] of Object.entries(node)) {
      if (key === 'withClause') continue
      if (/^[A-Z]/.test(key) && !READING.has(key)) this.#noteOtherNode(key, value)
      this.#pending.push({ value, scope })
    }
  }

  /**
   * Adds the queries of a WITH clause to the nodes to visit. Each query can refer to those before it, or with
   * RECURSIVE to all. Returns the queries that the statement behind the clause can refer to: all of them.
   */
  #enter(clause: Fields, outer: Scope): Scope {
    const queries = list(clause.ctes).map(each => (isFields(each) && isFields(each.CommonTableExpr) ? each.CommonTableExpr : {}))
    const scopes: Scope[] = [outer]
    for (const query of queries) scopes.push({ name: text(query.ctename), outer: scopes.at(-1) })
    const all = scopes.at(-1)
    queries.forEach((query, index) => {
      this.#pending.push({ value: query, scope: clause.recursive === true ? all : scopes[index] })
    })
    return all
  }

  #note(node: Fields, scope: Scope): void {
    if (typeof node.relname === 'string') this.#noteRelation(node, scope)
    if (node.funcname !== undefined) this.#noteFunction(node)
    // RESET ALL has no name.
    if (typeof node.kind === 'string' && node.kind.startsWith('VAR_')) this.#noteSetting(node.name)
    if (node.names !== undefined) this.#noteNamed(this.types, node.names)
    if (typeof node.kind === 'string' && node.kind.startsWith('AEXPR_')) this.#noteExpression(node.kind, node)
    if (node.operName !== undefined) this.#noteNamed(this.operators, node.operName, 2)
    if (node.useOp !== undefined) this.#noteNamed(this.operators, node.useOp, 2)
    if (comparesByEquality(node)) this.operators.add({ schema: undefined, name: '=', args: 2 })
    // `relation.name` is a column, or a call of function `name` with the row. `(expression).name` is a field or a
    // call, too.
    if (node.fields !== undefined) {
      const parts = strings(node.fields)
      if (parts.includes('xmax')) this.showsLocks = true
      for (const part of parts.slice(1)) this.attributes.add(part)
      if (parts.length === 2) this.#selected.push(parts)
    }

    if (node.indirection !== undefined) for (const part of strings(node.indirection)) this.#noteField(part)
    if (isFields(node.RangeFunction)) this.#scalars.push(node.RangeFunction)
    if (node.ParamRef !== undefined) this.hasParameters = true
    if (node.intoClause !== undefined) this.otherNodes.add('IntoClause')
  }

  #noteField(name: string): void {
    this.fields.add(name)
    this.settings.noteField(name)
    if (STATEFUL.has(name)) this.leavesState = true
    if (name === 'xmax') this.showsLocks = true
  }

  /**
   * A function in FROM may return a scalar. Then `alias.name` may call any function or cast that takes one argument, as
   * `(alias).name` does. Without an alias, PostgreSQL derives one from the expression.
   */
  #noteCallsOnScalars(): void {
    for (const { alias, coldeflist } of this.#scalars.splice(0)) {
      if (coldeflist !== undefined) continue
      const { aliasname, colnames } = isFields(alias) ? alias : ({} as Fields)
      const columns = strings(colnames)
      for (const [relation, name = ''] of this.#selected)
        if ((aliasname ?? relation) === relation && !columns.includes(name)) this.#noteField(name)
    }
    this.#selected.length = 0
  }

  #noteOtherNode(tag: string, node: unknown): void {
    this.otherNodes.add(tag)
    if (tag === 'DiscardStmt') this.changesReading = true
    if (tag === 'VariableShowStmt') this.showsSettings = true
    if (tag === 'TransactionStmt' && isFields(node) && typeof node.gid === 'string') this.prepared = node.gid
    if (!WRITING.test(tag) || !isFields(node) || !isFields(node.relation)) return
    const { relname, schemaname } = node.relation
    const schema = typeof schemaname === 'string' ? schemaname : undefined
    this.targets.push({ schema, name: text(relname), inserts: tag === 'InsertStmt' && !updatesOnConflict(node) })
  }

  #noteRelation(node: Fields, scope: Scope): void {
    const name = text(node.relname)
    const schema = typeof node.schemaname === 'string' ? node.schemaname : undefined
    if (node.relpersistence === 't') this.leavesState = this.usesTemporary = true
    for (let query = scope; schema === undefined && query !== undefined; query = query.outer) if (query.name === name) return
    this.#add(this.relations, { schema, name })
  }

  #noteFunction(call: Fields): void {
    const name = this.#noteNamed(
      this.functions,
      call.funcname,
      list(call.args).length + list(call.agg_order).length * Number(call.agg_within_group === true),
    )

    if (name === 'set_config') {
      const [setting, , isLocal] = argumentsOf(call.args, ['setting_name', 'new_value', 'is_local'])
      this.#noteSetting(constant(setting, 'sval'))
      if (constant(isLocal, 'boolval') !== true) this.leavesState = true
    }

    if (name === 'current_setting') {
      const [setting] = argumentsOf(call.args, ['setting_name'])
      this.showsSettings ||= !isComparedSetting(String(constant(setting, 'sval') ?? ''))
    }

    if (STATEFUL.has(name)) this.leavesState = true
  }

  /** `name`: the setting that is changed, if the text tells it. */
  #noteSetting(name: unknown): void {
    if (typeof name !== 'string' || READING_SETTINGS.has(name.toLowerCase())) this.changesReading = true
  }

  #noteExpression(kind: string, { name, lexpr }: Fields): void {
    if (!kind.includes('BETWEEN')) this.#noteNamed(this.operators, name, lexpr === undefined ? 1 : 2)
    else for (const each of ['<', '<=', '>', '>=']) this.operators.add({ schema: undefined, name: each, args: 2 })
  }

  #noteNamed(set: NameSet, parts: unknown, args?: number): string {
    const [name = '', schema] = strings(parts).reverse()
    this.#add(set, { schema, name, args })
    return name
  }

  #add(set: NameSet, name: Name): void {
    set.add(name)
    if (name.schema !== undefined && isTemporarySchema(name.schema)) this.leavesState = this.usesTemporary = true
  }
}

/** Whether a schema holds the temporary tables of one connection: `pg_temp`, or its real name, such as `pg_temp_3`. */
export const isTemporarySchema = (schema: string): boolean => /^pg_temp(_\d+)?$/.test(schema)

function updatesOnConflict({ onConflictClause: clause }: Fields): boolean {
  return clause !== undefined && !(isFields(clause) && clause.action === 'ONCONFLICT_NOTHING')
}

/**
 * Whether a parse node compares with `=` although the text does not show it: USING, NATURAL JOIN, `CASE a WHEN b`, IN
 * with a subquery, or CYCLE.
 */
function comparesByEquality(node: Fields): boolean {
  const joins = node.usingClause !== undefined || node.isNatural === true
  const simpleCase = node.arg !== undefined && node.args !== undefined
  const inQuery = node.subLinkType === 'ANY_SUBLINK' && node.operName === undefined
  return joins || simpleCase || inQuery || node.cycle_col_list !== undefined
}
