/**
 * The proxy as an engine. PostgreSQL's own engine asks the servers for their positions. But the proxy has no pool: each
 * client has its own sockets. So the core gets a ticket in place of a connection, and the client brings the socket.
 */

import type pg from 'pg'
import type { Cluster, Decision } from '../../core/cluster/cluster.ts'
import type { Engine, EngineNode, LatestAnswer, Lease, ShownCommits } from '../../core/engine/engine.ts'
import type { ExpectedPart } from '../../core/engine/log-part.ts'
import type { Node } from '../../core/node/node.ts'
import type { Observation } from '../../core/position/timeline.ts'
import type { PostgresNodeSpec } from '../../engines/postgres/config.ts'
import type { PostgresNode } from '../../engines/postgres/connections/postgres-node.ts'
import { inDatabase } from '../../engines/postgres/driver/config/client-config.ts'
import type { Driver } from '../../engines/postgres/driver/driver.ts'
import { codeOf } from '../../engines/postgres/driver/driver-errors.ts'
import { OwnConnection } from '../../engines/postgres/driver/own/own-connection.ts'
import { Balanced, type BalancedParts } from './balanced.ts'

const NO_SUCH_DATABASE = '3D000'

export interface SocketLease extends Lease {
  cut(): void
}

/** A balanced address has no one incarnation. Each of its sockets is judged on its own (`balanced.ts`). */
export const incarnationOf = ({ balanced, incarnation = '' }: Node): string => (balanced ? 'balanced' : incarnation)

/**
 * The core judges a read by what it knows of a server's present incarnation. The ticket names that incarnation, and the
 * read may use only a socket that was checked to lead there (rule 1 in ARCHITECTURE.md).
 */
export class Ticket implements SocketLease {
  readonly incarnation: string
  readonly writes: string | undefined
  /** Set by the read that uses the ticket. */
  holder: { cut(): void } | undefined

  constructor(node: Node) {
    this.incarnation = incarnationOf(node)
    this.writes = node.role === 'primary' ? node.position.timeline : undefined
  }

  release(): void {}

  cut(): void {
    this.holder?.cut()
  }
}

type Postgres = Engine<PostgresNodeSpec, PostgresNode>

export interface ProxyEngineParts extends Omit<BalancedParts, 'cluster' | 'node' | 'dial'> {
  readonly driver: Driver
  /** The database for the proxy's own connections while they must stay out of the URLs' one (`vacate-database.ts`). */
  refuge(): string | undefined
  /** The primary lacks the URLs' database. Resolves when there is a refuge, or none can be had. */
  onDropped(): Promise<void>
}

export class ProxyNode implements EngineNode<SocketLease> {
  readonly node: Node
  /** How clients reach the server. */
  spec: PostgresNodeSpec
  /** For the proxy's own queries. No statement of a client uses it. {@link reopen} replaces it. */
  own: PostgresNode
  readonly balanced: Balanced | undefined
  readonly #engine: Postgres
  readonly #cluster: Cluster
  readonly #parts: ProxyEngineParts
  #isClosed = false

  constructor(spec: PostgresNodeSpec, cluster: Cluster, engine: Postgres, parts: ProxyEngineParts) {
    this.node = cluster.node(spec.id)
    this.spec = spec
    this.#engine = engine
    this.#cluster = cluster
    this.#parts = parts
    this.own = this.#connect()
    this.balanced = spec.balanced ? new Balanced({ ...parts, cluster, node: this.node, dial: () => this.dial() }) : undefined
  }

  get connectTimeoutMs(): number {
    return this.own.connectTimeoutMs
  }

  /** Whether {@link own} leads to another database than the URLs' one. */
  get isInRefuge(): boolean {
    return this.own.spec !== this.spec
  }

  /** Runs a quick query behind the monitor's. Behind a balanced address, it resolves to the rows of all servers. */
  queryQuickly<R>(text: string): Promise<readonly R[]> {
    return this.balanced?.queryEach<R>(text) ?? this.own.queryBehindMonitor<R>(text)
  }

