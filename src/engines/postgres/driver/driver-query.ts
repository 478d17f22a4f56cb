/**
 * The members of the driver that its own types leave out. Only files in this folder use them, and `check-driver.ts` makes
 * sure at the start that they are there.
 */
import type pg from 'pg'

/** A client from a `pg` pool, with fields that the driver has but does not declare in its types. */
export type Connection = pg.PoolClient & {
  /** Whether statements are sent before earlier ones have been answered. */
  pipeline?: boolean
  /**
   * The state of the transaction. `I`: none is open. `T`: open. `E`: open and failed. `null`: not known before the
   * first answer.
   */
  getTransactionStatus?(): 'I' | 'T' | 'E' | null
  /** Whether the server has answered everything that was sent. */
  readonly readyForQuery?: boolean
  processID?: number
  readonly connectionParameters?: { query_timeout?: number | string | false }
  readonly connection?: {
    readonly stream?: { readonly destroyed?: boolean; cork?(): void; uncork?(): void; destroy(reason?: Error): void }
    /**
     * The texts of named statements that the server has prepared. `submittedNamedStatements` has those that were
     * sent, and that the server has not confirmed yet.
     */
    readonly parsedStatements?: Record<string, string | undefined>
    readonly submittedNamedStatements?: Record<string, string | undefined>
    close?(message: { type: 'S'; name: string }): void
  }
}

/** What an application can pass to `query`. */
export type QueryInput = string | pg.QueryConfig | pg.QueryArrayConfig

/** The driver's class for queries. While a connection pipelines, the driver takes only instances of it. */
export type QueryClass = new (
  input: string | object,
  values: unknown,
  callback: (error: Error | null, result: pg.QueryResult) => void,
) => DriverQuery

export interface DriverQuery {
  name: string
  readonly text: string
  readonly _result: DriverResult
  query_timeout?: number | undefined
  _accumulateRows?: unknown
  _canceledDueToError: unknown
  /** Sends the messages Execute and Sync. */
  _getRows(wire: Wire): void
  /** Returns an error instead of sending the query when a value cannot be sent. */
  submit(wire: Wire): Error | null
  hasBeenParsed(wire: Wire): boolean
  prepare(wire: Wire): void
  handleRowDescription(message: unknown): void
  handleDataRow(message: unknown): void
  handleCommandComplete(message: unknown, wire: Wire): void
  handleError(error: unknown, wire: Wire): void
  handleReadyForQuery(wire: Wire): void
}

interface DriverResult {
  fields: Field[]
  _parsers?: unknown[] | undefined
  _types?: { getTypeParser(type: number, format: string): unknown } | undefined
  _prebuiltEmptyResultObject?: object | null | undefined
}

export type Field = pg.FieldDef & { readonly constructor: new (...parts: unknown[]) => Field }

/** The driver's protocol object of one connection. */
export interface Wire {
  readonly stream: { write(bytes: Uint8Array): boolean }
  readonly parsedStatements: Record<string, string | undefined>
  readonly submittedNamedStatements: Record<string, string | undefined>
  close(message: { readonly type: 'S'; readonly name: string }): void
  parse(message: { readonly name: string; readonly text: string }): void
  query(text: string): void
  sync(): void
}

/**
 * Remembers what `extend` has made of the driver's class for queries. A process may have several copies of the driver,
 * each with a class of its own.
 */
export function extendedOnce<T>(extend: (Query: QueryClass) => T): (Query: QueryClass) => T {
  const made = new WeakMap<QueryClass, T>()
  return Query => made.get(Query) ?? made.set(Query, extend(Query)).get(Query)!
}
