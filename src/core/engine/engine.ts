/**
 * The interfaces that an engine implements.
 *
 * **The problem.** The guarantee depends on the order of a few steps, and each kind of database has its own driver. So the core
 * decides the order, and an *engine* only opens connections, sends position queries, and sends statements. The simulated
 * engine therefore tests the same order that runs on PostgreSQL and MySQL.
 *
 * **Example.** The core chooses a replica for a read, and calls `EngineNode.take` for a connection. The `Lease` names the
 * server's incarnation. The core checks that this is the incarnation whose position it knows. Only then does the engine send.
 *
 * **Order of reading.**
 *
 * 1. This file, then `seam/mode.ts` and `execution-context.ts`.
 * 2. `primary-access.ts` finds a connection to the primary. `in-flight.ts` cuts the work on a replaced server.
 *    `failover-wait.ts` and `failover-retry.ts` let requests wait for the next primary.
 * 3. `lost-write-detector.ts`, `cut-off-writes.ts`: which writes a failover or a crash has lost.
 * 4. `log-flusher.ts`: has the primary flush a position that replicas would otherwise get late.
 *
 * Engines call `database/executor.ts`. It leads to `read/reading.ts`, `write/writes.ts` and `transaction/transaction.ts`.
 */

import type { Authority } from '../cluster/authority.ts'
import type { Cluster, Decision } from '../cluster/cluster.ts'
import type { RerouteReason } from '../events/events.ts'
import type { Caller } from '../fairness/fair-queue.ts'
import type { Share } from '../fairness/pool-shares.ts'
import type { Node, NodeConfig } from '../node/node.ts'
import type { Observation } from '../position/timeline.ts'
import type { EntryBoard } from './entry-board.ts'
import type { ExpectedPart, LogPart } from './log-part.ts'

/** The configuration of a node. Each engine adds its own options, such as the server's address. */
export interface NodeSpec extends NodeConfig {
  /**
   * Whether the configuration names this node as the primary. While no primary is known, writes try this node first.
   * Default false.
   */
  readonly declaredPrimary?: boolean
}

/**
 * A connection to a server, checked out by one caller. After opening a connection, the engine must query the server's
 * identity and position and pass the result to `cluster.observe`. Only then may statements use the connection, because a
 * remembered position is valid only within one incarnation.
 */
export interface Lease {
  /** Identifies one uninterrupted run of the connection's server. A restart or a rebuild begins another one. */
  readonly incarnation: string
  /** The timeline (the log since a promotion) that the server writes; `undefined` on a replica. Fixed for each connection. */
  readonly writes: string | undefined
  /** @internal Set if the connection leads through a pooler, so that its next statement may reach another server. */
  readonly pooler?: object | undefined
  /** Ends the use of the connection. Call it once. `discard`: the connection is closed, not reused. Default false. */
  release(discard?: boolean): void
}

/** A primary's response to the position query of a `latest` read. */
export interface LatestAnswer {
  /** Its position must include every commit that the server has acknowledged, also one that is not on disk yet. */
  readonly seen: Observation
  /**
   * Describes which transactions had ended, at a moment before the position was read. Two equal texts from one
   * incarnation must prove that no commit was acknowledged between them. Default: not known.
   */
  readonly ended?: string | undefined
  /** The connection that responded. An engine with `entries` must set it. */
  readonly connection?: object | undefined
  /** @internal How much of its time the server has spent on reading the log, in milliseconds. Default 0. */
  readonly logMs?: number | undefined
}

/** The commits that a replica showed when it was asked: see `latest/held-commits.ts`. */
export interface ShownCommits {
  readonly seen: Observation
  /** Whether this answer proves that the primary's readers see them all. */
  areIn(answer: LatestAnswer): boolean
}

/** Which part of the primary's log to read. */
export interface LogRequest {
  /** Where the part begins. */
  readonly from: bigint
  /**
   * Whether the log before `from` has not been read. Then the part must report a change of unknown tables for each
   * transaction that may have logged something before `from`, and may commit after it.
   */
  readonly isFirst: boolean
  /** The primary's latest response. */
  readonly answer: LatestAnswer
  /** The `answer` of the previous request, unless this one `isFirst`. */
  readonly previous?: LatestAnswer | undefined
}

