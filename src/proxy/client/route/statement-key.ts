/** Names a request's statements without their values, which drivers such as psycopg2 write into the text. */
import type { Shape } from '../../sql/shape.ts'
import type { Request } from '../state/request-reader.ts'
import { startsStatement } from './primary-request.ts'

const LITERAL_OR_COMMENT = /'[^']*'|\$?\b\d+|\/\*[^*]*\*\//g
const LIST = /\?[?,\s]*/g
/** The key only routes, so a collision of long statements does no harm. */
const MAX_LENGTH = 4_000

const keys = new WeakMap<Shape, string>()

export function statementKey(request: Request): string {
  let key = ''
  for (const step of request) {
    if (step.shape !== undefined && startsStatement(step) && key.length < MAX_LENGTH) key += keyOf(step.shape)
  }
  return key
}

function keyOf(shape: Shape): string {
  const key = keys.get(shape) ?? shape.statements.join().replace(LITERAL_OR_COMMENT, '?').replace(LIST, '?').slice(0, MAX_LENGTH)
  keys.set(shape, key)
  return key
}
