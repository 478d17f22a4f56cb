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

/** All but `requiresPreparation` and the fields are the driver's interface for cursors and streams. */
export interface DriverQuery {
  name: string | undefined
  text: string
  query_timeout?: number | undefined
  queryMode: unknown
  /** See {@link rowModeOf}. */
  rowMode?: string | undefined
  /** Whether the driver would use the extended protocol. */
  requiresPreparation(): boolean
  /** Returns an error instead of sending the query when it is not valid. */
  submit(wire: Wire): Error | null
  handleRowDescription(message: unknown): void
  handleDataRow(message: unknown): void
  handleCommandComplete(message: unknown, wire: Wire): void
  handleEmptyQuery(wire: Wire): void
  handleError(error: unknown, wire: Wire): void
  handleReadyForQuery(wire: Wire): void
}

/** The driver's protocol object of one connection. */
export interface Wire {
  readonly stream: { write(bytes: Uint8Array): boolean; cork?(): void; uncork?(): void }
  readonly parsedStatements: Record<string, string | undefined>
  close(message: { readonly type: 'S'; readonly name: string }): void
  parse(message: { readonly name: string; readonly text: string }): void
  bind(message: { readonly statement: string; readonly values?: readonly string[] | undefined }): void
  describe(message: { readonly type: 'P' }): void
  execute(message: object): void
  sync(): void
}

/** A query keeps this option under a private name. Without the public one, a tracer's copy of it would return objects. */
export function rowModeOf(input: QueryInput): string | undefined {
  return (input as Partial<pg.QueryArrayConfig>).rowMode
}

/** Wrappers of `client.query` that have dropped Tidemark's statements from a request. */
const lossyWrappers = new WeakSet<object>()

/** From now on, connections with this one's `query` method get ordinary queries only. */
export function avoidQueryClass(connection: Connection): void {
  lossyWrappers.add(connection.query)
}

/** `undefined` for a client that is not of the driver's own class, and after {@link avoidQueryClass}. */
export function queryClassOf(connection: Connection): QueryClass | undefined {
  if (lossyWrappers.has(connection.query)) return undefined
  return (connection.constructor as unknown as { readonly Query?: QueryClass }).Query
}

/**
 * Remembers what `extend` has made of the driver's class for queries. A process may have several copies of the driver,
 * each with a class of its own.
 */
export function extendedOnce<T>(extend: (Query: QueryClass) => T): (Query: QueryClass) => T {
  const made = new WeakMap<QueryClass, T>()
  return Query => made.getOrInsertComputed(Query, extend)
}
