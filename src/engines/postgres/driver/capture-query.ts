/** The question for the primary's log position, as it goes to the server. `capture.ts` says when it must be asked. */
import type pg from 'pg'
import type { Answer, Connection } from './driver.js'
import { codeOf } from './driver-errors.js'
import type { Wire } from './driver-query.js'
import { bind, canSendLean, execute, type LeanStatement, requestFor, sendLean } from './lean-query.js'

const NAME = 'tidemark_capture'
const TEXT = 'SELECT pg_catalog.pg_current_wal_insert_lsn()'
const BEGIN = 'tidemark_capture_begin'
const COMMIT = 'tidemark_capture_commit'
/** The first question on a connection prepares these. `capture-in-request.ts` needs the last two. */
const PREPARED = [
  { name: NAME, text: TEXT },
  { name: BEGIN, text: 'BEGIN' },
  { name: COMMIT, text: 'COMMIT' },
]

/** The connections to servers that refuse the question. There it is replaced by one whose answer is "not known". */
const refusing = new WeakSet<object>()
const textFor = (wire: object | undefined) => (wire !== undefined && refusing.has(wire) ? 'SELECT NULL' : TEXT)

/** To be called before the first write on a connection whose server tells no positions. */
export function captureNothingOn({ connection: wire }: Connection): void {
  if (wire !== undefined) refusing.add(wire)
}

/** The log position that the server gave for a commit, as text: `16/B374D848`. `undefined` if the server gave no answer. */
export type Captured = string | undefined

/** Gets the answer to a statement, and the log position behind it. */
export type WriteCallback = (answer: Answer, captured: Captured) => void

/** Whether the server has prepared the question for the position on this connection. */
export function isCapturePrepared({ connection: wire }: Connection): boolean {
  return wire?.submittedNamedStatements !== undefined && wire.parsedStatements?.[NAME] !== undefined
}

/**
 * Whether the error says that one of our prepared statements is gone. An application that has given us its own pool
 * may have run `DISCARD ALL` there.
 */
export function isCaptureGone(error: unknown): boolean {
  return codeOf(error) === '26000' && (error as Error).message.includes(NAME)
}

/** Makes the next question for the position prepare our statements again. */
export function forgetCapture(wire: Wire): void {
  delete wire.parsedStatements[NAME]
}

const CAPTURE: LeanStatement = {
  name: NAME,
  text: TEXT,
  prepare(wire) {
    for (const statement of PREPARED) {
      // Some of them may still exist. Closing one that does not is no error.
      wire.close({ type: 'S', name: statement.name })
      wire.parse(statement.name === NAME ? { name: NAME, text: textFor(wire) } : statement)
    }
  },
}

/** Asks the server for its log position, behind all statements that were sent on the connection before. Calls back once. */
export function sendCapture(connection: Connection, callback: (captured: Captured) => void): void {
  if (!canSendLean(connection)) {
    const config = { name: NAME, text: textFor(connection.connection), rowMode: 'array' as const }
    connection.query(config, (error: Error | null, result: pg.QueryArrayResult) =>
      callback(error ? undefined : textIn(result?.rows[0]?.[0])),
    )
    return
  }
  sendLean(connection, CAPTURE, (error, row) => {
    if (error && isCaptureGone(error)) forgetCapture(connection.connection as unknown as Wire)
    callback(textIn(row?.[0]))
  })
}

/** Makes BEGIN and COMMIT ready to run later in this request. Fails if they are not prepared. */
export const BIND_COMMIT = Buffer.concat([bind(BEGIN, BEGIN), bind(COMMIT, COMMIT)])
/** Runs the statement that was bound last. Then runs BEGIN, COMMIT and the question, and ends the request. */
export const RUN_COMMIT_AND_ASK = Buffer.concat([execute(''), execute(BEGIN), execute(COMMIT), requestFor(NAME)])

function textIn(value: unknown): Captured {
  return typeof value === 'string' ? value : undefined
}
