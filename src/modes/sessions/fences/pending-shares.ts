/**
 * Makes `db.shareWrites()` take effect at the commit of the transaction in which it was called.
 *
 * **The problem.** An ORM sends BEGIN and COMMIT itself, so the call is not told which transaction it belongs to, or whether it
 * belongs to one at all. Sharing too early loses the transaction's writes. Waiting for somebody else's commit loses the
 * caller's.
 *
 * **The rule.** Sharing once too often costs only replica reads, so every doubt is resolved that way:
 *
 * - If the caller's session has an open transaction and has committed nothing, the call can only mean that transaction. It
 *   waits for the commit.
 * - Any other call shares at once, and again at the commit of each open transaction that it may be inside. That is every one,
 *   unless the call and the transaction are known to belong to different requests or jobs.
 * - A call outside all requests and jobs may still come from one that has lost its async context, as callbacks can. The COMMIT
 *   then lacks that context too. If the COMMIT has it, the transaction is a stranger's, and must not wait for the call's audience.
 */
import type { Session } from '../session/session.ts'
import type { SharedWrites } from '../store/shared-writes.ts'

/** A transaction with more keys shares with everybody. */
const MAX_PENDING_KEYS = 20_000

/**
 * Identifies the request or job in whose async context the caller runs. `undefined`: there is none. Within `background.run()`
 * there is none, unless `includesBackground` asks for the one that has called it.
 */
export type CurrentWork = (includesBackground?: boolean) => object | undefined

type Keys = Set<string> | 'all' | undefined

/** An open transaction that may write, and the keys that wait for its commit. */
export interface OpenTransaction {
  readonly record: { readonly sessions: readonly Session[] }
  readonly begunIn: object | undefined
  keys: Keys
  /** These count only if the commit runs outside of {@link begunIn}. */
  keysIfContextLost: Keys
}

export class PendingShares {
  readonly #shared: SharedWrites
  readonly #currentWork: CurrentWork
  readonly #open = new Set<OpenTransaction>()

  constructor(shared: SharedWrites, currentWork: CurrentWork) {
    this.#shared = shared
    this.#currentWork = currentWork
  }

  /** Call it in the async context of the transaction's first statement, and {@link close} at its end. */
  open(record: OpenTransaction['record']): OpenTransaction {
    const transaction = { record, begunIn: this.#currentWork(), keys: undefined, keysIfContextLost: undefined }
    this.#open.add(transaction)
    return transaction
  }

  close(transaction: OpenTransaction): void {
    this.#open.delete(transaction)
  }

  /** Shares the writes under `keys` now, at a commit, or both. `session` is the caller's. Never rejects. */
  async share(keys: readonly string[], session: Session | undefined): Promise<void> {
    const open = [...this.#open]
    const work = this.#currentWork(session === undefined)
    const isOwn = ({ record }: OpenTransaction) => session !== undefined && record.sessions.includes(session)
    const isRelated = ({ record, begunIn }: OpenTransaction) =>
      (work !== undefined && begunIn === work) || record.sessions.some(other => other.root === session?.root)

    const meansCommit = open.some(isOwn) && session?.root.mayHaveCommitted === false
    for (const transaction of open) {
      const isUnclear = !meansCommit && transaction.begunIn === undefined
      if (isRelated(transaction) || isUnclear) transaction.keys = joinKeys(transaction.keys, keys)
      else if (session === undefined) transaction.keysIfContextLost = joinKeys(transaction.keysIfContextLost, keys)
    }

    if (!meansCommit) await this.#shared.share(keys)
  }

  /** Shares what has waited for a commit. Call it in the commit's async context. `undefined`: nothing has. Never rejects. */
  committed({ begunIn, keys: own, keysIfContextLost }: OpenTransaction): Promise<void> | undefined {
    const isContextLost = keysIfContextLost !== undefined && this.#currentWork() !== begunIn
    const keys = isContextLost ? joinKeys(own, keysIfContextLost) : own
    if (keys === undefined) return undefined
    return keys === 'all' ? this.#shared.shareWithAll() : this.#shared.share([...keys])
  }
}

/** The transaction `from` continues as `to`, on another connection. */
export function moveKeys(from: OpenTransaction, to: OpenTransaction): void {
  to.keys = joinKeys(to.keys, from.keys)
  to.keysIfContextLost = joinKeys(to.keysIfContextLost, from.keysIfContextLost)
}

/** Adds to `keys` in place, if that is a set. */
function joinKeys(keys: Keys, added: Iterable<string> | 'all' | undefined): Keys {
  if (added === undefined) return keys
  if (keys === 'all' || added === 'all') return 'all'

  const joined = keys ?? new Set<string>()
  for (const key of added) joined.add(key)
  return joined.size <= MAX_PENDING_KEYS ? joined : 'all'
}
