import type { Lease } from '../engine/engine.ts'
import type { FallbackReason, Outcome } from '../events/outcome.ts'
import type { PrimaryReason } from '../events/primary-reason.ts'
import type { NodeLease } from '../execution/execution-context.ts'
import type { Share } from '../fairness/pool-shares.ts'
import type { ScopeId } from '../position/scope-id.ts'
import type { Consequences } from './consequences.ts'
import type { ReadNeeds } from './read-needs.ts'
import type { WritePolicy } from './write-policy.ts'

export interface PlainWriteOptions<L extends Lease = Lease> {
  /**
   * The connection to the primary on which the write must run. The caller already holds it and keeps using it, so the lease's
   * `release` must keep the connection open. Default: any connection to the primary.
   */
  readonly on?: NodeLease<L> | undefined
  /**
   * Ends the wait for a connection before the write, and the wait for the write policy after the commit. It does not
   * end a statement that runs already: the function that sends the statement must do that.
   */
  readonly signal?: AbortSignal | undefined
  /** Overrides the session's and the database's write policy. `COMMITTED` also skips commit wait. */
  readonly writePolicy?: WritePolicy | undefined
  /** The only scopes (keys, objects or tables) that the write touches. Default: it may touch everything. */
  readonly scopes?: readonly ScopeId[] | undefined
  /** Set if the statement is a read. It then has a fence and an outcome. */
  readonly read?: PrimaryReadOptions | undefined
  /** @internal Default: those of a plain write, or of a plain read if `read` is set. */
  readonly consequences?: Consequences
  /** @internal */
  readonly handler?: WriteHandler | undefined
  /** @internal The pool that the connection counts for, where two pools share the primary. */
  readonly share?: Share | undefined
  /** @internal Rows reach the caller before the answer is whole. */
  readonly isStream?: boolean | undefined
}

/** Describes a read that goes to the primary without a ladder. It takes the write path, because it may call code that writes. */
export interface PrimaryReadOptions {
  /** The guarantee that the read requested. Default: as its scope says. */
  readonly guarantee?: 'latest' | 'read-your-writes' | 'eventual' | undefined
  /** Why the replica that was tried first did not serve. Default: no replica was tried. */
  readonly fallback?: FallbackReason | undefined
  /** Why the read runs on the primary. By default it follows from `fallback`. */
  readonly reason?: PrimaryReason | undefined
  /** @internal The read's needs, if the caller has them already. */
  readonly needs?: ReadNeeds
  /** @internal With the next field, see `OrderFacts`. */
  readonly side?: 'primary' | 'replica' | undefined
  /** @internal */
  readonly showsReplicatedRows?: boolean | undefined
}

/** Follows one statement on the primary. The methods are called in this order, and must not throw. */
export interface WriteHandler {
  /** The statement is a read, and has been served and counted. `durationMs`: the time since it was sent, or 0 for a stream. */
  readonly onServed?: ((outcome: Outcome, durationMs: number) => void) | undefined
  /** The statement has succeeded and records a position, even if its write policy then fails. */
  onRecorded?(): void
  /** The result must wait for commit wait or for the write policy. */
  onHeld?(): void
}
