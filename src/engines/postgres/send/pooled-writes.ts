/**
 * Sends writes through a pooler, and finds out their log positions (rule 2 in `ARCHITECTURE.md`). `pooler.ts` and
 * `send-as-one.ts` say what makes that difficult.
 *
 * The question for the position must reach the server that has committed the write, and after the commit. There are
 * three cases:
 *
 * - **A statement that only reads and writes rows** gets a transaction of its own. One request holds the transaction,
 *   with the question behind its COMMIT.
 * - **The COMMIT of the application's own transaction** is one request with the question behind it.
 * - **Any other statement** is sent alone, since it may not run in a transaction (VACUUM, CREATE DATABASE) or may end
 *   it (CALL). The question follows in a second request. If the server for which the connection was checked answers
 *   it, the statement ran there.
 */

import type { Lease } from '../connections/lease.js'
import type { PooledRow } from '../connections/pooler.js'
import type { Captured, WriteCallback } from '../driver/capture-query.js'
import { type Answer, type QueryInput, send } from '../driver/driver.js'
import { breaksConnection, isServerError } from '../driver/driver-errors.js'
import { sendAsOne } from '../driver/send-as-one.js'
import { ServerReplacedError } from '../server/answerer.js'
import type { Statement } from '../statement/index.js'

/** Sends a statement and asks for the position after its commit. Calls back once, with both answers. */
export function writeThroughPooler(
  lease: Lease,
  input: QueryInput,
  values: readonly unknown[] | undefined,
  statement: Statement,
  callback: WriteCallback,
): void {
  const { connection, questions } = lease
  const isOpen = (connection.getTransactionStatus?.() ?? 'I') !== 'I'
  if (isOpen && statement.kind === 'end') {
    sendAsOne(connection, [[input, values], [questions.position]], ([answer, said]) => {
      settle(lease, answer!, said!, callback)
    })
  } else if (!isOpen && (statement.targets.length > 0 || (statement.kind === 'read' && !statement.isMulti))) {
    const statements = [['BEGIN'], [input, values], ['COMMIT'], [questions.position]] as const
    sendAsOne(connection, statements, ([begin, own, commit, said]) => {
      const answer = own!.error === undefined && commit!.error !== undefined ? commit! : own!
      const done = () => settle(lease, answer, said!, callback)
      // The statement has failed, so its transaction is still open. Through pgpool-II it is after a failed COMMIT, too.
      if (begin!.error === undefined && answer.error !== undefined && !breaksConnection(answer.error))
        send(connection, 'ROLLBACK', undefined, done)
      else done()
    })
  } else {
    send(connection, input, values, (error, result) => askBehind(lease, error ? { error } : { result }, callback))
  }
}

/** Asks for the position of a write in a second round trip, after the answer to the write. */
function askBehind(lease: Lease, answer: Answer, callback: WriteCallback): void {
  const isWhole = answer.error === undefined || isServerError(answer.error)
  if (isWhole) askThroughPooler(lease, captured => callback(answer, captured))
  else callback(answer, undefined)
}

/**
 * Asks for the log position through a pooler, after all statements sent on the connection before. Calls back once,
 * with `undefined` if another server than the expected one has answered.
 */
export function askThroughPooler(lease: Lease, callback: (captured: Captured) => void): void {
  const { connection, identity, pooler, questions } = lease
  send(connection, questions.position, undefined, (_, result) => {
    const row = result?.rows[0] as PooledRow | undefined
    callback(pooler!.noteAnswer(row, identity) ? positionIn(row) : undefined)
  })
}

/**
 * Calls back with the answer to a write and with its position. The position is that of the server that has answered
 * behind the COMMIT, even if Tidemark expected another server.
 */
export function settle(lease: Lease, answer: Answer, said: Answer, callback: WriteCallback): void {
  const pooler = lease.pooler!
  const row = said.result?.rows[0] as PooledRow | undefined
  // After a statement that fails, the server skips the question for its position, which is in the same request.
  if (row === undefined && answer.error !== undefined) {
    askBehind(lease, answer, callback)
    return
  }
  const done = (isKnown: boolean) => {
    // A standby has answered, so nothing was written. And its rows may be older than the primary's.
    const counts = row?.recovering !== true || answer.error !== undefined
    callback(counts ? answer : { error: new ServerReplacedError() }, isKnown ? positionIn(row) : undefined)
  }
  if (pooler.noteAnswer(row, lease.identity)) done(true)
  else {
    // The server is not the expected one. Checking the connection again tells which history this server writes.
    lease.renew().then(
      () => done(pooler.noteAnswer(row, lease.identity)),
      () => done(false),
    )
  }
}

function positionIn(row: PooledRow | undefined): Captured {
  return row === undefined || row.recovering ? undefined : (row.applied ?? undefined)
}
