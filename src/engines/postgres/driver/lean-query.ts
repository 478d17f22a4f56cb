/**
 * Runs a prepared statement of Tidemark's own that has no parameters and returns one row. Such questions follow every
 * write, or precede most reads, so they must be cheap. This leaves out the row description, the result object and the events
 * of the driver's own queries.
 */
import type pg from 'pg'
import type { Connection } from './driver.js'
import { extendedOnce, type QueryClass, type Wire } from './driver-query.js'

export interface LeanStatement {
  readonly name: string
  readonly text: string
  /** Prepares it on a connection that lacks it. Default: by its name and its text. */
  prepare?(wire: Wire): void
}

/** The columns as text, whatever parsers the application has set. */
export type LeanRow = readonly (string | null)[]
type LeanCallback = (error: unknown, row: LeanRow | undefined) => void

/** False for clients that are not the driver's own class, such as its native bindings. */
export function canSendLean(connection: Connection): boolean {
  return connection.connection?.submittedNamedStatements !== undefined && queryClassOf(connection) !== undefined
}

/** Sends the statement behind all that was sent on the connection before. Calls back once. */
export function sendLean(connection: Connection, statement: LeanStatement, callback: LeanCallback): void {
  connection.query(new (leanQueryOf(queryClassOf(connection)!))(statement, callback) as unknown as pg.Submittable)
}

function queryClassOf(connection: Connection): QueryClass | undefined {
  return (connection.constructor as unknown as { readonly Query?: QueryClass }).Query
}

const requests = new Map<string, Buffer>()

/** The messages that run the prepared statement `name`, and end the request. */
export function requestFor(name: string): Buffer {
  return requests.get(name) ?? requests.set(name, Buffer.concat([bind('', name), execute(''), message('S')])).get(name)!
}

/** No parameters, and a result as text. See "Message Formats" in the manual of PostgreSQL. */
export function bind(portal: string, statement: string): Buffer {
  return message('B', Buffer.from(`${portal}\0${statement}\0`), Buffer.alloc(6))
}

export function execute(portal: string): Buffer {
  return message('E', Buffer.from(`${portal}\0`), Buffer.alloc(4))
}

function message(type: string, ...parts: readonly Buffer[]): Buffer {
  const head = Buffer.from(`${type}....`)
  head.writeInt32BE(4 + parts.reduce((sum, part) => sum + part.length, 0), 1)
  return Buffer.concat([head, ...parts])
}

/** While a connection pipelines, the driver takes only instances of its own `Query` class. So the class inherits from that. */
const leanQueryOf = extendedOnce(Query => {
  class Lean {
    readonly name: string
    readonly text: string
    callback: (error?: unknown) => void
    readonly #statement: LeanStatement
    #row: LeanRow | undefined
    constructor(statement: LeanStatement, callback: LeanCallback) {
      this.name = statement.name
      this.text = statement.text
      this.#statement = statement
      // A constant first: V8 would allocate a function that is assigned to a field directly in the old generation.
      // See `beforeHeaders` in `http`.
      const settle = (error?: unknown) => callback(error, error ? undefined : this.#row)
      this.callback = settle
    }
    submit(wire: Wire): null {
      const { name, text } = this
      if (wire.parsedStatements[name] === undefined && wire.submittedNamedStatements[name] === undefined) {
        if (this.#statement.prepare === undefined) wire.parse({ name, text })
        else this.#statement.prepare(wire)
        wire.submittedNamedStatements[name] = text
      }
      wire.stream.write(requestFor(name))
      return null
    }
    handleDataRow({ fields }: { readonly fields: LeanRow }): void {
      this.#row = fields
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
  return Lean
})
