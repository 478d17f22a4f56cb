/**
 * Sends one read to a server. The fence or the session may need more than the rows, such as the server's position. Then
 * a question for that position travels with the read.
 */
import type pg from 'pg'
import type { ReadAnswer, ReadForm } from '../../../core/execution/read-form.js'
import type { Observation } from '../../../core/position/lineage.js'
import type { PooledRow } from '../connections/pooler.js'
import { type Answer, type QueryInput, send, sendTogether } from '../driver/driver.js'
import { type OneStatement, sendAsOne } from '../driver/send-as-one.js'
import { ServerReplacedError } from '../server/answerer.js'
import { type CheckRow, identityOf, observationOf } from '../server/position-query.js'
import type { Question } from '../server/questions.js'
import { boundIn } from '../server/read-bound.js'
import type { Statement } from '../statement/index.js'
import { capturedPosition, sendWithCapture } from './capture.js'
import { READ_ONLY, sendGuarded } from './guard.js'
import { finish, type Sending } from './interrupt.js'

export interface SendingRead extends Sending {
  /**
   * Returns the statement for the driver. Called each time the read is sent. When it is sent again, its time-out is
   * shorter.
   */
  readonly input: () => QueryInput
  readonly values: readonly unknown[] | undefined
  readonly statement: Statement
  /** Whether the server must undo what the read leaves on the connection: see `guard.ts`. */
  readonly isGuarded: boolean
  /** The text of the read, if a second run would do no harm. Through a pooler, a quick read may then run twice. */
  readonly repeatable?: string | undefined
  /**
   * Whether the answer of any server counts. Default: only the server for which the connection was checked counts,
   * and only if it has not restarted since.
   */
  readonly fromAnyServer?: boolean
}

type Answers = ReadAnswer<pg.QueryResult>

/** Sends a read, and gives its connection back when the read has ended. Rejects with the driver's error. */
export function sendRead(form: ReadForm, sending: SendingRead): Promise<Answers> {
  const { lease, input, values, fromAnyServer } = sending
  if (lease.pooler !== undefined && !fromAnyServer && form !== 'checked') return sendPooled(form, sending)
  if (sending.isGuarded && form !== 'checked') return sendUndone(form, sending)
  if (form !== 'plain') return SENDERS[form](sending)
  return new Promise((resolve, reject) => {
    send(lease.connection, input(), values, (error, result) => {
      finish(sending, error, failure => (failure === undefined ? resolve({ result }) : reject(failure)))
    })
  })
}

/** Sends a guarded read. Unless it is `plain`, the question for the server's position follows in the same request. */
function sendUndone(form: ReadForm, sending: SendingRead): Promise<Answers> {
  const { lease, input, values, statement } = sending
  return new Promise((resolve, reject) => {
    sendGuarded(lease, [[input(), values]], form === 'plain' ? [] : [[lease.questions.position]], statement, ([read, said]) => {
      finish(sending, read!.error, failure => {
        const position = boundIn(said, lease.identity)
        if (failure !== undefined) reject(failure)
        else resolve({ result: read!.result!, captured: position, bound: position })
      })
    })
  })
}

/**
 * Sends a read to the primary, and asks for the primary's position behind it. For a session that does not know the
 * positions of all its writes, or that may have lost one in a failover. After that, the session's next reads can go
 * to replicas again.
 */
function sendSettling(sending: SendingRead): Promise<Answers> {
  const { lease, input, values } = sending
  return new Promise((resolve, reject) => {
    sendWithCapture(lease.connection, input(), values, ({ error, result }, captured) => {
      finish(sending, error, failure => {
        if (failure !== undefined) reject(failure)
        else resolve({ result: result!, captured: capturedPosition(captured, lease) })
      })
    })
  })
}

/**
 * Sends a read, and behind it the question for an upper bound of the data that the read has shown. Monotonic reads
 * need it: the next read must not show older data.
 */
function sendBounded(sending: SendingRead): Promise<Answers> {
  const { lease, input, values } = sending
  return new Promise((resolve, reject) => {
    sendTogether(lease.connection, [[input(), values], [{ ...lease.questions.position }]], ([read, bound]) => {
      finish(sending, read!.error, failure =>
        failure === undefined ? resolve({ result: read!.result!, bound: boundIn(bound, lease.identity) }) : reject(failure),
      )
    })
  })
}

/**
 * Sends a read through a pooler. One request holds the read and a question: which server answers? If the fence or the
 * user's session needs a position, the question asks for that, too.
 *
 * The short question reads a note that each database session keeps (`pooler.ts`). A new database session has no note
 * yet. Then a quick read runs once more, with the longer question that also writes the note. Any other read gets the
 * longer question at once, since a second run might take longer than its caller wants to wait.
 */
function sendPooled(form: ReadForm, sending: SendingRead): Promise<Answers> {
  const { lease, input, values, statement, isGuarded } = sending
  const { identity, pooler, questions } = lease
  const run = form === 'plain' && sending.repeatable !== undefined ? pooler!.begin(sending.repeatable) : undefined
  return new Promise((resolve, reject) => {
    const ask = (question: Question): void => {
      const read: OneStatement = [input(), values]
      const answered = (answers: readonly Answer[]) => take(answers, question)
      if (isGuarded) sendGuarded(lease, [read], [[question]], statement, answered)
      else sendAsOne(lease.connection, [read, [question]], answered, statement.isMulti)
    }
    const take = ([read, said]: readonly Answer[], question: Question) => {
      const row = said!.result?.rows[0] as PooledRow | undefined
      if (question === questions.whichServer && row?.incarnation === null) return ask(questions.position)
      run?.end()
      // After a read that fails, the server skips the rest of the request, and so does not say which server it is.
      const error = read!.error ?? (pooler!.noteAnswer(row, identity) ? undefined : new ServerReplacedError())
      finish(sending, error, failure => {
        const position = form === 'plain' ? undefined : boundIn(said, identity)
        if (failure !== undefined) reject(failure)
        else resolve({ result: read!.result!, captured: position, bound: position })
      })
    }
    ask(run?.isQuick ? questions.whichServer : questions.position)
  })
}

/**
 * Sends a read to an address that hides several servers. One request holds three parts, so one server answers all of
 * them: the question for its position, the read, and the question for an upper bound of what the read has shown.
 *
 * Each statement takes its own snapshot. So the read sees at least the position that the first answer gives.
 */
function sendChecked(sending: SendingRead): Promise<Answers> {
  const { lease, input, values, statement, isGuarded } = sending
  const { check } = lease.questions
  return new Promise((resolve, reject) => {
    const take = ([before, read, bound]: readonly Answer[]) => {
      finish(sending, read!.error, failure => {
        if (failure !== undefined) reject(failure)
        else resolve({ result: read!.result!, checked: checkedOf(before), bound: boundIn(bound, lease.identity) })
      })
    }
    const read: OneStatement = [input(), values]
    if (isGuarded) sendGuarded(lease, [[check], read], [[check]], statement, take)
    else sendAsOne(lease.connection, [[READ_ONLY], [check], read, [check]], all => take(all.slice(1)), statement.isMulti, 2)
  })
}

/** The functions that send a read and also ask the server for its position. {@link ReadForm} explains the keys. */
const SENDERS = { settling: sendSettling, bounded: sendBounded, checked: sendChecked }

/** Reads the position of the server from its answer. `undefined` if the answer cannot be parsed. */
function checkedOf(answer: Answer | undefined): Observation | undefined {
  const row = answer?.result?.rows[0] as CheckRow | undefined
  try {
    return row && observationOf(row, identityOf(row), 0, 0)
  } catch {
    return undefined
  }
}
