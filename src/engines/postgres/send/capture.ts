/**
 * Captures the position of a commit: asks the primary for its log position after each write. Later reads of the
 * session need a server that has reached this position. (This is rule 2 in `ARCHITECTURE.md`.)
 *
 * The question for the position follows the write in the same pipeline, and each is a request of its own (it ends
 * with a Sync message). So the server takes up the question only after the write's transaction has ended, and the
 * position includes the commit record. A question before the commit could get a position in front of that record.
 * Most single writes have a cheaper way to the same order: see `capture-in-request.ts`.
 *
 * The answer is the insert position, not the flush position. With `synchronous_commit = off`, a COMMIT returns before
 * its record is flushed. The flush position would then lie in front of that record. Any single transaction can use
 * that setting.
 */
import { Position } from '../../../core/position/position.js'
import type { Lease } from '../connections/lease.js'
import { fitsOneRequest, writeInOneRequest } from '../driver/capture-in-request.js'
import { type Captured, sendCapture, type WriteCallback } from '../driver/capture-query.js'
import { type Answer, type Connection, pipelined, type QueryInput, send } from '../driver/driver.js'
import type { OneStatement } from '../driver/send-as-one.js'
import { endOfLastRecord, parseLsn } from '../server/lsn.js'
import type { PositionRow } from '../server/position-query.js'
import type { Classified } from '../statement/classified.js'
import type { Statement } from '../statement/index.js'
import { sendGuarded } from './guard.js'
import { settle, writeThroughPooler } from './pooled-writes.js'

/**
 * Converts the log position that the server gave for a commit into a `Position`. It includes everything that was
 * committed on this connection so far. `undefined` if the server gave no valid one, or is not a primary.
 */
export function capturedPosition(captured: Captured, lease: Lease): Position | undefined {
  if (captured === undefined || lease.writes === undefined) return undefined
  try {
    return Position.at(lease.writes, endOfLastRecord(parseLsn(captured), lease.identity))
  } catch {
    return undefined
  }
}

/**
 * Sends a statement, and in the same round trip asks for the log position behind it. Calls back once, with both
 * answers.
 */
export function sendWithCapture(
  connection: Connection,
  input: QueryInput,
  values: readonly unknown[] | undefined,
  callback: WriteCallback,
): void {
  let answer: Answer | undefined
  pipelined(connection, input, restore => {
    send(connection, input, values, (error, result) => {
      answer = error ? { error } : { result }
    })
    sendCapture(connection, captured => {
      restore()
      // If the connection breaks, the driver fails the statement first, and then the question for the position.
      callback(answer ?? { error: new Error('the statement was not answered') }, captured)
    })
  })
}

/** Sends a statement to the primary and asks for the log position behind it, in the cheapest way that is sound here. */
export function writeWithCapture(
  lease: Lease,
  input: QueryInput,
  values: readonly unknown[] | undefined,
  classified: Classified,
  callback: WriteCallback,
): void {
  const { connection } = lease
  const inTwoRequests = () => sendWithCapture(connection, input, values, callback)
  if (lease.pooler) writeThroughPooler(lease, input, values, classified.statement, callback)
  else if (!fitsOneRequest(connection, input, values, classified)) inTwoRequests()
  else writeInOneRequest(connection, input, values, callback, inTwoRequests)
}

/**
 * Sends a statement. With `capture` it also asks for the log position behind the statement. `convert` gets both
 * answers, also if they are errors. Resolves to the return value of `convert`, and never rejects.
 */
export function sendStatement<T>(
  lease: Lease,
  input: QueryInput,
  values: readonly unknown[] | undefined,
  classified: Classified,
  capture: boolean,
  convert: (answer: Answer, captured: Captured) => T,
): Promise<T> {
  return new Promise(resolve => {
    const both = (answer: Answer, captured: Captured) => resolve(convert(answer, captured))
    if (capture) writeWithCapture(lease, input, values, classified, both)
    else send(lease.connection, input, values, (error, result) => resolve(convert(error ? { error } : { result }, undefined)))
  })
}

/** As {@link sendStatement}, for a read whose effects the server undoes (`guard.ts`). */
export function sendReadOnly<T>(
  lease: Lease,
  read: OneStatement,
  statement: Statement,
  capture: boolean,
  convert: (answer: Answer, captured: Captured) => T,
): Promise<T> {
  return new Promise(resolve => {
    const both = (answer: Answer, captured: Captured) => resolve(convert(answer, captured))
    sendGuarded(lease, [read], capture ? [[lease.questions.position]] : [], statement, ([answer, said]) => {
      if (said === undefined) both(answer!, undefined)
      else if (lease.pooler !== undefined) settle(lease, answer!, said, both)
      else if (said.error !== undefined) sendCapture(lease.connection, captured => both(answer!, captured))
      else both(answer!, (said.result.rows[0] as PositionRow).applied ?? undefined)
    })
  })
}
