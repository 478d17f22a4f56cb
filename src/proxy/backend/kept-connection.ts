import type pg from 'pg'
import type { Clock, Timer } from '../../core/support/clock.js'
import { inBackground } from '../../core/support/in-background.js'
import { byDeadline } from '../../engines/postgres/driver/dialer.js'
import { connectClient, type Driver, destroy, OWN_TYPES } from '../../engines/postgres/driver/driver.js'
import { codeOf } from '../../engines/postgres/driver/driver-errors.js'

const IDLE_MS = 3_000
const NO_PRIVILEGE = '42501'

/** One connection of the proxy's own. It closes for good when a query fails for more than a privilege, and after a few seconds without one. */
export class KeptConnection {
  readonly client: pg.Client
  readonly #clock: Clock
  readonly #connected: Promise<void>
  #last: Promise<unknown> | undefined
  #idle: Timer | undefined
  #closed: Promise<void> | undefined

  constructor(driver: Driver, config: pg.ClientConfig, clock: Clock) {
    this.#clock = clock
    this.client = new driver.Client(config).on('error', () => void this.close())
    this.#connected = inBackground(() => connectClient(this.client))
    this.#connected.catch(() => {})
  }

  get isClosed(): boolean {
    return this.#closed !== undefined
  }

  /** Resolves to the rows of the last statement. Rejects with `LateError` after `timeoutMs`. */
  async ask<R>(query: pg.QueryConfig | pg.QueryArrayConfig, timeoutMs: number): Promise<R[]> {
    const answer = Promise.all([this.#connected, this.#last]).then(() => this.client.query({ types: OWN_TYPES, ...query }))
    const last = answer.catch(() => {})
    this.#last = last
    this.#idle?.cancel()
    try {
      return [await byDeadline(answer, this.#clock.now() + timeoutMs, this.#clock)].flat().at(-1)!.rows
    } catch (error) {
      if (codeOf(error) !== NO_PRIVILEGE) void this.close()
      throw error
    } finally {
      if (this.#last === last) this.#idle = this.#clock.setTimer(() => void this.close(), IDLE_MS)
    }
  }

  /** Resolves when the server has closed its side, or after a second. Never rejects. */
  close(): Promise<void> {
    this.#idle?.cancel()
    this.#closed ??= byDeadline(this.client.end(), this.#clock.now() + 1_000, this.#clock).catch(() => destroy(this.client))
    return this.#closed
  }
}
