import { rm } from 'node:fs/promises'
import { ConfigurationError } from '../core/support/errors.ts'
import type { Links } from './network/links.ts'
import type { ReservedPorts } from './network/reserved-ports.ts'
import type { AdminConnection, TestServer } from './test-server.ts'
import type { Workspace } from './workspace.ts'

/** What the nodes of a cluster share. */
export interface ClusterParts {
  readonly workspace: Workspace
  readonly password: string
  readonly links: Links
  readonly ports: ReservedPorts
}

/** Where a replica gets the log from. */
export interface Replication<Server> {
  /** The server that it streams from. */
  readonly upstream: Server
  /** False while a test keeps the replica from receiving the log (`pauseReceiver`). */
  readonly receiving: boolean
}

/**
 * The nodes of a test cluster: their roles, and the servers that the replicas stream from. A subclass says how its database
 * is told to do each thing. The methods of `Cluster` say what they must achieve.
 */
export abstract class ClusterNodes<Server extends TestServer = TestServer> {
  readonly parts: ClusterParts
  readonly servers = new Map<string, Server>()
  /**
   * The replicas by name, each with the server that it streams from. A former primary is only in `servers`, until
   * `rejoin`. A replica may stream from another replica. But such a chain always leads to the primary or a former
   * primary.
   */
  readonly replicas = new Map<string, Replication<Server>>()
  primary = ''
  #lastReplica = 0
  #closing: Promise<void> | undefined

  constructor(parts: ClusterParts) {
    this.parts = parts
  }

  get names(): readonly string[] {
    return [...this.servers.keys()]
  }

  /** A new name. Names of removed nodes are not used again. */
  nextReplica(): string {
    this.#lastReplica++
    return `replica-${this.#lastReplica}`
  }

  /** Adds a running server. With `upstream`, the server that it streams from, it is a replica, otherwise the primary. */
  async add(server: Server, upstream?: Server): Promise<void> {
    if (!this.servers.has(server.name)) await this.parts.links.open(server)
    this.servers.set(server.name, server)
    if (upstream) this.replicas.set(server.name, { upstream, receiving: true })
    else this.primary = server.name
  }

  server(node: string): Server {
    if (this.#closing) throw new ConfigurationError('This test cluster is closed.')
    const server = this.servers.get(node)
    if (server) return server
    throw new ConfigurationError(`The test cluster has no node "${node}"; it has ${this.names.join(', ')}.`)
  }

  runningServer(node: string): Server {
    const server = this.server(node)
    if (!server.running) throw new ConfigurationError(`"${node}" is not running. Call start("${node}") first.`)
    if (server.frozen) throw new ConfigurationError(`"${node}" is frozen and cannot answer. Call thaw("${node}") first.`)
    return server
  }

  replica(node: string): Server {
    const server = this.runningServer(node)
    this.replication(node)
    return server
  }

  replication(node: string): Replication<Server> {
    const replication = this.replicas.get(node)
    if (replication) return replication
    throw new ConfigurationError(`"${node}" is not a replica; ${[...this.replicas.keys()].join(', ')} are.`)
  }

  /** Starts a stopped node. */
  async start(node: string, timeoutMs: number): Promise<void> {
    await this.server(node).start({ timeoutMs })
  }

  async promote(node: string, repoint: boolean, timeoutMs: number): Promise<void> {
    const promoted = this.replica(node)
    await this.makePrimary(promoted, timeoutMs)
    this.primary = node
    this.replicas.delete(node)
    for (const [name, replication] of repoint ? this.replicas : []) {
      // A replica that streams from the promoted node, or from another replica, follows the new primary through its upstream.
      const { upstream } = replication
      if (upstream === promoted || this.replicas.has(upstream.name)) continue
      await this.replicate(name, { ...replication, upstream: promoted }, timeoutMs)
    }
    await this.rolesChanged(timeoutMs)
  }

  async follow(node: string, timeoutMs: number): Promise<void> {
    this.#notPrimary('follow', node)
    await this.replicate(node, { upstream: this.server(this.primary), receiving: true }, timeoutMs)
    await this.rolesChanged(timeoutMs)
  }

  async addReplica(from: string | undefined, timeoutMs: number): Promise<string> {
    const primary = this.runningServer(this.primary)
    const upstream = from === undefined || from === this.primary ? primary : this.replica(from)
    const server = this.newServer(this.nextReplica())
    await this.startAsCopy(server, upstream, timeoutMs)
    await this.rolesChanged(timeoutMs)
    return server.name
  }

  async rejoin(node: string, timeoutMs: number): Promise<void> {
    const server = this.#notPrimary('rejoin', node)
    const primary = this.runningServer(this.primary)
    // The data directory is deleted next, so a clean shutdown would be a waste of time.
    await server.shutDown('immediate', { timeoutMs })
    await rm(server.dataDirectory, { recursive: true, force: true, maxRetries: 5, retryDelay: 50 })
    await this.startAsCopy(server, primary, timeoutMs)
    await this.rolesChanged(timeoutMs)
  }

  /** The named replica, or else all replicas that are running and not frozen. */
  replicasToWaitFor(node: string | undefined): string[] {
    const isAwake = (name: string) => this.server(name).running && !this.server(name).frozen
    return node === undefined ? [...this.replicas.keys()].filter(isAwake) : [node]
  }

  /** Called when the cluster has started, and after each `promote`, `follow`, `addReplica` and `rejoin`. */
  async rolesChanged(_timeoutMs: number): Promise<void> {}

  abstract url(server: Server, port?: number): string
  /**
   * Runs `action` on a connection that leads directly to the server, not through the proxy that simulates network
   * faults. So these faults do not disturb the test cluster's own queries.
   */
  abstract connected<Result>(
    server: Server,
    timeoutMs: number,
    action: (connection: AdminConnection) => Promise<Result>,
  ): Promise<Result>
  /** Sets which server a node streams from, and whether it receives the log. A running node obeys at once. */
  abstract replicate(node: string, replication: Replication<Server>, timeoutMs: number): Promise<void> | void
  abstract lag(replica: Server, ms: number, timeoutMs: number): Promise<void>
  abstract pause(replica: Server, timeoutMs: number): Promise<void>
  abstract resume(replica: Server, timeoutMs: number): Promise<void>
  abstract pauseReceiver(replica: Server, timeoutMs: number): Promise<void>
  abstract catchUp(replicas: readonly string[], timeoutMs: number): Promise<void>
  protected abstract newServer(name: string): Server
  /** Ends the replica's replication, and waits until it takes writes. */
  protected abstract makePrimary(replica: Server, timeoutMs: number): Promise<void>
  /** Gives a server without data a copy of the primary's, starts it, and adds it as a replica of `upstream`. */
  protected abstract startAsCopy(server: Server, upstream: Server, timeoutMs: number): Promise<void>

  #notPrimary(method: string, node: string): Server {
    const server = this.server(node)
    if (node !== this.primary) return server
    throw new ConfigurationError(`${method}: "${node}" is the primary, and there is no other to follow. Promote a replica first.`)
  }

  close(): Promise<void> {
    const { links, ports, workspace } = this.parts
    this.#closing ??= Promise.all([links.close(), workspace.remove()]).then(() => ports.releaseAll())
    return this.#closing
  }
}
