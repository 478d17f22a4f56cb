/** Recognizes DDL for temporary objects, which no other connection sees. Sequelize's `findOrCreate` sends it for each new row. */

import type { Fields } from '../parser/parser.ts'
import { isFields, list, nodeOf, strings, text } from '../parser/tree.ts'
import { isTemporarySchema } from './names.ts'

/** Whether the text alone shows that a statement changes only temporary objects. A plain `DROP TABLE name` does not. */
export function isTemporaryDdl(statement: Fields): boolean {
  const [tag, fields] = Object.entries(statement)[0] ?? []
  if (!isFields(fields)) return false

  switch (tag) {
    case 'CreateStmt':
    case 'IndexStmt':
    case 'AlterTableStmt':
      return isTemporaryRelation(fields.relation)
    case 'ViewStmt':
      return isTemporaryRelation(fields.view)
    case 'CreateSeqStmt':
      return isTemporaryRelation(fields.sequence)
    case 'CreateTableAsStmt':
      return isFields(fields.into) && isTemporaryRelation(fields.into.rel)
    case 'SelectStmt':
      return isFields(fields.intoClause) && isTemporaryRelation(fields.intoClause.rel)
    case 'CreateFunctionStmt':
      return isTemporaryName(fields.funcname)
    case 'DropStmt':
      return dropsOnlyTemporary(fields)
    default:
      return false
  }
}

/** The name of another kind of object, such as a trigger, may be qualified by its table instead of a schema. */
const IN_SCHEMA = /^OBJECT_(TABLE|VIEW|INDEX|SEQUENCE|FUNCTION|PROCEDURE|ROUTINE)$/

/** CASCADE may reach a permanent object, such as a trigger that calls a temporary function. */
function dropsOnlyTemporary({ removeType, behavior, objects }: Fields): boolean {
  const names = list(objects).map(each => nodeOf(each, 'ObjectWithArgs')?.objname ?? nodeOf(each, 'List')?.items)
  return IN_SCHEMA.test(text(removeType)) && behavior !== 'DROP_CASCADE' && names.every(isTemporaryName)
}

function isTemporaryRelation(relation: unknown): boolean {
  return isFields(relation) && (relation.relpersistence === 't' || isTemporarySchema(text(relation.schemaname)))
}

function isTemporaryName(parts: unknown): boolean {
  return isTemporarySchema(strings(parts).at(-2) ?? '')
}
