/**
 * Fetches users' secrets from the primary, as PgBouncer's `auth_query` does.
 *
 * Each login waits for a look-up that began after it arrived, so a new role or password works at once. Look-ups run one at
 * a time, and logins of one user share them. An address with many failed logins causes no more look-ups for a moment, and
 * is judged by the last known secrets. None of this depends on whether the user exists.
 */
import { LRUCache } from 'lru-cache'
import { describeError } from '../../core/support/describe-error.ts'
import { Refusal, wireText } from '../wire/index.ts'

const FAILURES_PER_SECOND = 10
const MAX_USERS = 100_000
const MAX_RECENT = 10_000
const QUIET_MS = 10_000
const FAILED = new Refusal({ code: '57P03', message: 'the proxy cannot look up users', hint: "See the proxy's log." })

export class AuthQuery {
  readonly #querySecret: (user: string) => Promise<string | undefined>
  readonly #warn: (message: string) => void
  readonly #secrets = new LRUCache<string, string>({ max: MAX_USERS })
  readonly #queriedAt = new LRUCache<string, number>({ max: MAX_RECENT })
  /** By address, for a second after its first failure. */
  readonly #failures = new LRUCache<string, number>({ max: MAX_RECENT, ttl: 1_000, noUpdateTTL: true })
  #queue: Promise<unknown> = Promise.resolve()
  #failedAt = Number.NEGATIVE_INFINITY
  #quietUntil = 0

  constructor(querySecret: (user: string) => Promise<string | undefined>, warn: (message: string) => void) {
    this.#querySecret = querySecret
    this.#warn = warn
  }

  /** `user` is one byte in each character. `undefined`: it cannot log in. Rejects with a {@link Refusal} if the query fails. */
  secretOf(user: string, address: string, signal: AbortSignal): Promise<string | undefined> {
    const name = Buffer.from(user, 'latin1').toString()
    // PostgreSQL would cut a longer name, and find another user.
    if (wireText(name) !== user || user.length > 63) return Promise.resolve(undefined)
    const arrivedAt = performance.now()
    const secret = this.#queue.then(async () => {
      if (this.#failedAt > arrivedAt) throw FAILED
      const isFresh = (this.#queriedAt.get(name) ?? 0) > arrivedAt
      const isFlood = (this.#failures.get(address) ?? 0) >= FAILURES_PER_SECOND
      if (!isFresh && !isFlood && !signal.aborted) await this.#lookUp(name)
      return this.#secrets.get(name)
    })
    this.#queue = secret.catch(() => {})
    return secret
  }

  /** To be called for each login that has failed or was given up. */
  noteFailure(address: string): void {
    this.#failures.set(address, (this.#failures.get(address) ?? 0) + 1)
  }

  async #lookUp(name: string): Promise<void> {
    const queriedAt = performance.now()
    try {
      const secret = await this.#querySecret(name)
      this.#queriedAt.set(name, queriedAt)
      if (secret) this.#secrets.set(name, secret)
      else this.#secrets.delete(name)
    } catch (error) {
      this.#failedAt = performance.now()
      if (this.#failedAt < this.#quietUntil) throw FAILED
      this.#quietUntil = this.#failedAt + QUIET_MS
      this.#warn(`--auth-query has failed, so only the users of the URLs and of --users can log in: ${describeError(error)}`)
      throw FAILED
    }
  }
}
