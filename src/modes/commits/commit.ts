/** Who takes part in the commit of one transaction, and what its answer waits for. */

import type { Position } from '../../core/position/position.ts'
import type { Consequences } from '../../core/seam/consequences.ts'
import type { WritePolicy } from '../../core/seam/write-policy.ts'
import { keepWritten } from '../caches/own-values.ts'
import { waitsWith } from '../commit-wait/commit-wait.ts'
import { policyOf } from '../mode-context.ts'
import type { KeptValue, KeptWrite } from '../session-cache/session-cache.ts'
import type { Session } from '../sessions/session/session.ts'
import type { CommitParts } from './commit-parts.ts'

export class Commit {
  /** In the order in which they have joined. One commit covers all statements, so its position belongs to each of them. */
  readonly sessions: Session[] = []
  /**
   * The write policy of the last statement that may have written, even if an earlier one was stricter. It delays the answer to
   * the COMMIT until enough nodes have applied the commit.
   */
  policy: WritePolicy | undefined
  /** Whether commit wait holds the answer to the statement that ends the transaction. */
  mustWait = false
  readonly #parts: CommitParts
  /** Rows for the session cache (the user's own recent values). They enter it if the transaction commits. */
  #staged: { readonly write: KeptWrite; readonly value: KeptValue | undefined }[] | undefined

  constructor(parts: CommitParts) {
    this.#parts = parts
  }

  /** To be called before a statement is sent. Throws `ConfigurationError` if its write policy cannot work. */
  add(session: Session | undefined, consequences: Consequences, writePolicy = session?.writePolicy): void {
    const { context, commitWait } = this.#parts
    if (session !== undefined && !this.sessions.includes(session)) this.sessions.push(session)

    if (!consequences.recordsPosition) return
    if (consequences.getsPolicy) this.policy = policyOf(writePolicy, context)

    const wantsCommitWait = waitsWith(writePolicy) && consequences.isHeld
    if (wantsCommitWait) context.onUnheldWrite?.()
    this.mustWait ||= wantsCommitWait && commitWait !== undefined
  }

  /** Keeps rows until the transaction ends. */
  stage(write: KeptWrite, value: KeptValue | undefined): void {
    this.#staged ??= []
    this.#staged.push({ write, value })
  }

  /**
   * Takes out the rows that `stage` has kept. The function that it returns puts them into the session cache with the
   * position of the commit. Without a position, that function removes the cache's present values for the same keys.
   * `undefined`: there are no such rows.
   */
  takeStaged(): ((position: Position | undefined) => void) | undefined {
    if (this.#staged === undefined) return undefined

    const { context } = this.#parts
    // Check for other writes of this user first: once recorded, this commit would count as one of them.
    const staged = this.#staged.map(({ write, value }) => ({ write, value: context.caches.isAlone(write) ? value : undefined }))
    this.#staged = undefined

    return position => {
      for (const { write, value } of staged) keepWritten(write, value, position, context)
    }
  }
}
