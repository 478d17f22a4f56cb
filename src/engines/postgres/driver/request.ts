/** Sends several statements as one request, and hands each answer to its step. */

import type { Column, OwnSql } from '../server/own-sql.js'
import { OWN_TYPES } from '../server/own-types.js'
import type { QueryCallback, QueryInput } from './driver.js'
import { codeOf } from './driver-errors.js'
import { type DriverQuery, extendedOnce, type Wire } from './driver-query.js'
import { type DriverStep, decides, type Reply } from './steps.js'

type RequestClass = new (
  input: QueryInput,
  values: unknown,
  callback: QueryCallback,
  steps: readonly DriverStep[],
  reply: Reply,
) => DriverQuery

/**
 * One request. To the driver and to tracers it is the application's query. It sends our statements around that one, and
 * keeps their answers apart. While a connection pipelines, the driver takes only instances of its own class.
 */
export const requestClassOf = extendedOnce<RequestClass>(
  Query =>
    class Request extends Query {
      readonly #steps: readonly DriverStep[]
      readonly #reply: Reply
      readonly #own = { name: this.name, text: this.text }
      /** The step that the server answers next. -1 before and while the request is sent. */
      #at = -1
      #columns: readonly Column[] | undefined
      #phase: 'sending' | 'waiting' | 'ended' = 'waiting'
      /** Why the driver could not send the application's statement. No answer comes for that one. */
      #unsent: Error | undefined

      constructor(input: QueryInput, values: unknown, callback: QueryCallback, steps: readonly DriverStep[], reply: Reply) {
        super(input, values, callback)
        this.#steps = steps
        this.#reply = reply
      }

      override submit(wire: Wire): null {
        wire.stream.cork?.()
        for (const { sql } of this.#steps) {
          if (sql === undefined) this.#submitStatement(wire)
          else wire.stream.write(messagesOf(sql, wire))
        }
        wire.sync()
        wire.stream.uncork?.()
        this.#advance()
        return null
      }

      #submitStatement(wire: Wire): void {
        // As a simple query, it would get its rows as text.
        if (!this.requiresPreparation()) Object.assign(this, { queryMode: 'extended', binary: false })
        this.#phase = 'sending'
        const refusal = super.submit(withoutSync(wire))
        this.#phase = 'waiting'
        // After a value that it cannot serialise, the driver has closed the prepared statement.
        if (this.#unsent !== undefined && this.name) delete wire.parsedStatements[this.name]
        this.#unsent ??= refusal ?? undefined
      }

      /** The driver notes by `name` and `text` which statement the server has prepared. */
      #advance(): void {
        this.#at++
        if (this.#unsent !== undefined && this.#steps[this.#at]?.role === 'statement') this.#at++
        const sql = this.#steps[this.#at]?.sql
        this.#columns = sql?.columns
        this.name = (sql ?? this.#own).name
        this.text = (sql ?? this.#own).text
      }

      get #isStatement(): boolean {
        return this.#steps[this.#at]!.sql === undefined
      }

      override handleRowDescription(message: { readonly fields: readonly Column[] }): void {
        if (this.#isStatement) super.handleRowDescription(message)
        else this.#columns = message.fields
      }

      override handleDataRow(message: { readonly fields: readonly (string | null)[] }): void {
        if (this.#isStatement) super.handleDataRow(message)
        else if (this.#columns?.length) this.#reply.take(this.#steps[this.#at]!, rowOf(this.#columns, message.fields))
      }

      override handleCommandComplete(message: unknown, wire: Wire): void {
        if (this.#isStatement) super.handleCommandComplete(message, wire)
        this.#advance()
      }

      override handleEmptyQuery(): void {
        this.#advance()
      }

      override handleReadyForQuery(wire: Wire): void {
        this.#phase = 'ended'
        if (this.#unsent === undefined) super.handleReadyForQuery(wire)
        else super.handleError(this.#unsent, wire)
      }

      override handleError(error: Error, wire: Wire): void {
        // An error at the Sync counts as one of the last step.
        const skipped = this.#steps.slice(Math.min(Math.max(0, this.#at), this.#steps.length - 1))
        const name = skipped[0]?.sql?.name
        // An application that has given us its own pool may have run DISCARD ALL there.
        if (name !== undefined && codeOf(error) === '26000') delete wire.parsedStatements[name]
        if (this.#phase === 'sending') this.#unsent = error
        else if (this.#phase === 'waiting' && this.#at > 0 && !skipped.some(decides)) {
          this.#reply.fail(skipped, error)
          this.handleReadyForQuery(wire)
        } else super.handleError(this.#unsent ?? error, wire)
      }
    },
)

function rowOf(columns: readonly Column[], fields: readonly (string | null)[]): Record<string, unknown> {
  const row: Record<string, unknown> = {}
  for (const [at, { name, dataTypeID = 0 }] of columns.entries()) {
    const field = fields[at]
    row[name] = field == null ? null : OWN_TYPES.getTypeParser(dataTypeID)(field)
  }
  return row
}

const syncless = new WeakMap<Wire, Wire>()

/** The driver ends each query with a Sync. On this object it sends none. */
function withoutSync(wire: Wire): Wire {
  return syncless.get(wire) ?? syncless.set(wire, Object.create(wire, { sync: { value() {} } })).get(wire)!
}

/** Our statements follow every write, so each is encoded only once. */
const encoded = { withParse: new WeakMap<OwnSql, Buffer>(), prepared: new WeakMap<OwnSql, Buffer>() }

function messagesOf(sql: OwnSql, wire: Wire): Buffer {
  const { name = '', text, columns } = sql
  const isPrepared = name !== '' && wire.parsedStatements[name] !== undefined
  const known = isPrepared ? encoded.prepared : encoded.withParse
  if (known.has(sql)) return known.get(sql)!
  const parts: Buffer[] = []
  const encoder: Wire = Object.create(wire, { stream: { value: { writable: true, write: (part: Buffer) => parts.push(part) } } })
  // It may exist although the driver has forgotten it. To close one that does not exist is no error.
  if (!isPrepared && name !== '') encoder.close({ type: 'S', name })
  if (!isPrepared) encoder.parse({ name, text })
  encoder.bind({ statement: name })
  if (columns === undefined) encoder.describe({ type: 'P' })
  encoder.execute({})
  return known.set(sql, Buffer.concat(parts)).get(sql)!
}
