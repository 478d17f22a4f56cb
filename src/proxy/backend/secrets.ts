/**
 * Runs the operator's `--auth-query` on the primary, on one connection of the proxy's own.
 *
 * The primary may refuse that connection: the proxy's role has a new password, or has reached its limit. That must not
 * lock other users out, so the monitor's open connection serves then. It is only the second choice, because a slow query
 * would delay the polls. Remembered secrets would not do: they lack new users, and keep revoked passwords.
 */

import { setTimeout as pause } from 'node:timers/promises'
import type pg from 'pg'
import type { ConnectLimit } from '../../core/cluster/connect-deadlines.ts'
import { OWN_TYPES } from '../../engines/postgres/driver/driver.ts'
import { codeOf } from '../../engines/postgres/driver/driver-errors.ts'
import { LateError } from '../../engines/postgres/driver/own/dialer.ts'
import type { OwnConnection } from '../../engines/postgres/driver/own/own-connection.ts'
import { failoverRetryOf, type ProxyDatabase } from './connector.ts'

const RETRY_MS = 100
const LOGIN_REFUSED = new Set(['28000', '28P01', '53300'])

export class Secrets {
  readonly #database: ProxyDatabase
  readonly #timeoutMs: number
  readonly #isStrict: boolean
  #kept: { readonly to: unknown; readonly connection: OwnConnection } | undefined
  #isClosed = false

  constructor(database: ProxyDatabase, { timeoutMs, isStrict }: ConnectLimit) {
    this.#isStrict = isStrict
    this.#database = database
    this.#timeoutMs = timeoutMs
  }

  /** Resolves to the second column of the first row. Waits for a primary, as a login does. One call at a time. */
  async lookUp(text: string, user: string): Promise<string | undefined> {
    const retry = failoverRetryOf(this.#database, this.#timeoutMs)
    for (; ; await pause(RETRY_MS)) {
      await this.#database.wake()
      try {
        const [row] = await this.#rowsOf({ text, values: [user], rowMode: 'array', types: OWN_TYPES })
        if (row !== undefined && row.length < 2) throw new RangeError('expected two columns: the user and the secret')
        return typeof row?.[1] === 'string' ? row[1] : undefined
      } catch (error) {
        // The database's encoding lacks a character of the name.
        if (codeOf(error) === '22P05') return undefined
        const isFinal = error instanceof RangeError || /^(?!57)\d[\dA-Z]{4}$/.test(codeOf(error))
        const waitsOn = !this.#isStrict && error instanceof LateError && this.#primary?.node.health.reachable === false
        if (isFinal || this.#isClosed) throw error
        if (!waitsOn && !(await retry.waitForPrimary('read', undefined))) throw error
      }
    }
  }

  close(): void {
    this.#isClosed = true
    void this.#kept?.connection.close()
  }

  async #rowsOf(query: pg.QueryArrayConfig): Promise<unknown[][]> {
    try {
      return await this.#connection().query(query, this.#timeoutMs)
    } catch (error) {
      const client = LOGIN_REFUSED.has(codeOf(error)) ? await this.#primary?.own.queries.monitorClient() : undefined
      if (client === undefined) throw error
      // The next poll's deadline bounds this query, too.
      return (await client.query(query)).rows
    }
  }

  get #primary() {
    return this.#database.nodes.find(
      ({ node }) => node === this.#database.cluster.primary && (node.usable || !node.health.reachable),
    )
  }

  #connection(): OwnConnection {
    const primary = this.#primary
    if (primary === undefined || this.#isClosed) throw new Error('no server is known to be the primary')
    if (this.#kept?.to !== primary.own) void this.#kept?.connection.close()
    if (this.#kept?.connection.isClosed !== false) this.#kept = { to: primary.own, connection: primary.dial() }
    return this.#kept.connection
  }
}
