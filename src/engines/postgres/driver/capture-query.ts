/** The question for the primary's log position, as it goes to the server. `capture.ts` says when it must be asked. */
import type pg from 'pg'
import type { Answer, Connection } from './driver.js'
import { codeOf } from './driver-errors.js'
import { extendedOnce, type QueryClass, type Wire } from './driver-query.js'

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

/** Asks the server for its log position, behind all statements that were sent on the connection before. Calls back once. */
export function sendCapture(connection: Connection, callback: (captured: Captured) => void): void {
  const Query = (connection.constructor as unknown as { readonly Query?: QueryClass }).Query
  if (connection.connection?.submittedNamedStatements === undefined || Query === undefined) {
    const config = { name: NAME, text: textFor(connection.connection), rowMode: 'array' as const }
    connection.query(config, (error: Error | null, result: pg.QueryArrayResult) =>
      callback(error ? undefined : textIn(result?.rows[0]?.[0])),
    )
    return
  }
  connection.query(new (leanQueryOf(Query))(callback) as unknown as pg.Submittable)
}

// The bytes of these messages never change. See "Message Formats" in the manual of PostgreSQL.
const ASK_AND_SYNC = Buffer.concat([bind('', NAME), execute(''), message('S')])
/** Makes BEGIN and COMMIT ready to run later in this request. Fails if they are not prepared. */
export const BIND_COMMIT = Buffer.concat([bind(BEGIN, BEGIN), bind(COMMIT, COMMIT)])
/** Runs the statement that was bound last. Then runs BEGIN, COMMIT and the question, and ends the request. */
export const RUN_COMMIT_AND_ASK = Buffer.concat([execute(''), execute(BEGIN), execute(COMMIT), ASK_AND_SYNC])

/** No parameters, and a result as text. */
function bind(portal: string, statement: string): Buffer {
  return message('B', Buffer.from(`${portal}\0${statement}\0`), Buffer.alloc(6))
}

function execute(portal: string): Buffer {
  return message('E', Buffer.from(`${portal}\0`), Buffer.alloc(4))
}

function message(type: string, ...parts: readonly Buffer[]): Buffer {
  const head = Buffer.from(`${type}....`)
  head.writeInt32BE(4 + parts.reduce((sum, part) => sum + part.length, 0), 1)
  return Buffer.concat([head, ...parts])
}

/**
 * Makes a small query class that only asks for the log position. This question follows every write, so it must be
 * cheap. The class leaves out the row description, the result object and the events of the driver's own queries.
 *
 * While a connection pipelines, the driver takes only instances of its own `Query` class. So the small class inherits
 * from that.
 */
const leanQueryOf = extendedOnce(Query => {
  class Lean {
    readonly name = NAME
    readonly text = TEXT
    callback: (error?: unknown) => void
    #captured: Captured
    constructor(callback: (captured: Captured) => void) {
      // A constant first: V8 would allocate a function that is assigned to a field directly in the old generation.
      // See `beforeHeaders` in `http`.
      const settle = (error?: unknown) => callback(error ? undefined : this.#captured)
      this.callback = settle
    }
    submit(connection: Wire): null {
      if (connection.parsedStatements[NAME] === undefined && connection.submittedNamedStatements[NAME] === undefined) {
        for (const statement of PREPARED) {
          // Some of them may still exist. Closing one that does not is no error.
          connection.close({ type: 'S', name: statement.name })
          connection.parse(statement.name === NAME ? { name: NAME, text: textFor(connection) } : statement)
        }
        connection.submittedNamedStatements[NAME] = TEXT
      }
      connection.stream.write(ASK_AND_SYNC)
      return null
    }
    handleDataRow(row: { readonly fields: readonly unknown[] }): void {
      this.#captured = textIn(row.fields[0])
    }
    handleRowDescription(): void {}
    handleCommandComplete(): void {}
    handleReadyForQuery(): void {
      this.callback()
    }
    handleError(error: unknown, wire: Wire): void {
      if (isCaptureGone(error)) forgetCapture(wire)
      this.callback(error)
    }
  }
  Object.setPrototypeOf(Lean.prototype, Query.prototype as object)
  return Lean
})

function textIn(value: unknown): Captured {
  return typeof value === 'string' ? value : undefined
}
