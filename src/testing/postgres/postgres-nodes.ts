import { ClusterNodes, type ClusterParts, type Replication } from '../cluster-nodes.ts'
import { sendSignal } from '../process-info.ts'
import type { AdminConnection } from '../test-server.ts'
import { until } from '../until.ts'
import { withConnection } from './admin-connection.ts'
import { catchUp } from './catching-up.ts'
import { cloneRunning } from './cluster-files.ts'
import { PostgresServer, type ServerEnvironment } from './postgres-server.ts'
import { confirmDelay, pauseReplay, resumeReplay } from './replay-control.ts'

export type RolesListener = (nodes: PostgresNodes, timeoutMs: number) => Promise<void>

/** The nodes of a PostgreSQL test cluster. */
export class PostgresNodes extends ClusterNodes<PostgresServer> {
  readonly #environment: ServerEnvironment
  readonly #onRolesChanged: RolesListener | undefined

  constructor(parts: ClusterParts, environment: ServerEnvironment, onRolesChanged: RolesListener | undefined) {
    super(parts)
    this.#environment = environment
    this.#onRolesChanged = onRolesChanged
  }

  override async rolesChanged(timeoutMs: number): Promise<void> {
    await this.#onRolesChanged?.(this, timeoutMs)
  }

  url(server: PostgresServer, port = server.port): string {
    return `postgres://postgres:${encodeURIComponent(this.parts.password)}@127.0.0.1:${port}/postgres`
  }

  connected<Result>(server: PostgresServer, timeoutMs: number, action: (connection: AdminConnection) => Promise<Result>) {
    return withConnection(this.url(server), timeoutMs, action)
  }

  replicate(node: string, replication: Replication<PostgresServer>): void {
    const server = this.server(node)
    // Throws for a former primary: PostgreSQL cannot follow with a log that has gone its own way.
    this.replication(node)
    this.replicas.set(node, replication)
    if (replication.receiving) server.follow(replication.upstream, this.parts.password)
    else server.settings.set('primary_conninfo', '')
    server.reload()
  }

  async lag(replica: PostgresServer, ms: number, timeoutMs: number): Promise<void> {
    replica.settings.set('recovery_min_apply_delay', `${ms}ms`)
    replica.reload()
    await this.connected(replica, timeoutMs, connection => confirmDelay(connection, replica.name, ms, timeoutMs))
  }

  async pause(replica: PostgresServer, timeoutMs: number): Promise<void> {
    await this.connected(replica, timeoutMs, connection => pauseReplay(connection, replica.name, timeoutMs))
  }

  async resume(replica: PostgresServer, timeoutMs: number): Promise<void> {
    await this.connected(replica, timeoutMs, resumeReplay)
  }

  /**
   * Stops a replica from receiving the log. Removes the address of the upstream server from the replica's settings, and
   * ends the receiver (the process that gets the log).
   *
   * PostgreSQL's replay process would end the receiver too, but not while replay is paused or delayed. So this method
   * sends the signal to the receiver itself. The replay process starts no new receiver, since it reads the new settings
   * before it starts one.
   */
  async pauseReceiver(replica: PostgresServer, timeoutMs: number): Promise<void> {
    const node = replica.name
    this.replicate(node, { ...this.replication(node), receiving: false })
    // pg_stat_wal_receiver would not show a receiver that is just connecting.
    const receivers = `select current_setting('primary_conninfo') = '' as loaded,
      (select pid from pg_stat_activity where backend_type = 'walreceiver') as receiver`
    await this.connected(replica, timeoutMs, async connection => {
      const isDeaf = async () => {
        const [row] = await connection.query<{ loaded: boolean; receiver: number | null }>(receivers)
        if (!row?.loaded) return false
        if (row.receiver !== null) sendSignal(row.receiver, 'SIGTERM')
        return row.receiver === null
      }
      await until(isDeaf, { timeoutMs, describe: () => `"${node}" had stopped receiving` })
    })
  }

  catchUp(replicas: readonly string[], timeoutMs: number): Promise<void> {
    return catchUp(this, replicas, timeoutMs)
  }

  protected newServer(name: string): PostgresServer {
    return new PostgresServer(name, this.#environment)
  }

  protected async makePrimary(replica: PostgresServer, timeoutMs: number): Promise<void> {
    await this.connected(replica, timeoutMs, async connection => {
      await connection.query('select pg_promote(wait => false)')
      const isPrimary = async () =>
        (await connection.query<{ done: boolean }>('select not pg_is_in_recovery() as done'))[0]?.done === true
      await until(isPrimary, { timeoutMs, describe: () => `"${replica.name}" was the primary` })
    })
    replica.settings.clear()
  }

  /** The data is always a copy of the primary's, since the backup of a replica begins only after the primary's next checkpoint. */
  protected async startAsCopy(server: PostgresServer, upstream: PostgresServer, timeoutMs: number): Promise<void> {
    const primary = this.runningServer(this.primary)
    server.settings.clear()
    server.follow(upstream, this.parts.password)
    await this.connected(primary, timeoutMs, connection =>
      cloneRunning(primary.dataDirectory, server.dataDirectory, connection, this.#environment),
    )
    await server.start({ timeoutMs })
    await this.add(server, upstream)
  }
}
