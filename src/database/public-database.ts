/** What the author of an engine sees of a database. `database.ts` implements it. */

import type { Engine, EngineNode, Lease, NodeSpec } from '../core/engine/engine.ts'
import type { Stats } from '../core/events/stats.ts'
import type { SessionContext } from '../modes/sessions/session/base-session.ts'
import type { TokenStore } from '../modes/sessions/store/token-store.ts'
import { Database as DatabaseImpl } from './database.ts'
import type { DatabaseConfig } from './database-config.ts'
import type { NodeStatus } from './node-status.ts'
import type { Executor } from './public-executor.ts'

/**
 * The part of a database that is the same for every engine: the nodes, their monitor and the executor. The constructor opens no
 * connection, which `start` does. It throws `ConfigurationError` when the configuration cannot work.
 */
export interface Database<L extends Lease, S extends NodeSpec, N extends EngineNode<L> & { readonly spec: S }> {
  readonly executor: Executor<L, N>

  /** What the sessions of this database share. */
  readonly sessions: SessionContext

  /** All nodes, in the order of configuration. A new list after each change. */
  readonly nodes: readonly N[]

  /** Keeps users' positions in `store`, for their other devices. To be called before the first session is made. */
  keepPositionsIn(store: TokenStore): void

  /**
   * Starts the database: polls every node once, and logs a warning for each unusable one, which is used as soon as it
   * recovers. Rejects with `ConfigurationError` when a quorum read could miss a write, or when no node can be used.
   * `patient`: without a usable node, it only warns.
   */
  start(patient?: boolean): Promise<void>

  /** The last known state of each server, without querying any. In an idle process, `ageMs` shows how old it is. */
  status(): NodeStatus[]

  /** Counts of reads, writes and other events since this database was opened. Databases with the same name share the counts. */
  stats(): Stats

  /**
   * Adds a server at runtime. Resolves when the server has been polled once. Rejects with `ConfigurationError`, and
   * changes nothing, when the server cannot join. For example, a quorum read could miss a write with one node more.
   */
  addNode(spec: S): Promise<void>

  /**
   * Removes a server at runtime. No new statement is sent to it, and running ones may finish. Rejects with
   * `ConfigurationError`, and changes nothing, in these cases:
   *
   * - There is no such node.
   * - The node is the primary, and in use.
   * - Without the node, a quorum read could miss a write, or would have too few nodes.
   */
  removeNode(name: string): Promise<void>

  /**
   * Chooses the primary manually, overriding Tidemark's own detection. Until that server accepts writes, this process sends
   * no writes to any server. Other processes follow only if the engine stores the decision (`EngineNode.decide`). Later
   * failovers are followed as usual.
   *
   * `undefined` withdraws a choice that has not taken effect yet. If an `authority` (such as Patroni) chooses the primary,
   * the manual choice applies only to this process, until it is withdrawn.
   *
   * Throws `ConfigurationError` when there is no such node.
   */
  usePrimary(name: string | undefined): void

  /**
   * Closes the database: stops polling the servers, and closes what the engine has opened. Reads that are waiting for a
   * replica try the rest of their ladders. Writes in commit wait are acknowledged first, after `commitWaitMs`. May be called
   * again.
   */
  close(): Promise<void>
}

export const Database: {
  new <L extends Lease, S extends NodeSpec, N extends EngineNode<L> & { readonly spec: S }>(
    engine: Engine<S, N>,
    specs: readonly S[],
    config: DatabaseConfig,
  ): Database<L, S, N>
} = DatabaseImpl
