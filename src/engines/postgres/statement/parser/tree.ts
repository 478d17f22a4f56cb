/** Reads the nodes of a parse tree. */
import type { Fields } from './parser.ts'

export function isFields(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

/** The fields of `value`, if it is a node of this type. */
export function nodeOf(value: unknown, type: string): Fields | undefined {
  return isFields(value) && isFields(value[type]) ? value[type] : undefined
}

export function list(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : []
}

export function text(value: unknown): string {
  return typeof value === 'string' ? value : ''
}

/** The names in a list of parse nodes. Leaves out other elements, such as subscripts and `*`. */
export function strings(value: unknown): string[] {
  return list(value).flatMap(each => (isFields(each) && isFields(each.String) ? [text(each.String.sval)] : []))
}

/** The name in a list of parse nodes, if it has no schema or the schema `pg_catalog`. Otherwise empty. */
export function builtInName(parts: unknown): string {
  const [name = '', schema = 'pg_catalog'] = strings(parts).reverse()
  return schema === 'pg_catalog' ? name : ''
}

/**
 * The arguments of a function call, in the order of the parameters in `names`. Also finds arguments that the call
 * gives by name (`is_local => true`).
 */
export function argumentsOf(args: unknown, names: readonly string[]): unknown[] {
  const given = list(args)
  const named = given.map(each => nodeOf(each, 'NamedArgExpr'))
  return names.map((name, index) => named.find(each => each?.name === name)?.arg ?? given[index])
}

/** The value of a parse node that is a constant: a string (`sval`) or a boolean (`boolval`). `undefined` for any other node. */
export function constant(value: unknown, kind: 'sval' | 'boolval'): unknown {
  return nodeOf(nodeOf(value, 'A_Const'), kind)?.[kind]
}
