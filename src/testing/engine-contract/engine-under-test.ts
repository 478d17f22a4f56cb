/**
 * An engine connects Tidemark to one kind of database. Its author implements the interfaces in this file, so that
 * `testEngine` can test the engine.
 */

import type { Engine, EngineNode, Lease, NodeSpec } from '../../core/engine/engine.ts'
import type { Ladder } from '../../core/routing/ladder.ts'
import type { Clock } from '../../core/time/clock.ts'
import type { Executor } from '../../database/public-executor.ts'
import type { Session } from '../../modes/sessions/session/public-session.ts'

/** Abilities that an engine or its test cluster may lack. */
export interface Capabilities {
  /** A test can restart a node, and the node keeps its data. Needs `ContractCluster.restart`. */
  readonly restart: Capability
  /** A test can replace a node's data by an older copy. Needs `ContractCluster.rebuild`. */
  readonly rebuild: Capability
  /** A test can make another node the primary. Needs `promote` and `isolate` in `ContractCluster`. */
  readonly promotion: Capability
  /** The engine reports how much of each former primary's log the current primary has: by `Engine.history`, or by GTIDs. */
  readonly history: Capability
  /** The database can confirm a commit before it is durable. Needs the option `asynchronous` of `ContractClient.write`. */
  readonly asynchronousCommit: Capability
  /**
   * A test can make the primary report a position that is not the end of a log record, for example after the header of
   * a log page. Needs `ContractCluster.toBoundary`.
   */
  readonly boundary: Capability
  /** A test can make a replica unable to report its timeline. Needs `unsay` and `resay` in `ContractCluster`. */
  readonly unknownPosition: Capability
  /** One address can lead to several servers, as behind a load balancer. Needs `ContractCluster.balanced`. */
  readonly balanced: Capability
  /** A test can drop the response to a commit. Needs `deafen` and `disconnect` in `ContractCluster`. */
  readonly lostAnswer: Capability
  /** A test can freeze a node: it accepts connections and never answers. Needs `freeze` and `thaw` in `ContractCluster`. */
  readonly silence: Capability
  /** A test can count the engine's connections to a server. Needs `ContractCluster.connections`. */
  readonly connectionCount: Capability
}

/** `true`, or a text that says why the ability is missing. */
export type Capability = true | string

export interface EngineUnderTest<
  L extends Lease = Lease,
  S extends NodeSpec = NodeSpec,
  N extends EngineNode<L> & { readonly spec: S } = EngineNode<L> & { readonly spec: S },
> {
  readonly name: string
  readonly capabilities: Capabilities
  /** Starts an empty primary and two replicas that have caught up. */
  start(): Promise<ContractCluster<L, S, N>>
}

/** A real or simulated database cluster that the tests control. Leave out methods that only missing `Capabilities` need. */
export interface ContractCluster<
  L extends Lease = Lease,
  S extends NodeSpec = NodeSpec,
  N extends EngineNode<L> & { readonly spec: S } = EngineNode<L> & { readonly spec: S },
> {
  readonly primary: string
  readonly replicas: readonly [string, string]
  readonly engine: Engine<S, N>
  /** The clock that the engine uses. Default: the system's clock. */
  readonly clock?: Clock
  /**
   * How long a test waits for one operation before it fails, in milliseconds. Choose much more than any operation should
   * take. Default: 15 000.
   */
  readonly patienceMs?: number
  /** The node's configuration. Its `id` must be `node`. */
  spec(node: string): S
  /** A client that sends statements through the engine. */
  client(executor: Executor<L, N>): ContractClient
  /** The key's value on this node, read directly and not through the engine. `undefined` if there is none. */
  show(node: string, key: string): Promise<string | undefined>
  /** Pauses replay. Once this resolves, the replica still answers queries, but applies no more of the log. */
  pause(replica: string): Promise<void>
  /** Lets the replica apply the log again after `pause`. Does not wait until it has caught up. */
  resume(replica: string): Promise<void>
  /** Waits until the replica has applied all writes before this call. Without a name: all replicas that are not paused. */
  caughtUp(replica?: string): Promise<void>
  /** Runs an endless statement on this lease (a connection in use). Rejects when the engine cuts the connection. */
  hang(lease: L): Promise<unknown>
  /** Stops all servers, even paused and frozen ones. */
  close(): Promise<void>

  restart?(node: string): Promise<void>
  /** Copies the replica's data, runs `meanwhile`, and restarts the replica from the copy, with replay paused. */
  rebuild?(replica: string, meanwhile: () => Promise<void>): Promise<void>
  /** Cuts the replica off from the primary's log. */
  isolate?(replica: string): Promise<void>
  /** Promotes the replica, and makes the other replica follow it. The old primary keeps running and takes writes. */
  promote?(replica: string): Promise<void>
  /** Makes the primary report a position that is not the end of a log record, by writing to its log. */
  toBoundary?(): Promise<void>
  /** Makes the replica unable to report its timeline, until `resay`. */
  unsay?(replica: string): Promise<void>
  resay?(replica: string): Promise<void>
  /** Returns the configuration of one address that leads to all these nodes. New connections go to each in turn. */
  balanced?(nodes: readonly string[]): S
  /** Drops all responses on the node's current connections. Requests still arrive at the node. */
  deafen?(node: string): Promise<void>
  /** Breaks the current connections to the node. New connections work normally. */
  disconnect?(node: string): Promise<void>
  freeze?(node: string): Promise<void>
  thaw?(node: string): Promise<void>
  /** The number of open connections from the engine to the node. */
  connections?(node: string): Promise<number>
}

/** Writes and reads single keys through the engine, as an application would. */
export interface ContractClient {
  write(session: Session, key: string, value: string, options?: { readonly asynchronous?: boolean }): Promise<void>
  /** The key's value. `undefined` if there is none. */
  read(scope: Session | 'eventual', key: string, options?: { readonly ladder?: Ladder }): Promise<string | undefined>
}
