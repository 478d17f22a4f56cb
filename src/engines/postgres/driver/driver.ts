/** Loads the `pg` driver, and sends statements on its connections. */
import { createRequire } from 'node:module'
import type pg from 'pg'
import { requirePeer } from '../../../core/support/require-peer.js'
import type { Connection, QueryClass, QueryInput } from './driver-query.js'
import { rememberingClass } from './known-columns.js'
import { type TimedQuery, timeoutOf, withTimeoutOf } from './query-timeout.js'
import { withSettings } from './with-settings.js'

/** The `pg` module. */
export type Driver = typeof pg

/** Loads `pg`, an optional peer dependency. Throws `MissingPeerError` when it is not installed. */
export async function loadDriver(): Promise<Driver> {
  try {
    return (await import('pg')).default
  } catch {
    return requireDriver()
  }
}

/** Loads `pg` at once, without a promise. Throws `MissingPeerError` when it is not installed. */
export function requireDriver(): Driver {
  try {
    // In a bundle this finds the bundled driver. Node's own ES modules have no `require`.
    return require('pg')
  } catch {
    // A bundle of ES modules may contain the driver and be unable to run it, since the driver is CommonJS. Then the
    // driver in node_modules serves.
    return installedDriver()
  }
}

function installedDriver(): Driver {
  try {
    // webpack finds the driver only by this literal call.
    return createRequire(import.meta.url)('pg')
  } catch {
    return requirePeer('pg', 'tidemark/postgres')
  }
}

export { OWN_TYPES } from '../server/own-types.js'
export type { Connection, QueryInput }

export type QueryCallback = (error: Error | null | undefined, result: pg.QueryResult) => void

/**
 * Returns the SQL text of a statement. `undefined` if it has none: then the driver says what is wrong with it. Throws
 * the driver's error if there is no statement at all.
 */
export function statementText(input: QueryInput): string | undefined {
  if (input == null) throw new TypeError('Client was passed a null or undefined query')
  const text: unknown = typeof input === 'string' ? input : input.text
  return typeof text === 'string' ? text : undefined
}

/**
 * Sends a statement and calls back exactly once. The driver itself calls back twice for a value that it cannot
 * serialise, and throws for some inputs instead of calling back.
 *
 * With `extend`, the query object is of the class that `extend` makes of the driver's, and is returned.
 */
export function send(
  connection: Connection,
  statement: QueryInput,
  values: readonly unknown[] | undefined,
  callback: QueryCallback,
  extend?: Extend,
): object | undefined {
  const input = withWritableValues(withSafeName(statement))
  let called = false
  let sending = true
  const name = typeof input === 'string' ? undefined : input.name
  const once: QueryCallback = (error, result) => {
    if (called) return
    called = true
    // The driver could not serialise a value, and has closed the prepared statement.
    if (sending && name) delete connection.connection?.parsedStatements?.[name]
    callback(error, result)
  }
  const query = connection.query as (input: unknown, values?: unknown, callback?: QueryCallback) => void
  let own: object | undefined
  try {
    if (name) prepareUnlessPrepared(connection, name, input)
    own = ownQuery(connection, input, values, once, extend)
    if (own === undefined) query.call(connection, input, values, once)
    else query.call(connection, own)
  } catch (error) {
    process.nextTick(once, error as Error)
  }
  sending = false
  return own
}

/** The driver assigns the values to its copy of a statement. That would fail for a frozen object, or for a getter. */
function withWritableValues(input: QueryInput): QueryInput {
  if (typeof input !== 'object' || !('values' in input) || Object.getOwnPropertyDescriptor(input, 'values')?.writable)
    return input
  return withSettings(input, { values: input.values })
}

/** The server keeps only so many bytes of a prepared statement's name. */
const MAX_NAME_BYTES = 63

/**
 * Removes the name of a statement if it is too long for the server. The server would cut it, and two statements could
 * get the same name: then one of them returns the rows of the other.
 */
export function withSafeName(input: QueryInput): QueryInput {
  if (typeof input === 'string' || typeof input.name !== 'string' || Buffer.byteLength(input.name) <= MAX_NAME_BYTES) return input
  return withSettings(input, { name: undefined })
}

/** Sends a statement and resolves to its result. Rejects with its error. */
export function sendAndWait(connection: Connection, input: QueryInput): Promise<pg.QueryResult> {
  return new Promise((resolve, reject) => {
    send(connection, input, undefined, (error, result) => (error ? reject(error) : resolve(result)))
  })
}

type Extend = (Query: QueryClass) => QueryClass

/** Makes the query object for a statement. `undefined`: the driver may make it. */
function ownQuery(connection: Connection, input: QueryInput, values: unknown, callback: QueryCallback, extend?: Extend) {
  const Query = (connection.constructor as unknown as { readonly Query?: QueryClass }).Query
  if (Query === undefined) return undefined
  if (isOnlyNamed(input)) {
    // The driver would copy the configuration property by property. That costs more than the rest of a small statement.
    const Remembering = rememberingClass(Query)
    const query = new (extend?.(Remembering) ?? Remembering)(input.text, values || input.values, callback)
    query.name = input.name
    query.query_timeout = (input as TimedQuery).query_timeout
    return query
  }
  if (extend === undefined) return undefined
  const query = new (extend(Query))(input, values, callback)
  query.query_timeout = (input as TimedQuery).query_timeout
  return query
}

/** Whether a statement has a name and a text, and no other settings than its values and a time-out. */
function isOnlyNamed(input: QueryInput): input is pg.QueryConfig & { readonly name: string } {
  if (typeof input === 'string' || typeof input.name !== 'string' || input.name === '') return false
  for (const key in input) if (key !== 'name' && key !== 'text' && key !== 'values' && key !== 'query_timeout') return false
  return typeof input.text === 'string'
}

