import type { EventEmitter } from 'node:events'
import type { Connection, QueryOptions } from 'mysql2'
import { copyValues, isObject } from '../../sql/pool/copy-values.js'

export type Method = 'query' | 'execute'

/** The arguments of mysql2's `query` or `execute`, from the application's call until the driver gets them. */
export class DriverCall {
  /** Whether the driver has put the values into the text. */
  isFormatted = false
  readonly #method: Method
  #input: string | QueryOptions
  #values: unknown
  #isCopied = false

  constructor(method: Method, input: string | QueryOptions, values: unknown) {
    this.#method = method
    this.#input = input
    this.#values = values
  }

  get input(): string | QueryOptions {
    return this.#input
  }

  sendOn(connection: Connection, done?: (error: unknown, rows?: unknown, fields?: unknown) => void): EventEmitter {
    // `execute` reads the values only once its statement is prepared.
    if (this.#method === 'execute') this.copyArguments()
    else this.isFormatted = true

    return connection[this.#method as 'query'](this.#input as QueryOptions, this.#values as [], done)
  }

  /** From now on, the application may change its options and values. */
  copyArguments(): void {
    if (this.#isCopied) return
    this.#isCopied = true

    const input = this.#input
    const given = this.#values
    this.#values = copyValues(given)
    if (!isObject(input)) return

    // A tagged template inherits `sql` and `values` as getters.
    const { sql, values } = input
    this.#input = { ...input, sql, values: values === given ? this.#values : copyValues(values) } as QueryOptions
  }
}
