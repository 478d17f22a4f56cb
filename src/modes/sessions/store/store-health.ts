/** Logs one line when the token store begins to fail, and one when it works again. */
import { publish } from '../../../core/events/events.ts'
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import { describeError } from '../../../core/support/describe-error.ts'
import type { Clock } from '../../../core/time/clock.ts'
import type { TokenStore } from './token-store.ts'

/** An outage ends with the first success that comes this long after the last failure. */
const QUIET_MS = 10_000
/** One pause of this process can time out many lookups. So timeouts are logged when they recur after this time. */
const RECURS_MS = 1_000

/** A lookup has taken longer than `storeTimeoutMs`. */
export class SlowLookup extends Error {}

export class StoreHealth {
  readonly #db: string
  readonly #clock: Clock
  readonly #log: Pick<OperatorLog, 'warn' | 'info'> | undefined
  #outage: { readonly since: number; failedAt: number; isLogged: boolean } | undefined

  constructor(db: string, clock: Clock, log?: Pick<OperatorLog, 'warn' | 'info'>) {
    this.#db = db
    this.#clock = clock
    this.#log = log
  }

  failed(method: keyof TokenStore, cause: unknown): void {
    const now = this.#clock.now()
    this.#outage ??= { since: now, failedAt: now, isLogged: false }
    const outage = this.#outage
    outage.failedAt = now
    publish('tidemark:warning', () => ({ db: this.#db, message: `the token store failed (${method})`, cause }))

    const mayBePause = cause instanceof SlowLookup && now - outage.since < RECURS_MS
    if (outage.isLogged || mayBePause) return
    outage.isLogged = true
    this.#log?.warn(`the token store is failing, so the primary may serve more reads. Reason: ${describeError(cause)}`, cause)
  }

  worked(): void {
    if (this.#outage === undefined || this.#clock.now() - this.#outage.failedAt < QUIET_MS) return
    if (this.#outage.isLogged) this.#log?.info('the token store works again')
    this.#outage = undefined
  }
}
