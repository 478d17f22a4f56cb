/**
 * The interface of a token store, and a token store in the memory of this process.
 *
 * - **A known user is certain only by a token that is bound to that user.** With a store, the store must
 *   know the user, too: another device may have written since.
 * - **A store may forget a user, but may never remember less.** An unknown user is safe: the primary is
 *   asked. So the PostgreSQL table is unlogged, and what Redis wrote in an earlier incarnation counts as unknown
 *   (`stores/redis/incarnation.ts`).
 * - **A write is acknowledged when the store has its position, or when no process trusts the store**
 *   (`modes/sessions/store/store-mark.ts`). Otherwise an unwritable store would give out old positions.
 * - **A store drops positions whose loss was reported.** Otherwise they would return with every request.
 * - **The PostgreSQL store has its own connections** (`store-query.ts`), and batches users
 *   (`core/time/batched.ts`). So a lock on its table takes no connection of the application.
 *   Its look-up is written so that the server keeps the plan (`position-table.ts`). No answer is cached:
 *   another process may have stored a later position.
 */

import { LRUCache } from 'lru-cache'
import { Position } from '../../../core/position/position.ts'
import { CALLBACK, MAX_ENTRIES, number } from '../../../core/support/kinds.ts'
import { checkOptions } from '../../../core/support/options.ts'
import { systemClock } from '../../../core/time/clock.ts'

/**
 * Keeps the newest write position of each known user. So a device without a token, or with an old one, still sees what
 * another device wrote.
 *
 * **The store may forget a user** at any time, but only as a whole. That user's next read then goes to the primary once. A
 * later `raise` stores a new position. The primary reported that position after the user's latest write, so it includes all
 * earlier writes, too.
 *
 * **An older position must never come back.** Tidemark could not detect that it is outdated, and a read could miss a write.
 * For the same reason a store serves one database. Two databases have two logs, and need two tables or prefixes.
 *
 * Every method may reject, and may be slow. Callers set a limit and fall back to the primary. They never fail a write because
 * of the store. After a rejected `raise` the position may be stored or not. Both are safe, and the caller may retry.
 */
export interface TokenStore {
  /**
   * Adds `position` to the user's stored position. Of two positions on the same timeline, the later one is kept, so the
   * stored position never decreases, whatever the order of the calls, and however many processes call.
   *
   * In the same step the store removes everything that `settled` includes. These are the positions of lost writes, on a
   * timeline that a failover has ended. The loss has been reported to the user, and would be reported again on every request
   * if they remained.
   *
   * The result is exactly (stored without `settled`) joined with `position`, even if `settled` and `position` overlap.
   */
  raise(user: string, position: Position, settled?: Position): Promise<void>
  /**
   * The user's stored position. It includes all positions that {@link raise} has added and not removed. `undefined`
   * when the store does not know the user. Even then the user may have written.
   */
  get(user: string): Promise<Position | undefined>
  /**
   * Reports whether the store is missing positions. `reporter` names the calling process. `isIncomplete: true`: this process
   * has acknowledged writes whose positions the store does not have. `false`: the store has all of them now.
   *
   * After a call with `true` has resolved, every `get` resolves to `undefined`, in all processes and for all users, until
   * each reporter has called it with `false`. This must work while `raise` does not, for instance while the users' positions
   * are locked.
   *
   * A reporter repeats `true` every ten seconds. After a minute of silence, the process counts as dead, and its missing
   * positions as lost. Then `expire` forgets all users, and this reporter.
   *
   * Optional. It protects only processes that do not read Tidemark's mark on the primary, such as those without the
   * mark's table.
   */
  incomplete?(reporter: string, isIncomplete: boolean): Promise<void>
  /**
   * Lets the store forget users whose writes have reached every replica. All replicas have reached the position
   * `applied`. The store may forget a user if both are true:
   *
   * - `applied` includes the user's whole position.
   * - Nobody has stored or read that position for the store's `retainMs`.
   *
   * A store with a limit of users may apply the limit here, too.
   *
   * Forgetting a user is always safe. `retainMs` only avoids position queries on the primary: each forgotten user costs one.
   * One call does a limited amount of work, so Tidemark calls it periodically.
   */
  expire?(applied: Position): Promise<void>
  /** @internal Called at the start. Rejects with an error that says what the store's server lacks. */
  check?(): Promise<void>
}

const unmarked = new WeakSet<TokenStore>()

/** Exempts a store that only one process uses from the mark on the primary (`store-mark.ts`). */
export function withoutMark(store: TokenStore): TokenStore {
  unmarked.add(store)
  return store
}

export function needsMark(store: TokenStore): boolean {
  return !unmarked.has(store)
}

/** Thirty days, in milliseconds: how long stores keep positions that every replica has applied. */
export const DEFAULT_RETAIN_MS = 30 * 86_400_000

export interface MemoryTokenStoreOptions {
  /** The maximum number of users, beyond which the least recently used one is evicted. Default 100 000. */
  readonly maxUsers?: number
  /**
   * How long the store keeps a position that every replica has applied. Milliseconds since the position was last stored
   * or read. Default 30 days.
   */
  readonly retainMs?: number
  /** The clock for `retainMs`: monotonic, in milliseconds. Default: the clock of this process. */
  readonly now?: () => number
}

interface Kept {
  readonly position: Position
  readonly touchedAt: number
}

/**
 * A token store in this process's memory. Use it only if the application runs as a single process, because it would return
 * an outdated position after another process handled the user's write.
 *
 * With several processes, use `postgresTokenStore` from `tidemark/postgres` or `redisTokenStore` from
 * `tidemark/redis-stores`. You can also omit the store, in which case Tidemark queries the primary's position whenever a
 * known user has no token.
 *
 * Throws `ConfigurationError` if an option is out of range. Its methods never reject.
 */
export function memoryTokenStore(options: MemoryTokenStoreOptions = {}): TokenStore {
  checkOptions('memoryTokenStore()', options, {
    maxUsers: number({ integer: true, min: 1, max: MAX_ENTRIES }),
    retainMs: number({ min: 0 }),
    now: CALLBACK,
  })

  const { maxUsers = 100_000, retainMs = DEFAULT_RETAIN_MS, now = systemClock.now } = options
  const users = new LRUCache<string, Kept>({ max: maxUsers })
  const keep = (user: string, position: Position) => users.set(user, { position, touchedAt: now() })

  const store: TokenStore = {
    async raise(user, position, settled = Position.zero) {
      const raised = (users.get(user)?.position.without(settled) ?? Position.zero).join(position)
      if (raised.isZero) users.delete(user)
      else keep(user, raised)
    },
    async get(user) {
      const kept = users.get(user)
      if (kept !== undefined) keep(user, kept.position)
      return kept?.position
    },
    async expire(applied) {
      const before = now() - retainMs
      const stale: string[] = []
      // The least recently touched users come first. So all users after one that is young enough are younger still.
      for (const user of users.rkeys()) {
        const { position, touchedAt } = users.peek(user)!
        if (touchedAt > before) break
        if (applied.includes(position)) stale.push(user)
      }
      for (const user of stale) users.delete(user)
    },
  }

  return withoutMark(store)
}
