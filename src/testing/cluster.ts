import { FLAG, NAME } from '../core/support/kinds.ts'
import { checkOptions } from '../core/support/options.ts'
import type { ClusterNodes } from './cluster-nodes.ts'
import {
  type AddReplicaOptions,
  checkWhole,
  MAX_MS,
  OPERATION_TIMEOUT_MS,
  type PromoteOptions,
  type TimeoutOption,
  timeoutOf,
  type UrlOptions,
} from './cluster-options.ts'
import type { Link } from './network/link.ts'

/**
 * A real primary and its replicas. Start one with `startCluster` (PostgreSQL) or `startMysqlCluster`.
 *
 * The nodes are called `primary`, `replica-1`, `replica-2` and so on. A node never changes its name or URL.
 *
 * Every method may throw:
 * - `ConfigurationError` if the node is unknown, stopped, or has the wrong role,
 * - `ClusterTimeoutError` after a timeout,
 * - the error of the driver (`pg` or `mysql2`) if a server refuses a request.
 */
export class Cluster {
  readonly #nodes: ClusterNodes

  /** @internal */
  constructor(nodes: ClusterNodes) {
    this.#nodes = nodes
  }

  /** The name of the primary: the node that was promoted last, or else the first node. It may be stopped. */
  get primary(): string {
    return this.#nodes.primary
  }

