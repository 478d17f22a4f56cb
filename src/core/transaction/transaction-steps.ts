/** What an engine and a `Transaction` tell each other about a kept connection and its statements. */

import type { Lease } from '../engine/engine.ts'
import type { Outcome } from '../events/outcome.ts'
import type { PrimaryReason } from '../events/primary-reason.ts'
import type { TokenlessGuarantee } from '../position/guarantee.ts'
import type { Position } from '../position/position.ts'
import type { ScopeId } from '../position/scope-id.ts'
import type { Consequences } from '../seam/consequences.ts'
import type { WritePolicy } from '../seam/write-policy.ts'

/** What a transaction needs to know of an engine's connections. */
export interface TransactionLink<L extends Lease, K extends L = L> {
  /**
   * Returns the lease under which the connection is registered, and by which it is cut after a failover. An engine
   * that also sends single statements there (`WriteOptions.on`) returns a wrapper whose `release` keeps the connection.
   */
  keep(lease: L): K
  /** Whether a transaction is open, by the server's last answer. `failed`: it is open, and can only be rolled back. */
  statusOf(lease: L): 'idle' | 'open' | 'failed'
  /** Asks whether all reads of the open transaction use its first snapshot. Without this method, each takes a new one. */
  keepsSnapshot?(lease: L): Promise<boolean>
}

/** What a statement does, as far as its text can tell. */
export interface StatementFacts {
  /**
   * `begin` and `end` begin or end a transaction, and do nothing else. `session` only concerns the state of the
   * connection or of its open transaction: SET, SAVEPOINT, FETCH and the like.
   */
  readonly kind: 'read' | 'write' | 'begin' | 'end' | 'session' | 'unknown'
  /** Whether a transaction is open after the statement has run without an error. `unchanged`: as before. */
  readonly transactionAfter: 'unchanged' | 'open' | 'closed'
  /** For a `begin`: whether a replica can run the transaction. */
  readonly readOnly: boolean
  /** For an `end`: whether it commits, and does not roll back. */
  readonly commits: boolean
  /** @internal For an `end` that only prepares a two-phase commit: the transaction's name. It may still be rolled back. */
  readonly prepared?: string | undefined
  /** Whether it may commit the open transaction implicitly, even if it fails, as DDL does in MySQL. Default false. */
  readonly mayCommit?: boolean | undefined
  /** Whether the server takes a snapshot for it. Default: true for the kinds `read` and `unknown`. */
  readonly takesSnapshot?: boolean | undefined
  /** Whether it only makes settings for its transaction, and so reads and locks no table. Default false. */
  readonly onlySetsLocally?: boolean | undefined
}

export function takesSnapshot({ kind, takesSnapshot }: StatementFacts): boolean {
  return takesSnapshot ?? (kind === 'read' || kind === 'unknown')
}

/** One statement on a kept connection, before it is sent. (The `Step` of a ladder is another type.) */
export interface Step {
  readonly statement: StatementFacts
  /** Whether a replica could run it, because it writes nothing. */
  readonly standby: boolean
  /** The only scopes that it writes. Default: it may write everything. */
  readonly scopes?: readonly ScopeId[] | undefined
  /** Overrides the session's and the database's write policy. `COMMITTED` also skips commit wait. */
  readonly writePolicy?: WritePolicy | undefined
  /** Whether it only changes a setting or a savepoint, and so gives commit wait nothing to wait for. Default false. */
  readonly onlySets?: boolean | undefined
  /** Whether the text may commit, even if a transaction is open afterwards. Default: by {@link StatementFacts}. */
  readonly mayCommit?: boolean | undefined
  /** The key under which the session cache keeps the rows of a write, if the transaction commits. Default: none. */
  readonly cache?: string | undefined
  /** Why a read runs on the primary. For a `begin`: why the reads of its transaction do. Default `transaction`. */
  readonly reason?: PrimaryReason | undefined
  /** The guarantee that a read has asked for. Default: the session's. */
  readonly guarantee?: TokenlessGuarantee | 'read-your-writes' | 'eventual' | undefined
  /** Whether Tidemark has added the statement. It then counts as no read. Default false. */
  readonly isOwn?: boolean | undefined
  /** Whether another server could run it. Its connection is then cut if its replica falls silent. Default false. */
  readonly canMove?: boolean | undefined
  /** @internal Rows reach the caller before the answer is whole. */
  readonly isStream?: boolean | undefined
  /** @internal Set for a write that was pipelined. Its position says nothing about a later time. Default: now. */
  readonly sentAt?: number | undefined
  /** @internal Default: by `statement`, `standby` and `onlySets`. */
  readonly consequences?: Consequences
}

/** Tells the engine how to send a statement. It follows from the text: the server's answer may decide otherwise. */
export interface StepPlan {
  /** Whether {@link StepAnswer.position} will be called. Then the position query can travel with the statement. */
  readonly asks: boolean
  /** The write policy, if the statement ends a transaction that may have written. For servers that can delay a COMMIT. */
  readonly policy: WritePolicy | undefined
}

/** How the server has answered a statement. */
export interface StepAnswer<R> {
  readonly result?: R | undefined
  readonly error?: unknown
  /** The connection broke, so the statement may or may not have been done. Default false. */
  readonly isLost?: boolean
  /** The error is the server's own answer. Default false. */
  readonly isRefused?: boolean
  /** The statement succeeded, and undid writes: a ROLLBACK, also to a savepoint or in place of a COMMIT. Default false. */
  readonly isRolledBack?: boolean
  /** The rows of the result. Default: none. */
  readonly rows?: readonly Record<string, unknown>[] | undefined
  /**
   * Finds a position on the same connection, after the statement. Called at most once. Resolves to `undefined` when the
   * server does not tell. Never rejects.
   *
   * - `commit`: it includes what the statement has committed.
   * - `shown`: it also includes all data that the connection has shown.
   */
  position(need: 'commit' | 'shown'): Promise<Position | undefined> | Position | undefined
}

/** A statement that has ended. */
export interface EngineStepOutcome<R> {
  readonly result: R | undefined
  /** The error for the caller. `undefined`: the statement has succeeded. */
  readonly error: unknown
  /** Whether a transaction is open afterwards. */
  readonly isOpen: boolean
  /** How a read was served. `undefined` for other statements, and after an error. */
  readonly served?: Outcome | undefined
  /**
   * Call it, and wait for it, before the caller gets the result: it waits for commit wait and for the write policy, and
   * may reject with `NotAppliedError`. It needs no connection. `undefined`: there is nothing to wait for.
   */
  readonly acknowledge: ((signal?: AbortSignal) => Promise<void> | undefined) | undefined
}

export interface StepOutcome<R> extends EngineStepOutcome<R> {
  /** Whether a transaction has ended well with this statement. */
  readonly isCommitted: boolean
  /** How long the server took to answer. 0 for a stream. */
  readonly durationMs: number
}