/**
 * Makes sure that the server prepares a named statement that it may have refused.
 *
 * The driver sends the text of a named statement once, and assumes that the server accepts it. If the server refuses
 * it, or the driver closes it, then statements with the same name that are pipelined behind it fail: "does not
 * exist". So a statement that is not confirmed yet is closed and prepared again. Closing one that does not exist is
 * no error.
 */
export function prepareUnlessPrepared({ connection: wire }: Connection, name: string, input: QueryInput): void {
  const submitted = wire?.submittedNamedStatements
  if (submitted?.[name] === undefined || wire?.parsedStatements?.[name] !== undefined || wire?.close === undefined) return
  // The driver itself refuses a second text with the same name.
  if (submitted[name] !== (input as pg.QueryConfig).text) return
  delete submitted[name]
  wire.close({ type: 'S', name })
}

/**
 * Sends several statements in one round trip, and calls back with all answers. Each statement is a request of its own
 * (it ends with a Sync message). So the second statement begins when the first one has ended and, outside a
 * transaction, has committed.
 */
export function sendTogether(
  connection: Connection,
  statements: readonly (readonly [QueryInput, (readonly unknown[] | undefined)?])[],
  callback: (answers: readonly Answer[]) => void,
): void {
  const answers: Answer[] = new Array(statements.length)
  let left = statements.length
  pipelined(connection, statements[0]![0], restore => {
    statements.forEach(([input, values], index) => {
      send(connection, input, values, (error, result) => {
        answers[index] = error ? { error } : { result }
        if (--left > 0) return
        restore()
        callback(answers)
      })
    })
  })
}

/**
 * The input for sending a statement again, `spentMs` after the first time.
 *
 * - Its time-out is what is left of `query_timeout`. The driver would begin to count anew.
 * - It has no name, so the server prepares it anew. A migration may have changed the columns of the statement that
 *   was prepared on this connection before.
 */
export function inputForRetry(input: QueryInput, connection: Connection, spentMs: number): QueryInput {
  const limitMs = timeoutOf(connection, input)
  if (typeof input === 'string' && limitMs === undefined) return input
  return withSettings(input, { name: undefined, query_timeout: limitMs && Math.max(1, limitMs - spentMs) })
}

/**
 * Sends the statements of a transaction, each when the previous one has been answered. Calls back with all answers.
 * Statements behind one that fails are not sent, and get its error. Only the last one is, since it ends the transaction.
 */
export function sendInTurn(
  connection: Connection,
  statements: readonly (readonly [QueryInput, (readonly unknown[] | undefined)?])[],
  callback: (answers: readonly Answer[]) => void,
  answers: readonly Answer[] = [],
): void {
  const statement = statements[answers.length]
  if (statement === undefined) {
    callback(answers)
    return
  }
  send(connection, statement[0], statement[1], (error, result) => {
    const skipped = statements.slice(answers.length + 1, -1).map(() => ({ error: error! }))
    sendInTurn(connection, statements, callback, [...answers, ...(error ? [{ error }, ...skipped] : [{ result }])])
  })
}

/**
 * Pipelines the statements that `sendAll` sends, and puts them into one write to the socket. All get the time-out of
 * the application's statement `input`. At the last answer, call `restore`: it puts the connection back into its mode.
 */
export function pipelined(connection: Connection, input: QueryInput, sendAll: (restore: () => void) => void): void {
  const stream = connection.connection?.stream
  const wasPipelined = setPipelined(connection, true)
  stream?.cork?.()
  try {
    withTimeoutOf(input, connection, () => sendAll(() => void setPipelined(connection, wasPipelined)))
  } finally {
    stream?.uncork?.()
  }
}

/** Whether statements are sent before earlier ones have been answered. */
export function isPipelined(connection: Connection): boolean {
  return connection.pipeline === true
}

/** Sets whether statements are sent before earlier ones have been answered. Returns the earlier setting. */
export function setPipelined(client: pg.ClientBase, isOn: boolean): boolean {
  const connection = client as Connection
  const wasOn = connection.pipeline === true
  connection.pipeline = isOn
  return wasOn
}

export type Answer =
  | { readonly error: Error; readonly result?: undefined }
  | { readonly result: pg.QueryResult; readonly error?: undefined }

/**
 * Connects a `pg` client to its server. Uses the callback form of `connect`, since applications that replace
 * `connect` always support that form.
 */
export function connectClient(client: pg.Client): Promise<void> {
  return new Promise((resolve, reject) => client.connect((error: Error | null) => (error ? reject(error) : resolve())))
}

/** Closes the client's socket. Its pending queries and all later ones fail, with `reason` if there is one. */
export function destroy(client: pg.ClientBase, reason?: Error): void {
  ;(client as Connection).connection?.stream?.destroy(reason)
}

/** Whether the client's socket is closed. */
export function isDestroyed(client: pg.ClientBase): boolean {
  return (client as Connection).connection?.stream?.destroyed === true
}

/** The id that the server, or a pooler, gave the connection when it was opened. */
export function processIdOf(client: pg.ClientBase): number | undefined {
  return (client as Connection).processID
}

/** Makes the driver prepare each of its named statements again, unless the server has it. `kept`: the names on the server. */
export function forgetPrepared({ connection: wire }: Connection, kept: ReadonlySet<string>): void {
  const known = wire?.parsedStatements ?? {}
  for (const name of Object.keys(known)) {
    if (!kept.has(name) && Buffer.byteLength(name) <= MAX_NAME_BYTES) delete known[name]
  }
}