  /** The names of all replicas, including stopped ones. A former primary is among them only after `rejoin`. */
  get replicas(): readonly string[] {
    return [...this.#nodes.replicas.keys()]
  }

  /** The names of all nodes. */
  get nodes(): readonly string[] {
    return this.#nodes.names
  }

  /** The URLs of all nodes, in the order of `nodes`. */
  get urls(): readonly string[] {
    return this.nodes.map(node => this.url(node))
  }

  /**
   * `postgres://postgres:password@127.0.0.1:port/postgres` or `mysql://root:password@127.0.0.1:port/app`. The user is a
   * superuser. In a cluster with `links`, the URL leads through a proxy that simulates network faults, unless `direct` is true.
   */
  url(node: string, options: UrlOptions = {}): string {
    checkOptions('url()', options, { direct: FLAG })
    const server = this.#nodes.server(node)
    return this.#nodes.url(server, options.direct ? server.port : this.#nodes.parts.links.portOf(server))
  }

  /** Whether the node is running. A frozen node counts as running. */
  isRunning(node: string): boolean {
    return this.#nodes.server(node).running
  }

  /** Runs one statement as superuser on a new connection, and returns its rows. Times out after 30 s. */
  async query<Row extends object = Record<string, unknown>>(
    node: string,
    sql: string,
    values?: readonly unknown[],
  ): Promise<Row[]> {
    const server = this.#nodes.runningServer(node)
    return this.#nodes.connected(server, OPERATION_TIMEOUT_MS, connection => connection.query<Row>(sql, values))
  }

  /**
   * Makes the replica apply each commit `ms` milliseconds after the primary made it. 0 ends the lag. When this
   * returns, the lag holds for every commit that the replica has not applied yet. If the replica is paused, this may
   * take a second longer. A restart does not end the lag.
   *
   * PostgreSQL delays only commits. It applies the log in order, so everything after a delayed commit waits too. But
   * a change that needs no commit, such as a sequence's value, becomes visible as soon as the commits before it are
   * applied.
   *
   * With MySQL and MariaDB the log is delayed on its way to the replica, inside this process. So the lag holds for
   * commits that the replica has not received yet. A lag of a minute or more holds them back until it is changed.
   */
  async lag(node: string, ms: number, options: TimeoutOption = {}): Promise<void> {
    checkWhole('lag', ms, 'milliseconds', [0, MAX_MS])
    const timeoutMs = timeoutOf('lag()', options)
    await this.#nodes.lag(this.#nodes.replica(node), ms, timeoutMs)
  }

  /**
   * Pauses replay: once this returns, the replica applies no more of the log. It still receives the log and answers
   * queries. A restart ends the pause.
   */
  async pause(node: string, options: TimeoutOption = {}): Promise<void> {
    const timeoutMs = timeoutOf('pause()', options)
    await this.#nodes.pause(this.#nodes.replica(node), timeoutMs)
  }

  /** Lets the replica apply the log again after `pause`. To wait until the replica has caught up, call `caughtUp`. */
  async resume(node: string, options: TimeoutOption = {}): Promise<void> {
    await this.#nodes.resume(this.#nodes.replica(node), timeoutOf('resume()', options))
  }

  /**
   * Stops the replica from receiving the log, as if the sender were unreachable. It still applies the log that it
   * has, and answers queries. This lasts until `resumeReceiver`, `promote` or `rejoin`, even across restarts.
   */
  async pauseReceiver(node: string, options: TimeoutOption = {}): Promise<void> {
    await this.#nodes.pauseReceiver(this.#nodes.replica(node), timeoutOf('pauseReceiver()', options))
  }

  /**
   * Lets the replica receive the log again. To wait until it has caught up, call `caughtUp`. If `pause` or `lag` is holding
   * up its replay, the replica starts to receive only when replay continues.
   */
  async resumeReceiver(node: string): Promise<void> {
    this.#nodes.replica(node)
    await this.#nodes.replicate(node, { ...this.#nodes.replication(node), receiving: true }, OPERATION_TIMEOUT_MS)
  }

  /** Crashes the node's server, and waits until it is down. Only commits with `synchronous_commit = off` may be lost. */
  async kill(node: string, options: TimeoutOption = {}): Promise<void> {
    await this.#nodes.server(node).shutDown('immediate', { timeoutMs: timeoutOf('kill()', options) })
  }

  /**
   * Shuts the node down cleanly (fast shutdown). A primary first sends its whole log to the connected replicas. A frozen replica
   * delays that for a minute, so call `kill` or `thaw` on it first.
   */
  async stop(node: string, options: TimeoutOption = {}): Promise<void> {
    await this.#nodes.server(node).shutDown('fast', { timeoutMs: timeoutOf('stop()', options) })
  }

  /**
   * Starts a stopped node at its old URL, and waits until it answers queries. Does nothing if the node is running. A
   * former primary starts as a primary again, so the cluster then has two primaries.
   */
  async start(node: string, options: TimeoutOption = {}): Promise<void> {
    const server = this.#nodes.server(node)
    if (!server.running) await this.#nodes.start(node, timeoutOf('start()', options))
  }

  /** `stop`, then `start`. */
  async restart(node: string, options: TimeoutOption = {}): Promise<void> {
    await this.stop(node, options)
    await this.start(node, options)
  }

  /** Freezes all processes of the node (SIGSTOP). It accepts connections and never answers. `kill` and `stop` still work. */
  async freeze(node: string, options: TimeoutOption = {}): Promise<void> {
    const server = this.#nodes.server(node)
    if (!server.frozen) await this.#nodes.runningServer(node).freeze({ timeoutMs: timeoutOf('freeze()', options) })
  }

  /** Ends a freeze. The node continues where it stopped. */
  async thaw(node: string): Promise<void> {
    this.#nodes.server(node).thaw()
  }

  /**
   * Makes each round trip to the node `ms` milliseconds longer, half of it in each direction. 0 ends the delay. A change also
   * affects existing connections and data in flight. Each connection can have at most 1 MiB in flight in each direction.
   *
   * This method, `slow`, `cut`, `halfOpen` and `heal` change the network between clients and the node, for
   * connections that use `url(node)`. They do not affect replication, `query` or the other methods. They also work on
   * a stopped node. In a cluster without `links` they throw `ConfigurationError`.
   */
  async delay(node: string, ms: number): Promise<void> {
    checkWhole('delay', ms, 'milliseconds', [0, MAX_MS])
    this.#link(node, 'delay').delay(ms)
  }

  /** Limits the speed of the node's responses to `bytesPerSecond` (at least 1) on each client's connection, until `heal`. */
  async slow(node: string, bytesPerSecond: number): Promise<void> {
    checkWhole('slow', bytesPerSecond, 'bytes per second', [1, Number.MAX_SAFE_INTEGER])
    this.#link(node, 'slow').slow(bytesPerSecond)
  }

  /** Resets all clients' connections to the node, and each new one at once, until `heal` or `halfOpen`. */
  async cut(node: string): Promise<void> {
    this.#link(node, 'cut').cut()
  }

  /**
   * Drops all data between clients and the node, until `heal` or `cut`. Clients can still connect, and connections stay open.
   * Data in flight is lost. Neither side learns that the other has closed a connection.
   */
  async halfOpen(node: string): Promise<void> {
    this.#link(node, 'halfOpen').halfOpen()
  }

  /** Ends `delay`, `slow`, `cut` and `halfOpen`. Resets connections that were made during `halfOpen` or lost data by it. */
  async heal(node: string): Promise<void> {
    this.#link(node, 'heal').heal()
  }

  /**
   * Promotes the replica, and waits until it accepts writes. The replica first applies the log that it has received.
   *
   * The other replicas then follow it, unless `repoint` is false. A replica that streams from another replica
   * continues to do so. To wait until all follow, call `caughtUp`.
   *
   * This does not stop the old primary. If it is running, there are two primaries, until `rejoin` makes it a replica.
   *
   * On PostgreSQL, a replica that has received more of the log than the promoted one cannot follow it, and even an idle
   * primary writes to its log. So first call `pauseReceiver` on the other replicas, and then `caughtUp` on the successor.
   * Call `resumeReceiver` once the old primary is dead or the successor is promoted.
   */
  async promote(node: string, options: PromoteOptions = {}): Promise<void> {
    const timeoutMs = timeoutOf('promote()', options, { repoint: FLAG })
    await this.#nodes.promote(node, options.repoint !== false, timeoutMs)
  }

  /**
   * Points a replica at the primary, as after `promote` with `repoint: false`. Unlike `rejoin`, the node keeps its data,
   * also writes that the primary lacks. With MySQL and MariaDB the node may be a former primary.
   */
  async follow(node: string, options: TimeoutOption = {}): Promise<void> {
    await this.#nodes.follow(node, timeoutOf('follow()', options))
  }

  /**
   * Adds a replica as a copy of the running primary, waits until it answers queries, and returns its name. With `from`, it
   * streams from that running replica instead of from the primary.
   */
  async addReplica(options: AddReplicaOptions = {}): Promise<string> {
    const timeoutMs = timeoutOf('addReplica()', options, { from: NAME })
    return this.#nodes.addReplica(options.from, timeoutMs)
  }

  /**
   * Makes a node a new replica, with a fresh copy of the running primary's data. Waits until it answers queries. The
   * node keeps its URL. It may be running or stopped before. MySQL and MariaDB get a new server id.
   *
   * Data that only the old node had is lost. This ends `lag`, `pause` and `pauseReceiver`. Replicas that stream from
   * the node continue to do so. If this method fails, the node is down, and only another `rejoin` can start it.
   */
  async rejoin(node: string, options: TimeoutOption = {}): Promise<void> {
    await this.#nodes.rejoin(node, timeoutOf('rejoin()', options))
  }

  /**
   * Waits until the replica has applied everything that the primary had written before this call, and streams from the primary,
   * directly or through another replica. Without a name, it waits for all replicas that are running and not frozen.
   */
  async caughtUp(node?: string, options: TimeoutOption = {}): Promise<void> {
    await this.#nodes.catchUp(this.#nodes.replicasToWaitFor(node), timeoutOf('caughtUp()', options))
  }

  /** Stops all servers and links, and removes their files. Idempotent. */
  close(): Promise<void> {
    return this.#nodes.close()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  #link(node: string, method: string): Link {
    return this.#nodes.parts.links.get(this.#nodes.server(node), method)
  }
}
