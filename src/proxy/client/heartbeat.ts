/**
 * Tells the primary that a client is busy while replicas, or the proxy itself, serve it.
 *
 * **The danger.** The client's connection to the primary is silent then. `idle_in_transaction_session_timeout`,
 * `idle_session_timeout` or a balancer's idle limit would end it.
 *
 * **The rule.** A busy client's connection carries a Sync in each interval. A Sync runs nothing, and starts those
 * time-outs anew. An idle client causes none, so the time-outs still end it, at most one interval late. Turning them off
 * instead would leave a transaction's locks behind when the proxy is cut off.
 */
import type { Timer } from '../../core/time/clock.ts'
import { STATUS } from '../wire/index.ts'
import type { Client } from './state/client.ts'

/** A balancer's limit cannot be asked for. It is assumed to be well above this. */
const MAX_INTERVAL_MS = 1_000
const BEATS_PER_TIMEOUT = 4

export class Heartbeat {
  readonly #client: Client
  readonly #isWorking: () => boolean
  #heardAt = Number.NEGATIVE_INFINITY
  #activeAt = 0
  #dueAt = Number.POSITIVE_INFINITY
  #timer: Timer | undefined

  /** `isWorking`: whether the client waits for an answer that the primary does not owe. */
  constructor(client: Client, isWorking: () => boolean) {
    this.#client = client
    this.#isWorking = isWorking
  }

  /** Whether the client's session on the primary has answered something that was sent within the last second. */
  get isAlive(): boolean {
    const { context, servers } = this.#client
    return servers.primary?.hasAnsweredAll === true && context.database.clock.now() < this.#heardAt + MAX_INTERVAL_MS
  }

  /** Call it when a request has been routed, when it goes to a replica, and when its wait is over. */
  noteActivity(): void {
    const now = this.#client.context.database.clock.now()
    this.#activeAt = now
    if (this.#client.servers.primary?.isQuiet === false) this.#heardAt = now
    else this.#beat(now)
  }

  stop(): void {
    this.#timer?.cancel()
    this.#dueAt = Number.POSITIVE_INFINITY
  }

  /** The server's time-out that is running. 0: none. */
  get #timeoutMs(): number {
    const { servers, state } = this.#client
    return state.idleTimeouts[servers.primary?.status === STATUS.idle ? 'sessionMs' : 'transactionMs']
  }

  #beat(now: number): void {
    const { context, servers } = this.#client
    if (servers.primary === undefined) return
    const intervalMs = Math.min(this.#timeoutMs / BEATS_PER_TIMEOUT || MAX_INTERVAL_MS, MAX_INTERVAL_MS)
    if (now >= this.#heardAt + intervalMs) {
      servers.primary.ping()
      this.#heardAt = now
    }
    if (this.#dueAt <= this.#heardAt + intervalMs) return
    this.stop()
    this.#dueAt = this.#heardAt + intervalMs
    this.#timer = context.database.clock.setTimer(this.#onDue, Math.ceil(this.#dueAt - now))
  }

  readonly #onDue = (): void => {
    const { context, servers, state, status } = this.#client
    const now = context.database.clock.now()
    this.stop()
    // `idle_session_timeout` does not apply in a transaction, but the primary does not know of a deferred one.
    const { transactionMs } = state.idleTimeouts
    const isDeferred = status !== STATUS.idle && servers.primary?.status === STATUS.idle
    const isExempt = isDeferred && (transactionMs === 0 || now < this.#activeAt + transactionMs)
    // The time-out must count from the client's last answer, and not from the Sync before that.
    const isOwed = this.#timeoutMs > 0 && (isExempt || this.#activeAt > this.#heardAt)
    if (isOwed || this.#isWorking()) this.#beat(now)
  }
}
