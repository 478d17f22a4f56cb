/**
 * Sends several statements as one request: with a single Sync message, at the end. A pooler also takes them as one,
 * and gives all of them to one session on the server.
 *
 * Through a pooler, pipelining statements with a Sync each would be wrong. PgBouncer before 1.21 takes a session for
 * idle as soon as the first of several requests has been answered. If our connection breaks then, because the process
 * was killed for example, PgBouncer gives that session to another client. That client would get the answers to our
 * requests.
 */
import type pg from 'pg'
import { type Answer, type Connection, prepareUnlessPrepared, type QueryInput, sendInTurn, withSafeName } from './driver.js'
import { type DriverQuery, extendedOnce, type QueryClass, type Wire } from './driver-query.js'
import { withSettings } from './with-settings.js'

export type OneStatement = readonly [QueryInput, (readonly unknown[] | undefined)?]
type AnswersCallback = (answers: readonly Answer[]) => void

/**
 * Sends several statements as one request. Without a transaction block, all or none of the statements take effect.
 * Calls back once, when all have been answered. After a statement that fails, the server skips the rest: they get the
 * same error.
 *
 * `isMulti`: one of the texts holds several statements. The protocol does not allow that in one request, so the
 * statements are sent one after the other, in a transaction. `main`: the index of the statement whose text tracers
 * show for the request.
 */
export function sendAsOne(
  connection: Connection,
  statements: readonly OneStatement[],
  callback: AnswersCallback,
  isMulti = false,
  main = 0,
): void {
  const { Query } = connection.constructor as unknown as { readonly Query?: QueryClass }
  if (isMulti || Query === undefined) {
    sendInTurn(connection, [['BEGIN'], ...statements, ['COMMIT']], answers => {
      const commit = answers.at(-1)!
      callback(answers.slice(1, -1).map(answer => (answer.error === undefined && commit.error !== undefined ? commit : answer)))
    })
    return
  }
  const safe = statements.map(([input, values]): OneStatement => [withSafeName(input), values])
  for (const [input] of safe) if (typeof input === 'object' && input.name) prepareUnlessPrepared(connection, input.name, input)
  const group = new StatementGroup(Query, connection, safe, callback)
  group.next = main
  connection.query(Object.setPrototypeOf(group, prototypeFor(Query)) as pg.Submittable)
}

/**
 * Returns a prototype with the methods of `StatementGroup`, which inherits from the driver's class `Query`. While a
 * connection pipelines, the driver takes only instances of its own `Query` class.
 */
const prototypeFor = extendedOnce<object>(Query =>
  Object.create(Query.prototype, Object.getOwnPropertyDescriptors(StatementGroup.prototype)),
)

/** Looks like one query to the driver, and passes each answer on to the query that it belongs to. */
class StatementGroup {
  callback: (error?: unknown) => void
  readonly query_timeout: number | undefined
  readonly #queries: readonly DriverQuery[]
  readonly #answers: Answer[] = []
  /** The index of the query that the server answers next. Before the request is sent, that of the query which names it. */
  next = 0

  constructor(Query: QueryClass, connection: Connection, statements: readonly OneStatement[], callback: AnswersCallback) {
    const types = {
      getTypeParser: (...args: unknown[]) => (connection.getTypeParser as (...args: unknown[]) => unknown)(...args),
    }
    const { binary } = connection as { readonly binary?: boolean }
    this.#queries = statements.map(([input, values], index) => {
      const own = input as Partial<pg.QueryConfig> & { readonly binary?: boolean; readonly queryMode?: string }
      // Alone, a statement without a name and values would get its rows as text.
      const isBinary = (own.binary ?? binary) && Boolean(own.name || own.queryMode || (values ?? own.values)?.length)
      const config = withSettings(input, { types: own.types ?? types, binary: isBinary, queryMode: 'extended' })
      return new Query(config, values, (error, result) => {
        this.#answers[index] ??= error ? { error } : { result }
      })
    })
    this.query_timeout = statements.map(([input]) => (input as { query_timeout?: number }).query_timeout).find(Boolean)
    // The driver calls this, too, when its own time-out is over.
    this.callback = error => {
      this.callback = () => {}
      callback(statements.map((_, index) => this.#answers[index] ?? { error: error as Error }))
    }
  }

  get name() {
    return this.#queries[this.next]?.name
  }
  get text() {
    return this.#queries[this.next]?.text
  }
  submit(connection: Wire): void {
    this.next = 0
    const withoutSync = Object.create(connection, { sync: { value: () => {} } }) as Wire
    this.#queries.forEach((query, index) => {
      const error = query.submit(withoutSync)
      if (error) this.#answers[index] = { error }
      // The query has failed while it was being sent, and has closed its prepared statement.
      else if (this.#answers[index] !== undefined && query.name) delete connection.parsedStatements[query.name]
    })
    connection.sync()
    this.#skipUnsent()
  }
  handleRowDescription(message: unknown): void {
    this.#queries[this.next]!.handleRowDescription(message)
  }
  handleDataRow(message: unknown): void {
    this.#queries[this.next]!.handleDataRow(message)
  }
  handleCommandComplete(message: unknown, connection: Wire): void {
    this.#queries[this.next]!.handleCommandComplete(message, connection)
    this.handleEmptyQuery(connection)
  }
  handleEmptyQuery(connection: Wire): void {
    this.#queries[this.next]!.handleReadyForQuery(connection)
    this.next++
    this.#skipUnsent()
  }
  handleReadyForQuery(): void {
    this.callback()
  }
  handleError(error: unknown): void {
    this.callback(error)
  }
  /**
   * Skips queries that never reached the server, because the driver could not send one of their values. No answer
   * comes for them.
   */
  #skipUnsent(): void {
    while (this.#answers[this.next] !== undefined) this.next++
  }
}
