/**
 * The connections of one pool that are being reset, and the caller who waits for one.
 *
 * To the application such a connection is idle: it has released it. A plain pool would give it to the next caller. So
 * that caller waits a moment for the reset, and opens no second connection. A reset is also quicker than connecting.
 */
import type { Clock } from '../../../../core/time/clock.ts'
import { settleWithin } from '../../../../core/time/settle-within.ts'
import { type Connection, destroy, sendAndWait } from '../../driver/driver.ts'
import type { PoolMode } from '../identify/pool-mode.ts'
import { holdLocksOnce, keepLastingState, queryLastingState, withNotificationsHeld } from './lasting-state.ts'
import type { PooledLease, Tag } from './lease.ts'
import { renewClient } from './lent-client.ts'
import { resetPooled } from './pooled-reset.ts'
import { resetDirect, resetExceptLocks } from './reset-connection.ts'
import type { SetUps } from './set-up.ts'

/** A caller waits at most this long for a reset. It may hang on a lock, which is not the caller's concern (rule 11). */
const WAIT_MS = 50
/** Fewer closed connections than this may be those of a migration or a script. */
const MANY_CLOSED = 20

const CUSTOM_CLIENT =
  "connections of a custom Client class cannot be reset, so Tidemark keeps closing them. The logins can cost a server more than replicas save it. Move the class's work to a connect listener: see docs/recipes/orms.md#settings-that-you-must-move"

const OWN_LOCKS = `SELECT FROM pg_catalog.pg_locks
  WHERE locktype OPERATOR(pg_catalog.=) 'advisory' AND pid OPERATOR(pg_catalog.=) pg_catalog.pg_backend_pid()`

type ProbeMode = (connection: Connection) => Promise<PoolMode>

export class Resets {
  /** Gets one line if connections are often closed instead. */
  warn: ((message: string) => void) | undefined
  readonly #setUps: SetUps
  readonly #clock: Clock
  readonly #timeoutMs: number
  readonly #probeMode: ProbeMode
  readonly #running = new Set<Promise<void>>()
  /** Lets the waiting caller go on. */
  #endWait: (() => void) | undefined
  #closedCount = 0

  constructor(setUps: SetUps, clock: Clock, timeoutMs: number, probeMode: ProbeMode) {
    this.#setUps = setUps
    this.#clock = clock
    this.#timeoutMs = timeoutMs
    this.#probeMode = probeMode
  }

  /** How many connections are being reset. */
  get size(): number {
    return this.#running.size
  }

  /**
   * Clears the state that the last caller left on the connection: settings, locks, temporary tables. Then calls
   * `release`, and lets the waiting caller go on.
   *
   * `release` must close the connection if it was not reset. That is so if the reset fails or takes too long, or if
   * the application's set-up cannot be repeated. It is also so if a transaction is open through a pooler that is not
   * known to be in session mode: the pooler then discards that session.
   */
  begin(lease: PooledLease, release: (isReset: boolean) => void): void {
    const { connection, tag, isReset: hasTravelled } = lease
    lease.isReset = false
    if (!this.#setUps.canRepeat && ++this.#closedCount === MANY_CLOSED) this.warn?.(CUSTOM_CLIENT)

    const mayShareSession = tag.pooler !== undefined && tag.pooler.mode !== 'session'
    if (!this.#setUps.canRepeat || (mayShareSession && connection.getTransactionStatus?.() !== 'I')) {
      release(false)
      return
    }

    if (hasTravelled && this.#setUps.isEmpty) {
      renewClient(connection)
      release(true)
      return
    }

    const reset = settleWithin(this.#clock, this.#timeoutMs, () => this.#renew(lease, hasTravelled)).then(result => {
      const isReset = 'value' in result && result.value
      if (!('value' in result)) destroy(connection)
      this.#running.delete(reset)
      release(isReset)
      this.endWait()
    })
    this.#running.add(reset)
  }

  /**
   * Resets a direct connection that stays with its caller, except for its advisory locks. Closes it if that fails or takes too
   * long. A setup that takes a lock then holds it once more, until the next full reset.
   */
  async exceptLocks(connection: Connection): Promise<void> {
    const result = await settleWithin(this.#clock, this.#timeoutMs, async () => {
      await resetExceptLocks(connection)
      await withNotificationsHeld(connection, async () => {
        renewClient(connection)
        if (!this.#setUps.isEmpty) await this.#setUps.repeat(connection)
      })

      // A setup that begins with DISCARD ALL has released them.
      const hasLostLocks = !this.#setUps.isEmpty && (await sendAndWait(connection, OWN_LOCKS)).rowCount === 0
      if (hasLostLocks) throw new Error('the setup has released the locks')
    })
    if (!('value' in result)) destroy(connection)
  }

  /** Calls `goOn` once: when a reset has ended, when that takes too long, or at {@link endWait}. */
  wait(goOn: () => void): void {
    this.endWait()
    const timer = this.#clock.setTimer(() => this.endWait(), WAIT_MS, { keepAlive: true })
    this.#endWait = () => {
      this.#endWait = undefined
      timer.cancel()
      goOn()
    }
  }

  /** Lets the waiting caller go on, if there is one. */
  endWait(): void {
    this.#endWait?.()
  }

  /** Resolves when the connections that are being reset now have been given back. */
  async ended(): Promise<void> {
    await Promise.all(this.#running)
  }

  /** Resolves to whether the connection can be used again. */
  async #renew({ connection, tag }: PooledLease, hasTravelled: boolean): Promise<boolean> {
    const { pooler, parameters } = tag
    if (pooler !== undefined) await pooler.learnMode(() => this.#probeMode(connection))

    const ownsSession = pooler?.mode !== 'transaction'
    if (!ownsSession && !parameters?.areChanged) return true

    if (ownsSession && !hasTravelled) {
      if (pooler === undefined) await resetDirect(connection, tag)
      else if (!(await resetPooled(connection, tag.resetPlan))) return false
    }
    if (parameters !== undefined) await parameters.restore()

    if (this.#setUps.isEmpty) renewClient(connection)
    else await withNotificationsHeld(connection, () => this.#setUpAgain(connection, tag))
    return true
  }

  async #setUpAgain(connection: Connection, tag: Tag): Promise<void> {
    renewClient(connection)
    await this.#setUps.repeat(connection)

    // Nobody has waited for the promises of the first setup, which may have gone on after the check.
    if (!tag.isSetUpAgain) await this.noteLastingState(connection, tag)
    tag.isSetUpAgain = true

    // Even if it is empty, its answer comes after those to statements that the setup's watch cannot follow, such as query objects.
    await sendAndWait(connection, holdLocksOnce(connection))
  }

  /** Call it while the connection has no state but that of its setup. Rejects if the connection must be closed. */
  async noteLastingState(connection: Connection, tag: Tag): Promise<void> {
    const { pooler } = tag
    const lasting = pooler?.mode === 'transaction' ? undefined : await queryLastingState(connection)
    if (lasting === undefined) return

    // A shared session may have shown what another client has left.
    await pooler?.learnMode(() => this.#probeMode(connection)).catch(() => {})
    if (pooler !== undefined && pooler.mode !== 'session') return

    keepLastingState(connection, lasting)
    tag.preparesCleanUp = false
  }
}
