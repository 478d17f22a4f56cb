/**
 * The commit sequence of sessions, commit wait and write policies. A single write is a transaction of one statement, so it takes
 * the same steps, which `tracked-write.ts` and `tracked-step.ts` call:
 *
 * 1. `add`, before each statement: its session joins, and says what the commit must wait for.
 * 2. The engine *captures* the position after the commit, on the same connection.
 * 3. `end`, also after an error or a ROLLBACK: commit wait begins, and every session gets the position. Without a position they
 *    all become uncertain: Tidemark never guesses.
 * 4. `acknowledge`, after a success: the caller waits for commit wait and for the write policy, and needs no connection for that.
 *    After an error it waits only for commit wait (`held`): the statement may have committed, or reveal another user's row.
 *
 * **Example.** Ann's UPDATE commits, and the position query answers LSN 500. Her next read needs a server at 500. If the
 * connection breaks before the answer, the commit is in doubt. Her next read then needs the primary's position.
 *
 * **Known limit.** A COMMIT may still run when its connection breaks. It can become visible after the read that settles the
 * session. The user's other devices do not learn of that in-doubt commit.
 */

import type { Position } from '../../core/position/position.ts'
import type { ScopeId } from '../../core/position/scope-id.ts'
import type { WriteAttempt } from '../../core/seam/commit-tracker.ts'
import type { Consequences } from '../../core/seam/consequences.ts'
import type { WritePolicy } from '../../core/seam/write-policy.ts'
import { keepWritten } from '../caches/own-values.ts'
import { waitsWith } from '../commit-wait/commit-wait.ts'
import { policyOf } from '../mode-context.ts'
import type { KeptValue, KeptWrite } from '../session-cache/session-cache.ts'
import type { Session } from '../sessions/session/session.ts'
import type { LastWrite } from '../sessions/state/last-write.ts'
import type { CommitParts } from './commit-parts.ts'

/** How a transaction has ended. */
export interface CommitAnswer extends WriteAttempt {
  /** Those of the whole transaction. Its write policy is known from {@link Commit.add}. */
  readonly consequences: Consequences
  /** The scopes that it may have written. `undefined`: possibly everything. */
  readonly scopes: readonly ScopeId[] | undefined
  /** Whether the position was asked for. Only then does its absence put the commit in doubt. */
  readonly isCaptured: boolean
  readonly position: Position | undefined
  /** The transaction has failed, or was rolled back. */
  readonly isUndone: boolean
}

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
  /** That hold, once {@link end} has begun it. Never rejects. */
  held: Promise<LastWrite> | undefined
  readonly #parts: CommitParts
  /** Rows for the session cache (the user's own recent values). They enter it if the transaction commits. */
  #staged: { readonly write: KeptWrite; readonly value: KeptValue | undefined }[] | undefined

  constructor(parts: CommitParts) {
    this.#parts = parts
  }

  /** Whether the caller waits for replicas, which needs the commit's position. */
  get waitsForReplicas(): boolean {
    return this.policy !== undefined || this.mustWait
  }

  /**
   * Step 1. Returns whether commit wait would hold the statement, if the database had it. Throws `ConfigurationError` if the write
   * policy cannot work.
   */
  add(session: Session | undefined, consequences: Consequences, writePolicy = session?.writePolicy): boolean {
    if (session !== undefined && !this.sessions.includes(session)) this.sessions.push(session)

    if (!consequences.recordsPosition) return false
    if (consequences.getsPolicy) this.policy = policyOf(writePolicy, this.#parts.context)

    const wantsCommitWait = waitsWith(writePolicy) && consequences.isHeld
    this.mustWait ||= wantsCommitWait && this.#parts.commitWait !== undefined
    return wantsCommitWait
  }

  /** Keeps a value until the transaction ends. Without a `value`, the end only removes the key's present one. */
  stage(write: KeptWrite, value: KeptValue | undefined): void {
    this.#staged ??= []
    this.#staged.push({ write, value })
  }

  /** Forgets the staged values, and removes the session cache's present values for the same keys. */
  dropStaged(): void {
    for (const { write } of this.#staged ?? []) keepWritten(write, undefined, undefined, this.#parts.context)
    this.#staged = undefined
  }

  /** Step 3. Returns a promise while the token store writes, and the caller must wait for it. Never rejects. */
  end(answer: CommitAnswer): Promise<unknown> | undefined {
    const { context, commitWait } = this.#parts
    const { node, consequences, isCaptured, position, isUndone } = answer

    // Commit wait starts first, so that it runs while the token store writes.
    if (this.mustWait) this.held = commitWait?.hold(position, isCaptured ? this.sessions : [], consequences.isPrecaution)

    // Check for other writes of this user now: once recorded, this commit would count as one of them.
    if (isUndone) this.dropStaged()
    const staged = this.#staged?.map(({ write, value }) => ({ write, value: context.caches.isAlone(write) ? value : undefined }))

    const stored = isCaptured ? this.#enter(answer) : undefined
    if (!isCaptured && !isUndone && consequences.countsWrite) node.load.noteCommit(context.clock.now())

    for (const { write, value } of staged ?? []) keepWritten(write, value, position, context)
    return stored
  }

  /** Step 4. `undefined`: there is nothing to wait for. Rejects as `Commits.acknowledged` does. */
  acknowledge(position: Position | undefined, getsPolicy: boolean, signal: AbortSignal | undefined): Promise<void> | undefined {
    const writers = getsPolicy ? this.sessions : []
    return this.#parts.commits.acknowledged(writers, position, getsPolicy ? this.policy : undefined, signal, this.held)
  }

  /** Gives the position to every session that took part. */
  #enter({ node, lease, sentAt, consequences, scopes, position, isUndone }: CommitAnswer): Promise<unknown> | undefined {
    const { commits } = this.#parts
    const sent = {
      node,
      sentAt,
      timeline: lease.writes,
      acknowledged: consequences.recordsPosition && !isUndone,
      isPending: consequences.isPrecaution,
      isSkimmedRead: !consequences.countsWrite,
    }

    if (this.sessions.length <= 1) return commits.entered(this.sessions[0], position, scopes, sent)
    return Promise.all(this.sessions.map(session => commits.entered(session, position, scopes, sent)))
  }
}
