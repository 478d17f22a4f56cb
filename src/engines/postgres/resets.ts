/**
 * The connections of one pool that are being reset, and the callers who wait for them.
 *
 * To the application such a connection is idle: it has released it. A plain pool would give it to the next caller. So
 * that caller waits a moment for the reset, and opens no second connection. A reset is also quicker than connecting.
 */
import type { Clock } from '../../core/support/clock.js'
import { destroy } from './driver.js'
import type { PooledLease } from './lease.js'
import { renewClient } from './lent-client.js'
import { resetConnection } from './reset-connection.js'
import type { SetUps } from './set-up.js'

/** A caller waits at most this long for a reset. It may hang on a lock, and that is not his trouble (rule 11). */
const WAIT_MS = 50

export class Resets {
  /** How many connections are being reset. */
  size = 0
  readonly #setUps: SetUps
  readonly #clock: Clock
  readonly #timeoutMs: number
  /** Each function ends the wait of one caller. In the order of their arrival. */
  readonly #waiting = new Set<() => void>()

  constructor(setUps: SetUps, clock: Clock, timeoutMs: number) {
    this.#setUps = setUps
    this.#clock = clock
    this.#timeoutMs = timeoutMs
  }

  /**
   * Clears the state that the last caller left on the connection: settings, locks, temporary tables. Then calls
   * `giveBack`, and lets the next caller go on.
   *
   * `giveBack` must close the connection if it was not reset. That is so if the reset fails, or if the application's
   * set-up cannot be repeated. It is also so through a pooler, which itself resets the database session behind it.
   */
  async run({ connection, tag }: PooledLease, giveBack: (isReset: boolean) => void): Promise<void> {
    if (!this.#setUps.canRepeat || tag.pooler !== undefined) return giveBack(false)
    const timer = this.#clock.setTimer(() => destroy(connection), this.#timeoutMs, { keepAlive: true })
    let isReset = true
    this.size++
    try {
      await resetConnection(connection)
      renewClient(connection)
      await this.#setUps.repeat(connection)
    } catch {
      isReset = false
    }
    this.size--
    timer.cancel()
    giveBack(isReset)
    const [next] = this.#waiting
    next?.()
  }

  /** Whether a connection is being reset that no caller waits for. */
  get hasUnclaimed(): boolean {
    return this.size > this.#waiting.size
  }

  /** Calls `goOn` once: when a reset has ended, or when that takes too long. */
  wait(goOn: () => void): void {
    const endWait = () => {
      this.#waiting.delete(endWait)
      timer.cancel()
      goOn()
    }
    const timer = this.#clock.setTimer(endWait, WAIT_MS, { keepAlive: true })
    this.#waiting.add(endWait)
  }

  /** Lets all callers go on now. */
  endWaits(): void {
    for (const endWait of [...this.#waiting]) endWait()
  }
}
