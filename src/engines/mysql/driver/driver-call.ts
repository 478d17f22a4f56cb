import type { EventEmitter } from 'node:events'
import type { Connection, QueryOptions } from 'mysql2'
import { copyValues, isObject } from '../../sql/pool/queue/copy-values.ts'
import type { Driver } from './driver.ts'
import { convertNow, formatNow, type WithText } from './serialize-values.ts'

export type Method = 'query' | 'execute'

/** The arguments of mysql2's `query` or `execute`, from the application's call until the driver gets them. */
export class DriverCall {
  /** Whether the driver has put the values into the text. */
  isFormatted = false
  readonly method: Method
  #input: string | QueryOptions
  #values: unknown
  #isCopied = false
  #withText: WithText | undefined

  constructor(method: Method, input: string | QueryOptions, values: unknown) {
    this.method = method
    this.#input = input
    this.#values = values
  }

  get input(): string | QueryOptions {
    return this.#input
  }

  /** The text with its positional values, as the connection would send it. Throws the driver's error for a bad value. */
  textOn(connection: Connection): string {
    const { sql, values } = typeof this.#input === 'string' ? { sql: this.#input, values: undefined } : this.#input
    return connection.format(sql, this.#values ?? values)
  }

  sendOn(connection: Connection, done?: (error: unknown, rows?: unknown, fields?: unknown) => void): EventEmitter {
    // `execute` reads the values only once its statement is prepared.
    if (this.method === 'execute') this.copyArguments()
    else this.isFormatted = true

    const send = () => connection[this.method as 'query'](this.#input as QueryOptions, this.#values as [], done)
    return this.#withText === undefined ? send() : this.#withText(connection, send)
  }

  /** From now on, the application may change its options and built-in data. Returns whether {@link serialize} must follow. */
  copyArguments(): boolean {
    if (this.#isCopied) return false
    this.#isCopied = true

    let isShared = false
    const noteShared = (copy: unknown) => {
      isShared = true
      return copy
    }

    const input = this.#input
    const given = this.#values
    this.#values = copyValues(given, noteShared)
    if (!isObject(input)) return isShared

    // A tagged template inherits `sql` and `values` as getters.
    const { sql, values } = input
    this.#input = { ...input, sql, values: values === given ? this.#values : copyValues(values, noteShared) } as QueryOptions
    return isShared
  }

  /** Serializes what the copy shares with the application. `formatter` stands for the connection that will send the statement. */
  serialize(formatter: Connection, driver: Driver): void {
    const options = isObject(this.#input) ? this.#input : { sql: this.#input }
    const { sql, namedPlaceholders, values: own } = options as QueryOptions
    if (this.method === 'query') {
      const values = this.#values === undefined ? own : this.#values
      this.#withText = formatNow(formatter, { sql, values, namedPlaceholders })
      return
    }

    this.#values = convertNow(formatter, { sql, values: own || this.#values }, driver)
    if (own) this.#input = { ...options, values: this.#values } as QueryOptions
  }
}
