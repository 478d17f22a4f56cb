/**
 * Sends the statements of a client that keeps its connection. Also asks the server for its log position behind a
 * statement, if that is needed.
 *
 * - The primary's position tells where a commit ended. The session's next reads need a server that has reached it.
 * - A replica's position is an upper bound of the data that the statement has shown. Monotonic reads need it.
 */

import type { Position } from '../../../core/position/position.js'
import type { Lease } from '../connections/lease.js'
import { ServerReplacedError } from '../connections/pooler.js'
import type { PostgresNode } from '../connections/postgres-node.js'
import { type Captured, sendCapture } from '../driver/capture-query.js'
import { type Answer, type QueryInput, send, sendTogether } from '../driver/driver.js'
import { sendAsOne } from '../driver/send-as-one.js'
import { whenSettled } from '../driver/submittable.js'
import { capturedPosition, writeWithCapture } from '../send/capture.js'
import { finish, Interrupt } from '../send/interrupt.js'
import { askThroughPooler } from '../send/pooled-writes.js'
import { boundIn } from '../server/read-bound.js'
import type { Classified } from '../statement/classified.js'

/** The server's answer to the question for its position. A primary gives `captured`, a replica gives `bound`. */
export interface PositionAnswer {
  readonly captured?: Captured
  readonly bound?: Answer | undefined
}

/** The answer to a statement, and the server's position if the question for it was sent behind the statement. */
export interface StatementAnswer {
  readonly answer: Answer
  readonly asked?: PositionAnswer
}

/** One statement as the driver takes it. */
export interface Input {
  readonly input: QueryInput
  readonly values: readonly unknown[] | undefined
}

/**
 * Sends a statement. With `asks`, the question for the server's position follows it in the same round trip. `signal`
 * cancels the statement.
 */
export function sendAndAsk(
  lease: Lease,
  target: PostgresNode,
  { input, values }: Input,
  classified: Classified,
  asks: boolean,
  signal: AbortSignal | undefined,
): Promise<StatementAnswer> {
  const { connection } = lease
  const sending = { lease, target, interrupt: Interrupt.of(signal, lease, target) }
  return new Promise(resolve => {
    const settle = (answer: Answer, asked?: PositionAnswer) =>
      finish(sending, answer.error, error => {
        const seen = error === undefined ? answer : { error: error as Error }
        resolve(asked === undefined ? { answer: seen } : { answer: seen, asked })
      })
    if (asks && isPrimary(lease)) {
      writeWithCapture(lease, input, values, classified, (answer, captured) => settle(answer, { captured }))
    } else if (asks) {
      sendTogether(connection, [[input, values], [{ ...lease.questions.position }]], ([answer, bound]) =>
        settle(answer!, { bound }),
      )
    } else {
      send(connection, input, values, (error, result) => {
        if (error) whenSettled(connection, error, () => settle({ error }))
        else settle({ result })
      })
    }
  })
}

/**
 * Sends a BEGIN through a pooler (such as PgBouncer), and checks which server runs the transaction. If it is another
 * server than when the connection was last checked, the answer is a {@link ServerReplacedError}.
 *
 * The question "which server is this?" goes in front of the BEGIN. Inside the transaction, the question would fix the
 * transaction's snapshot before the application's first statement.
 */
export function sendCheckedBegin(lease: Lease, { input, values }: Input): Promise<StatementAnswer> {
  return new Promise(resolve => {
    sendAsOne(lease.connection, [['BEGIN'], [lease.questions.position], ['COMMIT'], [input, values]], ([, said, , answer]) => {
      const isMeant = lease.pooler!.noteAnswer(said!.result?.rows[0], lease.identity)
      resolve({ answer: isMeant || answer!.error !== undefined ? answer! : { error: new ServerReplacedError() } })
    })
  })
}

/** Asks the server for its log position, in a round trip of its own. */
export function askPosition(lease: Lease): Promise<PositionAnswer> {
  const { connection, questions } = lease
  return new Promise(resolve => {
    if (!isPrimary(lease))
      send(connection, { ...questions.position }, undefined, (error, result) => resolve(error ? {} : { bound: { result } }))
    else if (lease.pooler) askThroughPooler(lease, captured => resolve({ captured }))
    else sendCapture(connection, captured => resolve({ captured }))
  })
}

/** A position that includes all data that the statement has shown. `undefined` when the server's answer does not give one. */
export function shownUpTo({ captured, bound }: PositionAnswer, lease: Lease): Position | undefined {
  return isPrimary(lease) ? capturedPosition(captured, lease) : boundIn(bound, lease.identity)
}

function isPrimary({ writes }: Lease): boolean {
  return writes !== undefined
}
