/** Finds the names and values in a text that does nothing but make constant settings for its session. */
import type { Fields } from '../parser/parser.ts'
import { builtInName, constant, isFields, list, nodeOf, text } from '../parser/tree.ts'

/** A string, or the number of the parameter that holds it: 1 for `$1`. */
export type Operand = string | number

/** The arguments that `set_config` needs to make the setting. The value `null` is RESET. */
export type ConstantSetting = readonly [name: Operand, value: Operand | null]

/** PostgreSQL's mask for the fields HOUR TO MINUTE of an interval. */
const HOUR_TO_MINUTE = '3072'

/** In the order of the text. `undefined`: the text does something else, too. */
export function constantSettings(statements: readonly Fields[]): readonly ConstantSetting[] | undefined {
  const settings = statements.flatMap(statement => {
    const set = nodeOf(statement, 'VariableSetStmt')
    if (set !== undefined) return [ofSet(set)]
    const select = nodeOf(statement, 'SelectStmt')
    const isBare = select?.targetList !== undefined && Object.keys(select).every(key => /^(targetList|limitOption|op)$/.test(key))
    return isBare ? list(select.targetList).map(target => ofCall(nodeOf(target, 'ResTarget')?.val)) : [undefined]
  })
  return settings.length > 0 && settings.every(each => each !== undefined) ? settings : undefined
}

/** The values of a list are joined without quotes, as for `DateStyle`. In `search_path`, each value is one schema's name. */
function ofSet({ kind, name, args, is_local }: Fields): ConstantSetting | undefined {
  if (is_local === true) return undefined
  if (kind === 'VAR_RESET' || kind === 'VAR_SET_DEFAULT') return [text(name), null]
  const values = list(args).map(each => literalOf(each) ?? offsetOf(each))
  if (kind !== 'VAR_SET_VALUE' || !values.every(value => value !== undefined)) return undefined

  const items = /^search_path$/i.test(text(name)) ? values.map(schema => `"${schema.replaceAll('"', '""')}"`) : values
  return [text(name), items.join(', ')]
}

function ofCall(node: unknown): ConstantSetting | undefined {
  const call = nodeOf(node, 'FuncCall')
  if (builtInName(call?.funcname) !== 'set_config') return undefined
  const args = list(call!.args)
  const [name, value] = args.map(operandOf)
  // The parse tree leaves out `false`, as it does 0.
  const isLocal = nodeOf(nodeOf(args[2], 'A_Const'), 'boolval')
  return name === undefined || value === undefined || isLocal === undefined || isLocal.boolval ? undefined : [name, value]
}

function operandOf(node: unknown): Operand | undefined {
  const cast = nodeOf(node, 'TypeCast')
  const inner = isFields(cast?.typeName) && builtInName(cast.typeName.names) === 'text' ? cast.arg : node
  return (nodeOf(inner, 'ParamRef')?.number as number | undefined) ?? literalOf(inner)
}

function literalOf(node: unknown): string | undefined {
  const { sval, fval, ival } = nodeOf(node, 'A_Const') ?? {}
  if (isFields(ival)) return String(ival.ival ?? 0)
  return isFields(sval) ? text(sval.sval) : isFields(fval) ? text(fval.fval) : undefined
}

/** `SET TIME ZONE INTERVAL '+02:00' HOUR TO MINUTE`, as Sequelize sends it. */
function offsetOf(node: unknown): string | undefined {
  const cast = nodeOf(node, 'TypeCast')
  const offset = text(constant(cast?.arg, 'sval'))
  const keepsMinutes = list(nodeOf(cast, 'typeName')?.typmods).every(each => literalOf(each) === HOUR_TO_MINUTE)
  return keepsMinutes && /^[+-]?\d\d?:\d\d$/.test(offset) ? `INTERVAL '${offset}'` : undefined
}
