/** Answers a statement in the server's place. */
import type { Step } from '../backend/step.js'
import { LAST, type Shape } from '../sql/shape.js'
import * as wire from '../wire/index.js'
import { BACK, FRONT } from '../wire/index.js'
import type { Request } from './request-reader.js'

/**
 * Finds the first statement of a request, if the proxy may know its answer. `length` counts its steps: JDBC sends BEGIN
 * and the first read with one Sync. Steps that close other statements may come first.
 */
export function leadingStatement(
  request: Request,
  isTaken: (name: string) => boolean,
): { shape: Shape; length: number } | undefined {
  let shape: Shape | undefined
  for (let at = 0; at < request.length; at++) {
    const step = request[at]!
    const { type, name, portal } = step
    if (type === FRONT.close && shape === undefined) continue
    shape ??= step.shape
    if (shape?.tag === undefined || step.shape !== shape || portal) return undefined
    if (type === FRONT.parse && name && isTaken(name)) return undefined
    if (type === FRONT.query || type === FRONT.execute) return { shape, length: at + 1 }
  }
  return undefined
}

const NO_PARAMETERS = wire.message(BACK.parameterDescription, wire.int16(0))
const COLUMNS = wire.rowDescription([LAST])
const PLAIN = new Map([
  [FRONT.parse, wire.message(BACK.parseComplete)],
  [FRONT.bind, wire.message(BACK.bindComplete)],
  [FRONT.close, wire.message(BACK.closeComplete)],
])

/** The answer to a step, without ReadyForQuery. `value`: for SHOW. */
export function answerTo({ type, name, shape }: Step, value: string | undefined): Buffer[] {
  const plain = PLAIN.get(type)
  if (plain !== undefined) return [plain]
  if (type === FRONT.describe) {
    return [...(name === undefined ? [] : [NO_PARAMETERS]), value === undefined ? wire.message(BACK.noData) : COLUMNS]
  }
  const rows = value === undefined ? [] : [...(type === FRONT.query ? [COLUMNS] : []), wire.dataRow([wire.wireText(value)])]
  return [...rows, wire.commandComplete(shape!.tag!)]
}
