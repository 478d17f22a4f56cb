/** What the author of an engine sees of the executor. `executor.ts` implements it. */

import type { EngineNode, Lease } from '../core/engine/engine.ts'
import type { Node } from '../core/node/node.ts'
import type { TokenlessGuarantee } from '../core/position/guarantee.ts'
import type { SendRead } from '../core/read/reads.ts'
import type { BeginOptions } from '../core/transaction/transaction-starter.ts'
import type { TransactionLink } from '../core/transaction/transaction-steps.ts'
import type { SendWrite } from '../core/write/writes.ts'
import type { ReadOptions, WriteOptions } from '../modes/options.ts'
import type { Session } from '../modes/sessions/session/public-session.ts'
import type { Transaction } from './public-transaction.ts'

/** Says for whom a statement runs: a session, no session on any replica (`eventual`), or no session on the `primary`. */
export type Scope = Session | 'eventual' | 'primary'

/** Runs an engine's reads, writes and transactions. */
export interface Executor<L extends Lease = Lease, N extends EngineNode<L> = EngineNode<L>> {
  /** `nodes` has the engine's handle for each node of the cluster. */
  readonly context: { readonly nodes: ReadonlyMap<Node, N> }

  /**
   * Runs one read. `scope` is the session that reads, or the guarantee of a read without a session. The ladder chooses
   * the node, and `send` sends the read there. Rejects with the error of `send`, the signal's reason or `LostWriteError`.
   * If the ladder cannot serve the read, it rejects with `NotServedError` or `NotReadyError`.
   */
  read<R>(scope: Session | 'eventual' | TokenlessGuarantee, options: ReadOptions<R>, send: SendRead<L, R>): Promise<R>

  /**
   * Runs one write, or any other statement that must run on the primary. A write that may have run is not sent again.
   * Rejects with the error of `send`, the signal's reason, or `NotAppliedError` (the write policy was not met in time).
   * `NoPrimaryError`, `LostWriteError` and `NotArrivedError` mean that the write was not sent.
   */
  write<R>(scope: Scope | TokenlessGuarantee, options: WriteOptions<R, L>, send: SendWrite<L, R>): Promise<R>

  /**
   * Takes a connection for several statements, and sends nothing yet. With `readOnly`, the ladder chooses the node, and this rejects
   * as {@link read} does. Otherwise it rejects with the driver's error, `NoPrimaryError`, `LostWriteError` or `NotArrivedError`.
   */
  begin<K extends L>(
    scope: Scope | TokenlessGuarantee,
    options: BeginOptions,
    link: TransactionLink<L, K>,
  ): Promise<Transaction<L, K>>
}
