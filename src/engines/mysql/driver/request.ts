/** A statement as the engine sends it, whatever form the caller gave it. */
import type { Connection, FieldPacket, QueryOptions, QueryResult } from 'mysql2'
import { withRawValues } from '../statement/raw-values.ts'
import { DriverCall, type Method } from './driver-call.ts'

/** Ends a request. A stream gives the headers that it has seen as `rows`. */
export type Done = (error: unknown, rows?: unknown, fields?: unknown) => void

export interface Request {
  readonly sql: string
  /** Sends the statement, and calls `done` at its end. A read may be sent again, on another connection. */
  send(connection: Connection, done: Done): void
  /** The application's arguments, if `send` passes any to the driver. */
  readonly call?: DriverCall | undefined
  /** The options of mysql2 that the application has changed for this statement's connection. */
  readonly settings?: Record<string, unknown> | undefined
  /** Whether the caller has got rows already, so that no other server may serve the read. Default false. */
  readonly isSpent?: boolean
  /** Whether the caller gets the rows as they come, so that they cannot be discarded. Default false. */
  readonly isStream?: boolean
  /** Makes a stream's rows wait for its end, if they are few. Call it before `send`. */
  holdRows?(): void
}

/** What mysql2's promises resolve to. */
export type Result<R = QueryResult> = [R, FieldPacket[]]

/** The server's answer to a request, or the reason why there is none. */
export interface QueryOutcome {
  readonly error?: unknown
  readonly rows?: unknown
  readonly fields?: unknown
}

/** The request of `connection.query(input, values)` or `connection.execute(input, values)`. */
export function requestOf(method: Method, input: string | QueryOptions, values?: unknown): Request {
  const { sql, values: own } = typeof input === 'string' ? { sql: input, values } : input
  const call = new DriverCall(method, input, values)
  return {
    sql: method === 'query' ? withRawValues(sql, values ?? own) : sql,
    call,
    send: (connection, done) => void call.sendOn(connection, done),
  }
}

/** Sends a request, and resolves to what `note` makes of the answer. Never rejects, also if the driver throws for a value. */
export function answerTo(
  request: Request,
  connection: Connection,
  note: (answer: QueryOutcome) => QueryOutcome | Promise<QueryOutcome>,
): Promise<QueryOutcome> {
  return new Promise(resolve => {
    const done: Done = (error, rows, fields) => resolve(note(error ? { error } : { rows, fields }))
    try {
      request.send(connection, done)
    } catch (error) {
      done(error)
    }
  })
}

/** Whether it is a `query` or `execute` that leaves the connection's options as they are, also while it runs. */
export function isPlainCall({ call, settings }: Request): boolean {
  return call !== undefined && settings === undefined
}

/** Returns a request as it is. A text, or options of mysql2, are sent by `query`. */
export function toRequest(input: Request | QueryOptions | string, values: unknown): Request {
  return typeof input === 'object' && 'send' in input ? input : requestOf('query', input, values)
}
