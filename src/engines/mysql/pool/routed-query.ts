/** What `query` and `execute` of a pool or a connection return. As in mysql2, it calls back, or emits its rows. */
import { EventEmitter } from 'node:events'
import { Readable, type ReadableOptions } from 'node:stream'
import type { Connection, QueryOptions } from 'mysql2'
import { inThisContext } from '../../sql/connections/callers-context.ts'
import { HeldRows } from '../../sql/pool/held-rows.ts'
import { DriverCall, type Method } from '../driver/driver-call.ts'
import { breaksConnection } from '../driver/driver-errors.ts'
import type { Done, Request, Result } from '../driver/request.ts'
import { withoutPlacedNames } from '../statement/placed-names.ts'
import { withRawValues } from '../statement/raw-values.ts'
import { applySettings, type Settings } from './settings.ts'

/** An option of `execute`: the prepared statement is closed after its answer. */
export const UNCACHED = Symbol('uncached')

/** Pauses the connection that delivers a caller's rows, as long as it does so. */
export class Flow {
  #isPaused = false
  #deferred: Set<() => void> | undefined
  #connection: Connection | undefined

  pause(): void {
    this.#isPaused = true
    this.#connection?.pause()
  }

  resume(): void {
    this.#isPaused = false
    this.#connection?.resume()
    for (const goOn of this.#deferred ?? []) process.nextTick(goOn)
    this.#deferred = undefined
  }

  /** Whether it is paused. If so, `goOn` is called when it resumes. */
  defers(goOn: () => void): boolean {
    if (this.#isPaused) this.#deferred = new Set(this.#deferred).add(goOn)
    return this.#isPaused
  }

  follow(connection: Connection | undefined): void {
    const before = this.#connection
    this.#connection = connection
    if (!this.#isPaused) return
    before?.resume()
    connection?.pause()
  }
}

export class RoutedQuery extends EventEmitter implements Request {
  readonly sql: string
  readonly values: unknown
  readonly call: DriverCall
  isSpent = false
  readonly #callback: Done | undefined
  readonly settings: Settings | undefined
  #flow: Flow | undefined
  #emit: EventEmitter['emit'] | undefined
  /** The answers to writes. They are emitted when the session has the writes' position, or before further rows. */
  #headers: unknown[] | undefined
  #held: HeldRows | undefined

  /** `args`: those of mysql2's method. */
  constructor(method: Method, [input, values, callback]: readonly unknown[], settings: Settings | undefined, flow?: Flow) {
    super()
    const options = (typeof input === 'object' && input !== null ? input : undefined) as QueryOptions | undefined
    const given = typeof values === 'function' ? undefined : values
    const sql = options === undefined ? input : options.sql
    this.values = method === 'query' ? (given === undefined ? options?.values : given) : options?.values || given
    const text = typeof sql !== 'string' ? '' : method === 'query' ? withRawValues(sql, this.values) : sql
    this.sql = settings?.queryFormat ? withoutPlacedNames(text) : text
    // The driver would run a command of `createQuery` with its own callback, not with Tidemark's.
    const isCommand = options instanceof EventEmitter
    const done = typeof values === 'function' ? values : (callback ?? (options as { onResult?: Done } | undefined)?.onResult)
    this.call = new DriverCall(method, isCommand ? (sql as string) : (input as QueryOptions), this.values)
    this.#callback = done as Done | undefined
    this.settings = settings
    this.#flow = flow
    if (done === undefined) this.#emit = inThisContext((event: string, ...args: unknown[]) => this.emit(event, ...args))
  }

  get isStream(): boolean {
    return this.#callback === undefined
  }

  holdRows(): void {
    const emit = this.#emit
    if (emit === undefined || this.#held !== undefined) return
    const held = new HeldRows(goOn => this.#flow?.defers(goOn) === true)
    this.#held = held
    this.#emit = (...args) => {
      held.add(() => emit(...args))
      return true
    }
  }

  /** As in mysql2, `await` fails loudly. A query that somebody listens to may be the result of an async function. */
  // biome-ignore lint/suspicious/noThenProperty: it exists to refuse `await`
  get then(): (() => never) | undefined {
    if (this.#callback !== undefined || this.eventNames().length > 0) return undefined
    return () => {
      throw new TypeError('The result of query() is not a promise, as in mysql2. Pass a callback, or use db.pool.promise().')
    }
  }

  /** A spent query is sent again only for its effect on the connection, and emits nothing then. */
  send(connection: Connection, done: Done): void {
    const restore = this.settings && applySettings(connection, this.settings)
    const closes = (this.call.input as { readonly [UNCACHED]?: boolean } | undefined)?.[UNCACHED] === true
    const end: Done =
      restore === undefined && !closes
        ? done
        : (error, rows, fields) => {
            restore?.()
            if (closes && !breaksConnection(error)) connection.unprepare(this.call.input as string)
            done(error, rows, fields)
          }

    try {
      if (this.#callback === undefined && !this.isSpent) this.#sendForEvents(connection, end)
      else this.call.sendOn(connection, end)
    } catch (error) {
      end(error)
    }
  }

  /** Tells the caller of the end of `work`, in the present context. `unheard` gets an error that nobody listens to. */
  follow(work: Promise<Result>, unheard?: (error: unknown) => void): this {
    const deliver = (error: unknown, [rows, fields]: readonly unknown[] = []) => {
      if (this.#callback === undefined) {
        if (error && this.listenerCount('error') > 0) this.emit('error', error)
        else if (error) unheard?.(error)
      } else if (error) this.#callback(error)
      else if (fields) this.#callback(null, rows, fields)
      else this.#callback(null, rows)
      this.emit('end')
    }

    const end = (error: unknown, result?: readonly unknown[]) => {
      this.#emitHeaders()
      if (this.#held === undefined) return deliver(error, result)
      this.#held.add(inThisContext(() => deliver(error, result)))
      this.#held.release()
    }

    // Outside the promise chain, an exception of the application is an uncaught one, as with the driver.
    work.then(
      result => process.nextTick(end, null, result),
      error => process.nextTick(end, error),
    )

    return this
  }

  /** The rows as a stream. While its buffer is full, the connection is not read. */
  stream(options?: ReadableOptions): Readable {
    this.#flow ??= new Flow()
    const flow = this.#flow
    const stream = new Readable({ ...options, objectMode: true, read: () => flow.resume() })
    stream.once('close', () => {
      // The remaining rows are read and dropped. mysql2 emits `end` for a destroyed stream, too, and libraries wait for it.
      flow.resume()
      if (!stream.readableEnded) stream.emit('end')
    })

    this.on('fields', fields => stream.destroyed || stream.emit('fields', fields))
    this.on('result', (row, index) => {
      if (stream.destroyed) return
      if (!stream.push(row)) flow.pause()
      stream.emit('result', row, index)
    })

    this.on('error', error => stream.destroy(error)).on('end', () => stream.destroyed || stream.push(null))
    return stream
  }

  #sendForEvents(connection: Connection, done: Done): void {
    const command = this.call.sendOn(connection)
    // The results as a callback would get them, without the rows.
    const seen: unknown[] = []
    let hasEnded = false
    let isHeader = false
    // The server describes the columns before it runs the statement. Until a row follows, another server can still take over.
    let heldFields: unknown

    const emitFields = () => {
      const fields = heldFields
      if (fields === undefined) return
      heldFields = undefined
      this.isSpent = true
      this.#flow?.follow(connection)
      this.#emitHeaders()
      this.#emit!('fields', fields)
    }

    const end = (error?: unknown) => {
      if (hasEnded) return
      if (!error) emitFields()
      hasEnded = true
      // A command without a callback does not hear that its connection has broken.
      connection.off('error', end)
      this.#flow?.follow(undefined)
      done(error, seen.length > 1 ? seen : seen[0])
    }

    connection.on('error', end)
    command.on('error', end).on('end', end)
    command.on('fields', fields => {
      if (hasEnded) return
      emitFields()
      isHeader = fields === undefined
      heldFields = fields
      if (!isHeader) seen.push([])
    })

    command.on('result', (row, index) => {
      if (hasEnded) return
      emitFields()
      if (!isHeader) return this.#emit!('result', row, index)
      seen.push(row)
      this.#headers = [...(this.#headers ?? []), row]
    })
  }

  #emitHeaders(): void {
    for (const header of this.#headers?.splice(0) ?? []) {
      this.#emit!('fields', undefined)
      this.#emit!('result', header)
    }
  }
}
