/** Runs the operator's `--auth-query` on the primary, on one connection of the proxy's own. */
import { setTimeout as pause } from 'node:timers/promises'
import { codeOf } from '../../engines/postgres/driver/driver-errors.js'
import type { ProxyDatabase } from './connector.js'
import type { KeptConnection } from './kept-connection.js'

const RETRY_MS = 100

export class Secrets {
  readonly #database: ProxyDatabase
  readonly #timeoutMs: number
  #kept: { readonly to: unknown; readonly connection: KeptConnection } | undefined
  #isClosed = false

  constructor(database: ProxyDatabase, timeoutMs: number) {
    this.#database = database
    this.#timeoutMs = timeoutMs
  }

  /** Resolves to the second column of the first row. Waits for a primary, as a login does. One call at a time. */
  async ask(text: string, user: string): Promise<string | undefined> {
    const { clock } = this.#database
    const deadline = clock.now() + this.#timeoutMs
    for (; ; await pause(RETRY_MS)) {
      await this.#database.wake()
      try {
        const [row] = await this.#connection().ask<unknown[]>({ text, values: [user], rowMode: 'array' }, this.#timeoutMs)
        if (row !== undefined && row.length < 2) throw new RangeError('expected two columns: the user and the secret')
        return typeof row?.[1] === 'string' ? row[1] : undefined
      } catch (error) {
        // The database's encoding lacks a character of the name.
        if (codeOf(error) === '22P05') return undefined
        const isFinal = error instanceof RangeError || /^(?!57)\d[\dA-Z]{4}$/.test(codeOf(error))
        if (isFinal || this.#isClosed || clock.now() >= deadline) throw error
      }
    }
  }

  close(): void {
    this.#isClosed = true
    void this.#kept?.connection.close()
  }

  get #primary() {
    return this.#database.nodes.find(({ node }) => node === this.#database.cluster.primary && node.usable)
  }

  #connection(): KeptConnection {
    const primary = this.#primary
    if (primary === undefined || this.#isClosed) throw new Error('no server is known to be the primary')
    if (this.#kept?.to !== primary.own) void this.#kept?.connection.close()
    if (this.#kept?.connection.isClosed !== false) this.#kept = { to: primary.own, connection: primary.dial() }
    return this.#kept.connection
  }
}
