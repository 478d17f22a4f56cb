import { ConfigurationError } from '../core/support/errors.js'
import type { Links } from './network/links.js'
import { type AdminConnection, withConnection } from './postgres/admin-connection.js'
import type { PostgresServer, ServerEnvironment } from './postgres/postgres-server.js'
import type { Workspace } from './workspace.js'

/** What the nodes of a cluster share. */
export interface ClusterParts {
  readonly workspace: Workspace
  readonly environment: ServerEnvironment
  readonly password: string
  readonly links: Links
  /** Called when the cluster has started, and after each `promote`, `addReplica` and `rejoin`. */
  readonly onRolesChanged?: RolesListener | undefined
}

export type RolesListener = (nodes: ClusterNodes, timeoutMs: number) => Promise<void>

/** Where a replica gets the log from. */
export interface Replication {
  /** The server that it streams from. */
  readonly upstream: PostgresServer
  /** False while a test keeps the replica from receiving the log (`pauseReceiver`). */
  readonly receiving: boolean
}

/** The nodes of a test cluster: their roles, the servers that the replicas stream from, and connections to the nodes. */
export class ClusterNodes {
  readonly parts: ClusterParts
  readonly servers = new Map<string, PostgresServer>()
  /**
   * The replicas by name, each with the server that it streams from. A former primary is only in `servers`, until
   * `rejoin`. A replica may stream from another replica. But such a chain always leads to the primary or a former
   * primary.
   */
  readonly replicas = new Map<string, Replication>()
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
  async add(server: PostgresServer, upstream?: PostgresServer): Promise<void> {
    if (!this.servers.has(server.name)) await this.parts.links.open(server)
    this.servers.set(server.name, server)
    if (upstream) this.replicas.set(server.name, { upstream, receiving: true })
    else this.primary = server.name
  }

  server(node: string): PostgresServer {
    if (this.#closing) throw new ConfigurationError('This test cluster is closed.')
    const server = this.servers.get(node)
    if (server) return server
    throw new ConfigurationError(`The test cluster has no node "${node}"; it has ${this.names.join(', ')}.`)
  }

  runningServer(node: string): PostgresServer {
    const server = this.server(node)
    if (!server.running) throw new ConfigurationError(`"${node}" is not running. Call start("${node}") first.`)
    if (server.frozen) throw new ConfigurationError(`"${node}" is frozen and cannot answer. Call thaw("${node}") first.`)
    return server
  }

  replica(node: string): PostgresServer {
    const server = this.runningServer(node)
    this.replication(node)
    return server
  }

  replication(node: string): Replication {
    const replication = this.replicas.get(node)
    if (replication) return replication
    throw new ConfigurationError(`"${node}" is not a replica; ${[...this.replicas.keys()].join(', ')} are.`)
  }

  /** Sets which server a replica streams from, and whether it receives the log. A running replica obeys at once. */
  replicate(node: string, replication: Replication): void {
    const server = this.server(node)
    this.replicas.set(node, replication)
    if (replication.receiving) follow(server, replication.upstream, this.parts.password)
    else server.settings.set('primary_conninfo', '')
    server.reload()
  }

  async rolesChanged(timeoutMs: number): Promise<void> {
    await this.parts.onRolesChanged?.(this, timeoutMs)
  }

  url(server: PostgresServer, port = server.port): string {
    return `postgres://postgres:${encodeURIComponent(this.parts.password)}@127.0.0.1:${port}/postgres`
  }

  /**
   * Runs `action` on a connection that leads directly to the server, not through the proxy that simulates network
   * faults. So these faults do not disturb the test cluster's own queries.
   */
  connected<Result>(
    server: PostgresServer,
    timeoutMs: number,
    action: (connection: AdminConnection) => Promise<Result>,
  ): Promise<Result> {
    return withConnection(this.url(server), timeoutMs, action)
  }

  close(): Promise<void> {
    const { links, workspace } = this.parts
    this.#closing ??= Promise.all([links.close(), workspace.remove()]).then(() => undefined)
    return this.#closing
  }
}

/**
 * Sets the server that a replica streams the log from. This takes effect at the replica's next start or `reload`. The
 * replica connects to that server directly. So simulated network faults do not disturb replication.
 */
export function follow(standby: PostgresServer, upstream: PostgresServer, password: string): void {
  const quoted = password.replaceAll(/[\\']/g, '\\$&')
  // Streaming needs no `dbname`. The synchronization of logical slots does.
  const conninfo = `host=127.0.0.1 port=${upstream.port} dbname=postgres user=postgres password='${quoted}' application_name=${standby.name}`
  standby.settings.set('primary_conninfo', `${conninfo} sslmode=disable`)
}