/** A part of the log, and the state of the server that returned it. */
export interface LogAnswer extends LogPart {
  readonly seen: Observation
}

/** The engine's handle for one server: its connections for statements, and one for position queries. */
export interface EngineNode<L extends Lease = Lease> {
  readonly spec: NodeSpec
  readonly node: Node
  /** @internal Connections that are open and not in use. */
  readonly idleCount?: number
  /** @internal Requests that wait for a connection. */
  readonly waitingCount?: number
  /** @internal How long a login may take, in milliseconds. */
  readonly connectTimeoutMs?: number
  /**
   * Returns a free connection, or `undefined` if there is none now. The server must not have restarted or changed its
   * role since the connection was opened, as far as `node` knows.
   */
  take(share?: Share): L | undefined
  /**
   * Waits for a connection. A new connection is checked first: see {@link Lease}. Rejects within the engine's own time limit,
   * or with the signal's reason when the signal aborts. `caller`: the user or the address that wants to write. While all
   * connections are in use, they should be shared fairly among callers.
   *
   * An aborted request must leave the pool's queue. `leftMs`: the rest of the user's time limit, if the read has waited before.
   * `share` is given, here and to `take`, for a connection that a client will keep. An engine may ignore it.
   */
  acquired(share?: Share, signal?: AbortSignal, caller?: Caller, leftMs?: number): Promise<L>
  /**
   * Queries the server's role and position, on a connection that is reserved for position queries. Settles within
   * `timeoutMs`. If it rejects, the server counts as unreachable.
   */
  probe(timeoutMs: number): Promise<Observation>
  /**
   * Queries the primary for the position that a `latest` read must see. It is called for one query at a time, and must not
   * wait behind the application's statements. Settles within `timeoutMs`. Without this method, `probe` is used.
   */
  latest?(timeoutMs: number): Promise<LatestAnswer>
  /**
   * @internal As {@link latest}, while the log is followed. The answer may bring that part along, so that `Engine.readLog` needs no
   * round trip for it.
   */
  latestWithLog?(timeoutMs: number, expected: ExpectedPart): Promise<LatestAnswer>
  /**
   * @internal Asks a replica which commits it shows beyond the primary's answer `since`. Only an engine that reports
   * `Observation.holdsCommits` needs it. It is called for one query at a time, and settles within `timeoutMs`.
   */
  shownCommits?(since: LatestAnswer, timeoutMs: number): Promise<ShownCommits>
  /**
   * Makes the primary flush its whole log, unless that is on disk up to `offset`. Resolves to whether it had to. It is called
   * for one flush at a time, and settles within `timeoutMs`. Not needed if replicas get every position without it.
   */
  flush?(offset: bigint, timeoutMs: number): Promise<boolean>
  /** Whether earlier responses show that `offset` needs no {@link flush}. Default false. */
  isFlushed?(offset: bigint): boolean
  /** Closes the connection that `probe` keeps open, because the process is idle. Without this method, it stays open. */
  rest?(): void
  /**
   * An idle process has begun to poll again. The engine may open the connections that the first request will need. It should
   * not pass their observations to the cluster before `polled` resolves. Without this method, they are opened on demand.
   */
  wake?(polled: Promise<void>): void
  /**
   * Makes the next `probe` open a new connection, because the node's address may lead to another server by now. Without this
   * method, `probe` may keep using its old connection.
   */
  renewProbe?(): void
  /** Queries the server's position on the connection `lease`, after all earlier statements on it. */
  locate(lease: L): Promise<Observation>
  /**
   * @internal The highest timeline ID that a standby may have replayed so far. Rejects unless this `incarnation` answers.
   * See `quorum/quorum-position.ts`.
   */
  newestTimeline?(incarnation: string): Promise<number | undefined>
  /**
   * Stores on a server the decision that it is the primary. The server must replicate the decision like other data.
   * From then on, it must report the decision's number as `Observation.decided`. If the decision has an `epoch`, that
   * becomes the number of the server's timeline, on all nodes.
   *
   * Resolves to whether the server has accepted the decision. Rejects if the server does not respond within `timeoutMs`, in
   * which case the call may be retried. Without this method, a process that has not seen the failover chooses the primary by
   * its own observations.
   */
  decide?(decision: Omit<Decision, 'node'>, timeoutMs: number): Promise<boolean>
  /**
   * Breaks the connection, so that the statement that runs there fails at once. The statement's error is `reason`, if
   * the engine can choose it. The caller must still release the lease.
   */
  cut(lease: L, reason?: Error): void
  /**
   * Closes everything that the engine has opened for this node. Running statements get a limited time to end, and are
   * then cut. Afterwards nobody gets a connection. May be called again.
   */
  close(): Promise<void>
  /** @internal The time limit of {@link close} starts now, although the node must still work until that call. */
  announceClose?(): void
}

