/**
 * Sends a single write and the question for its position as one request. The server then answers once instead of
 * twice. The second answer would cost both sides more than the question itself.
 *
 * **The danger.** The server commits at the end of a request. A question inside the request would run before the
 * commit, and get a position in front of the commit record.
 *
 * **The solution.** The request is: the write, BEGIN, COMMIT, the question. BEGIN takes the write into its transaction
 * afterwards, and COMMIT ends that before the question. BEGIN comes second, so that the write runs and fails as it
 * would alone.
 *
 * BEGIN and COMMIT are prepared statements, and somebody may have dropped them. That must not fail the write. So they
 * are bound (looked up) in front of the write. If that fails, the write has not run, and is sent in the other way.
 *
 * **After an error** the server skips the rest of the request.
 *
 * - Until the COMMIT is answered, an error is the write's error. A deferred constraint fails only there.
 * - After that the write stands, whatever happens to the question.
 * - In both cases Tidemark asks again, in a second round trip. A failed write needs a position, too: its author may
 *   look for the row that made it fail.
 */

import type { Classified } from '../statement/classified.js'
import {
  BIND_COMMIT,
  type Captured,
  forgetCapture,
  isCaptureGone,
  isCapturePrepared,
  RUN_COMMIT_AND_ASK,
  sendCapture,
  type WriteCallback,
} from './capture-query.js'
import { type Connection, type QueryCallback, type QueryInput, send } from './driver.js'
import { extendedOnce, type Wire } from './driver-query.js'

/** The write, BEGIN and COMMIT. */
const STATEMENTS_UNTIL_COMMIT = 3

/** Whether {@link writeInOneRequest} may send this statement now. */
export function fitsOneRequest(
  connection: Connection,
  input: QueryInput,
  values: readonly unknown[] | undefined,
  { statement, state }: Classified,
): boolean {
  // Our COMMIT must never end a transaction of the application, also not one whose BEGIN is still on its way.
  const isIdle = connection.readyForQuery === true && connection.getTransactionStatus?.() === 'I'
  // The driver sends a text without values as a "simple query". That is always a whole request.
  const hasValues = ((values ?? (typeof input === 'string' ? undefined : input.values))?.length ?? 0) > 0
  // A trigger that uses the connection's state might run CLOSE ALL. That would drop the bound BEGIN and COMMIT.
  const isPlain = statement.targets.length > 0 && state !== 'any' && (input as { portal?: string }).portal === undefined
  return isPlain && hasValues && isIdle && isCapturePrepared(connection)
}

/**
 * Sends a write, commits it, and asks for the position behind the commit. Calls back once, with both answers. Calls
 * `onNotRun` instead if the server lacked our prepared statements.
 */
export function writeInOneRequest(
  connection: Connection,
  input: QueryInput,
  values: readonly unknown[] | undefined,
  callback: WriteCallback,
  onNotRun: () => void,
): void {
  const wasPipelined = connection.pipeline === true
  let query: { readonly captured: Captured } | undefined
  const answered: QueryCallback = (error, result) => {
    const done = (captured: Captured) => {
      connection.pipeline = wasPipelined
      if (isCaptureGone(error)) onNotRun()
      else callback(error ? { error } : { result }, captured)
    }
    if (query?.captured !== undefined) done(query.captured)
    // Not at once: the driver may call back while it is still sending, and would then mix up the answers.
    else queueMicrotask(() => askAgain(connection, done))
  }
  // Only in this mode does the driver close the connection at its time-out. Otherwise `askAgain` would wait for the write.
  connection.pipeline = true
  query = send(connection, input, values, answered, capturingClass) as typeof query
}

function askAgain(connection: Connection, callback: (captured: Captured) => void): void {
  sendCapture(connection, captured => {
    // A cancel request that arrives between BEGIN and COMMIT leaves a failed transaction open.
    if (connection.getTransactionStatus?.() !== 'E') callback(captured)
    else send(connection, 'ROLLBACK', undefined, () => sendCapture(connection, callback))
  })
}

/** Extends the driver's class for queries: it sends our statements behind the write, and keeps their answers apart. */
const capturingClass = extendedOnce(
  Query =>
    class Capturing extends Query {
      captured: Captured
      #completed = 0

      override prepare(wire: Wire): void {
        wire.stream.write(BIND_COMMIT)
        super.prepare(wire)
      }
      override _getRows(wire: Wire): void {
        wire.stream.write(RUN_COMMIT_AND_ASK)
      }
      override handleDataRow(row: { readonly fields: readonly string[] }): void {
        if (this.#completed === 0) super.handleDataRow(row)
        else this.captured = row.fields[0]
      }
      override handleCommandComplete(message: unknown, wire: Wire): void {
        if (this.#completed++ === 0) super.handleCommandComplete(message, wire)
      }
      override handleError(error: unknown, wire: Wire): void {
        if (isCaptureGone(error)) forgetCapture(wire)
        // `_canceledDueToError`: a type parser of the application has thrown. The driver reports that after the commit.
        if (this.#completed < STATEMENTS_UNTIL_COMMIT || this._canceledDueToError) super.handleError(error, wire)
        else this.handleReadyForQuery(wire)
      }
    },
)