  /** Opens a further connection like the monitor's. */
  dial(): OwnConnection {
    const { monitorConfig, clientConfig } = this.own.spec
    return new OwnConnection(this.#parts.driver, monitorConfig ?? clientConfig, this.#parts.clock)
  }

  /** Replaces the proxy's own connections, for another password or another database. The clients' sockets stay. */
  reopen(spec = this.spec): void {
    if (this.#isClosed) return
    const old = this.own
    this.spec = spec
    this.own = this.#connect()
    this.balanced?.rest()
    delete this.node.views.application
    void old.close()
  }

  take(): Ticket {
    return new Ticket(this.node)
  }

  async acquired(): Promise<Ticket> {
    return this.take()
  }

  async locate(): Promise<never> {
    throw new Error('the proxy does not support quorum reads')
  }

  cut(lease: SocketLease): void {
    lease.cut()
  }

  probe(timeoutMs: number): Promise<Observation> {
    this.balanced?.poll()
    return this.#onOwnNode(own => own.probe(timeoutMs))
  }

  latest(timeoutMs: number): Promise<LatestAnswer> {
    return this.own.latest(timeoutMs)
  }

  latestWithLog(timeoutMs: number, expected: ExpectedPart): Promise<LatestAnswer> {
    return this.own.latestWithLog(timeoutMs, expected)
  }

  shownCommits(since: LatestAnswer, timeoutMs: number): Promise<ShownCommits> {
    return this.own.shownCommits(since, timeoutMs)
  }

  flush(offset: bigint, timeoutMs: number): Promise<boolean> {
    return this.own.flush(offset, timeoutMs)
  }

  isFlushed(offset: bigint): boolean {
    return this.own.isFlushed(offset)
  }

  decide(decision: Omit<Decision, 'node'>, timeoutMs: number): Promise<boolean> {
    return this.own.decide(decision, timeoutMs)
  }

  wake(polled: Promise<void>): void {
    this.own.wake(polled)
  }

  rest(): void {
    this.own.rest()
    this.balanced?.rest()
  }

  renewProbe(): void {
    this.own.renewProbe()
  }

  close(): Promise<void> {
    this.#isClosed = true
    this.balanced?.rest()
    return this.own.close()
  }

  /** A poll that fails only because its connection was replaced must not look like an outage. */
  async #onOwnNode<T>(work: (own: PostgresNode) => Promise<T>): Promise<T> {
    const { own } = this
    try {
      return await work(own)
    } catch (error) {
      if (codeOf(error) === NO_SUCH_DATABASE && this.node === this.#cluster.primary) await this.#parts.onDropped()
      if (own === this.own) throw error
      return this.#onOwnNode(work)
    }
  }

  #connect(): PostgresNode {
    const { spec } = this
    const refuge = this.#parts.refuge()
    const moved = (config: pg.PoolConfig) => inDatabase(refuge!, config, this.#parts.driver)
    const own = this.#engine.connect(
      refuge === undefined
        ? spec
        : { ...spec, clientConfig: moved(spec.clientConfig), monitorConfig: spec.monitorConfig && moved(spec.monitorConfig) },
      this.#cluster,
    )
    this.node.connectionsFor = this.node.freeConnections = () => undefined
    return own
  }
}

export function proxyEngine(engine: Postgres, parts: ProxyEngineParts): Engine<PostgresNodeSpec, ProxyNode> {
  return {
    authority: engine.authority,
    rerouteReasonOf: engine.rerouteReasonOf,
    isRetryable: error => engine.isRetryable?.(error) === true,
    isLoginRefused: error => engine.isLoginRefused?.(error) === true,
    history: ({ own }, ...rest) => engine.history!(own, ...rest),
    async readLog({ own, isInRefuge }, ...rest) {
      if (isInRefuge) throw new Error('the database is being dropped or copied')
      return engine.readLog!(own, ...rest)
    },
    entries: {
      ...engine.entries!,
      show: ({ own }, ...rest) => engine.entries!.show(own, ...rest),
      withdraw: ({ own }, ...rest) => engine.entries!.withdraw!(own, ...rest),
      read: ({ own }, ...rest) => engine.entries!.read!(own, ...rest),
    },
    connect: (spec, cluster) => new ProxyNode(spec, cluster, engine, parts),
  }
}