/**
 * A timeline from before a failover, which the node's present timeline continues. `epoch` is its timeline ID.
 */
export interface OlderTimeline {
  readonly epoch: number
  /** The present timeline includes every write of the older one up to this offset. */
  readonly includedUpTo: bigint
  /** `true`: the present timeline includes nothing beyond `includedUpTo`. `false`: it may include more. */
  readonly exact: boolean
}

/** Connects Tidemark to one kind of database. */
export interface Engine<S extends NodeSpec = NodeSpec, N extends EngineNode = EngineNode> {
  /** The system that chooses the primary, such as Patroni. Default: none, so Tidemark chooses the primary. */
  readonly authority?: Authority | undefined
  /** Creates the engine's handle for one node, without opening a connection. The node is `cluster.node(spec.id)`. */
  connect(spec: S, cluster: Cluster): N
  /** Why another node may run a *read* that failed with this error. `undefined`: the caller gets the error. */
  rerouteReasonOf(error: unknown, onReplica: boolean): RerouteReason | undefined
  /** @internal Whether the server has failed a statement, other than by a timeout or a cancel. See `replica-errors.ts`. */
  isRetryable?(error: unknown): boolean
  /** @internal Whether a pooler has refused a statement without sending it to its server. See `lost-executions.ts`. */
  isTurnedAway?(error: unknown): boolean
  /** Whether a running server has refused the user, the password or the database. No request waits for a failover then. */
  isLoginRefused?(error: unknown): boolean
  /** @internal Whether a server has refused a login because it has too many connections. See `failed-setups.ts`. */
  isFull?(error: unknown): boolean
  /** @internal Sets the listener for such refusals, if the engine's pools wait for an open connection instead of rejecting. */
  onFull?(listener: (node: Node, error: unknown) => void): void
  /**
   * Reads a node's timeline history: its record of failovers. For each timeline with an ID below `timelineId`, the record says
   * how much of it the present one includes. Tidemark uses it to determine which writes are lost. Resolves to `undefined` when
   * the record cannot be read within `timeoutMs`. Never rejects. Without this method, a promotion that this process did not
   * see itself counts as a possible loss.
   */
  history?(node: N, timelineId: number, timeoutMs: number): Promise<readonly OlderTimeline[] | undefined>
  /**
   * Reads from the primary's log which tables each transaction has changed, as far as the log can be read now. It is
   * called for one part at a time, and settles within `timeoutMs`. After a rejection, the next request `isFirst`. Without
   * this method, reads need all commits, and `latestByTable: true` logs a warning.
   */
  readLog?(node: N, request: LogRequest, timeoutMs: number): Promise<LogAnswer>
  /**
   * Lets processes with commit wait agree on the in-sync replicas. Without it, each write waits for the whole bound, and
   * all processes need the same bound.
   */
  readonly entries?: EntryBoard<N> | undefined
}

/** The members for a server with too many connections. They are internal, so the published declarations have none. */
export type FullServerRules = Pick<Engine, Extract<keyof Engine, 'isFull' | 'onFull'>>
