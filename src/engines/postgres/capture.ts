/**
 * Captures the position of a commit: asks the primary for its log position after each write. Later reads of the
 * session need a server that has reached this position. (This is rule 2 in `ARCHITECTURE.md`.)
 *
 * The question for the position follows the write in the same pipeline, and each is a request of its own (it ends
 * with a Sync message). So the server takes up the question only after the write's transaction has ended, and the
 * position includes the commit record. A question before the commit could get a position in front of that record.
 *
 * The answer is the insert position, not the flush position. With `synchronous_commit = off`, a COMMIT returns before
 * its record is flushed. The flush position would then lie in front of that record. Any single transaction can use
 * that setting.
 */
import type pg from 'pg'
import { Position } from '../../core/position/position.js'
import { type Answer, type Connection, pipelined, type QueryCallback, type QueryInput, send } from './driver.js'
import type { Lease } from './lease.js'
import { endOfLastRecord, parseLsn } from './lsn.js'
import { writeThroughPooler } from './pooled-writes.js'
import type { Statement } from './statement/index.js'

const NAME = 'tidemark_capture'
const TEXT = 'SELECT pg_current_wal_insert_lsn()'

/** The log position that the server gave for a commit, as text: `16/B374D848`. `undefined` if the server gave no answer. */
export type Captured = string | undefined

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

/** Asks the server for its log position, behind all statements that were sent on the connection before. Calls back once. */
export function sendCapture(connection: Connection, callback: (captured: Captured) => void): void {
  const Query = (connection.constructor as unknown as { readonly Query?: QueryClass }).Query
  if (connection.pipeline !== true || Query === undefined) {
    const config = { name: NAME, text: TEXT, rowMode: 'array' as const }
    connection.query(config, (error: Error | null, result: pg.QueryArrayResult) =>
      callback(error ? undefined : textIn(result?.rows[0]?.[0])),
    )
    return
  }
  connection.query(new (leanQueryOf(Query))(callback) as unknown as pg.Submittable)
}

type QueryClass = abstract new (...args: never[]) => object

/** The part of the driver's connection that its queries use. */
interface WireConnection {
  readonly stream: { write(bytes: Uint8Array): boolean }
  readonly parsedStatements: Record<string, string | undefined>
  readonly submittedNamedStatements: Record<string, string | undefined>
  parse(message: { name: string; text: string; types: undefined }): void
}

/**
 * The bytes that run the prepared question for the log position: the messages Bind (no parameters, text result),
 * Execute and Sync. See "Message Formats" in the manual of PostgreSQL.
 */
const BIND_EXECUTE_SYNC = Buffer.concat([
  message('B', Buffer.from(`\0${NAME}\0`), Buffer.alloc(6)),
  message('E', Buffer.alloc(1), Buffer.alloc(4)),
  message('S'),
])

function message(type: string, ...parts: readonly Buffer[]): Buffer {
  const head = Buffer.from(`${type}....`)
  head.writeInt32BE(4 + parts.reduce((sum, part) => sum + part.length, 0), 1)
  return Buffer.concat([head, ...parts])
}

type LeanQuery = new (callback: (captured: Captured) => void) => object
const leanQueries = new WeakMap<QueryClass, LeanQuery>()

/**
 * Makes a small query class that only asks for the log position. This question follows every write, so it must be
 * cheap. The class leaves out the row description, the result object and the events of the driver's own queries.
 *
 * While a connection pipelines, the driver takes only instances of its own `Query` class. So the small class inherits
 * from that. A process may have several copies of the driver, and each gets a small class of its own.
 */
function leanQueryOf(Query: QueryClass): LeanQuery {
  const known = leanQueries.get(Query)
  if (known !== undefined) return known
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
    submit(connection: WireConnection): null {
      if (connection.parsedStatements[NAME] === undefined && connection.submittedNamedStatements[NAME] === undefined) {
        connection.parse({ name: NAME, text: TEXT, types: undefined })
        connection.submittedNamedStatements[NAME] = TEXT
      }
      connection.stream.write(BIND_EXECUTE_SYNC)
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
    handleError(error: unknown): void {
      this.callback(error)
    }
  }
  Object.setPrototypeOf(Lean.prototype, Query.prototype as object)
  leanQueries.set(Query, Lean)
  return Lean
}

function textIn(value: unknown): Captured {
  return typeof value === 'string' ? value : undefined
}

/**
 * Sends a statement, and in the same round trip asks for the log position behind it. Calls back once, with both
 * answers. If the driver cannot pipeline, the question takes a second round trip. That is just as correct.
 */
export function sendWithCapture(
  connection: Connection,
  input: QueryInput,
  values: readonly unknown[] | undefined,
  callback: (answer: Answer, captured: Captured) => void,
): void {
  const wasPipelined = connection.pipeline
  let answer: Answer | undefined
  const answered: QueryCallback = (error, result) => {
    // The driver may call back twice when it cannot serialise a value.
    answer ??= error ? { error } : { result }
    if (wasPipelined === undefined) sendCapture(connection, captured => callback(answer!, captured))
  }
  if (wasPipelined === undefined) {
    send(connection, input, values, answered)
    return
  }
  pipelined(connection, () => {
    send(connection, input, values, answered)
    sendCapture(connection, captured => {
      if (!wasPipelined) connection.pipeline = false
      // If the connection breaks, the driver fails the statement first, and then the question for the position.
      callback(answer ?? { error: new Error('the statement was not answered') }, captured)
    })
  })
}

/**
 * Sends a statement. With `capture` it also asks for the log position behind the statement. `convert` gets both
 * answers, also if they are errors. Resolves to the return value of `convert`, and never rejects.
 */
export function sendStatement<T>(
  lease: Lease,
  input: QueryInput,
  values: readonly unknown[] | undefined,
  statement: Statement,
  capture: boolean,
  convert: (answer: Answer, captured: Captured) => T,
): Promise<T> {
  return new Promise(resolve => {
    const both = (answer: Answer, captured: Captured) => resolve(convert(answer, captured))
    if (capture && lease.pooler) writeThroughPooler(lease, input, values, statement, both)
    else if (capture) sendWithCapture(lease.connection, input, values, both)
    else send(lease.connection, input, values, (error, result) => resolve(convert(error ? { error } : { result }, undefined)))
  })
}
