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
 */
import type { Session } from '../session/session.js'
import type { SharedWrites } from '../store/shared-writes.js'

/** A transaction with more keys shares with everybody. */
const MAX_PENDING_KEYS = 20_000

/** Identifies the request or job in whose async context the caller runs. `undefined`: there is none. */
export type CurrentWork = () => object | undefined

/** An open transaction that may write, and the keys that wait for its commit. */
export interface OpenTransaction {
  readonly record: { readonly sessions: readonly Session[] }
  readonly begunIn: object | undefined
  keys: Set<string> | 'all' | undefined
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
    const transaction = { record, begunIn: this.#currentWork(), keys: undefined }
    this.#open.add(transaction)
    return transaction
  }

  close(transaction: OpenTransaction): void {
    this.#open.delete(transaction)
  }

  /** Shares the writes under `keys` now, at a commit, or both. `session` is the caller's. Never rejects. */
  async share(keys: readonly string[], session: Session | undefined): Promise<void> {
    const open = [...this.#open]
    const work = session && this.#currentWork()
    const isOwn = ({ record }: OpenTransaction) => session !== undefined && record.sessions.includes(session)
    const isRelated = ({ record, begunIn }: OpenTransaction) =>
      (work !== undefined && begunIn === work) || record.sessions.some(other => other.root === session?.root)
    const isUnclear = ({ begunIn }: OpenTransaction) => session === undefined || begunIn === undefined

    const meansCommit = open.some(isOwn) && session?.root.mayHaveCommitted === false
    for (const transaction of open) {
      if (isRelated(transaction) || (!meansCommit && isUnclear(transaction))) addKeys(transaction, keys)
    }

    if (!meansCommit) await this.#shared.share(keys)
  }

  /** Shares what has waited for a commit. `undefined`: nothing has. Never rejects. */
  committed({ keys }: OpenTransaction): Promise<void> | undefined {
    if (keys === undefined) return undefined
    return keys === 'all' ? this.#shared.shareWithAll() : this.#shared.share([...keys])
  }
}

export function addKeys(transaction: OpenTransaction, added: Iterable<string> | 'all'): void {
  const { keys = new Set<string>() } = transaction
  if (keys === 'all' || added === 'all') {
    transaction.keys = 'all'
    return
  }

  for (const key of added) keys.add(key)
  transaction.keys = keys.size <= MAX_PENDING_KEYS ? keys : 'all'
}
