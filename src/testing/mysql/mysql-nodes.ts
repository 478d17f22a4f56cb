import { setTimeout as sleep } from 'node:timers/promises'
import { ConfigurationError } from '../../core/support/errors.ts'
import { ClusterNodes, type ClusterParts, type Replication } from '../cluster-nodes.ts'
import { ClusterTimeoutError } from '../errors.ts'
import { importDriver } from '../import-driver.ts'
import type { AdminConnection } from '../test-server.ts'
import { until } from '../until.ts'
import { FLAVORS, type Flavor } from './flavors.ts'
import { openLogRelay } from './log-relay.ts'
import { cloneRunning } from './mysql-files.ts'
import { DATABASE, type MysqlEnvironment, MysqlServer, REPLICATION_USER } from './mysql-server.ts'

type Status = Readonly<Record<string, string | number | undefined>>

/** After this time, `STOP REPLICA` may be waiting for the rest of a transaction. */
const STOP_MS = 1_000

/** The nodes of a MySQL or MariaDB test cluster. */
export class MysqlNodes extends ClusterNodes<MysqlServer> {
  readonly #environment: MysqlEnvironment
  readonly #flavor: Flavor
  readonly #gtids: boolean
  #lastId = 0

  constructor(parts: ClusterParts, environment: MysqlEnvironment) {
    super(parts)
    this.#environment = environment
    this.#flavor = FLAVORS[environment.flavor]
    this.#gtids = (environment.settings.gtid_mode ?? 'ON').toUpperCase() === 'ON'
  }

  newServer(name: string): MysqlServer {
    return new MysqlServer(name, ++this.#lastId, this.#environment)
  }

  url(server: MysqlServer, port = server.port): string {
    return `mysql://root:${encodeURIComponent(this.parts.password)}@127.0.0.1:${port}/${DATABASE}`
  }

  async connected<Result>(server: MysqlServer, timeoutMs: number, action: (connection: AdminConnection) => Promise<Result>) {
    const { createConnection } = await importDriver('mysql2', () => import('mysql2/promise'))
    const login = { host: '127.0.0.1', port: server.port, user: 'root', password: this.parts.password, database: DATABASE }
    const connection = await createConnection({ ...login, allowPublicKeyRetrieval: true, connectTimeout: timeoutMs })
    // An error between two queries arrives here. Without a listener it would end the process.
    connection.on('error', () => undefined)
    try {
      return await action({
        async query<Row extends object>(sql: string, values: readonly unknown[] = []) {
          const [rows] = await connection.query({ sql, timeout: timeoutMs }, [...values]).catch(error => {
            if (error.code !== 'PROTOCOL_SEQUENCE_TIMEOUT') throw error
            throw new ClusterTimeoutError(`"${server.name}" had answered ${sql.trim().split(/\s+/, 2).join(' ')}`, timeoutMs)
          })
          return (Array.isArray(rows) ? rows : []) as Row[]
        },
      })
    } finally {
      connection.destroy()
    }
  }

  override async start(node: string, timeoutMs: number): Promise<void> {
    await super.start(node, timeoutMs)
    this.server(node).paused = false
    await this.takeRole(this.server(node), timeoutMs)
  }

  /**
   * Makes a running server replicate as `replicas` says. A primary is only logged in to: MySQL accepts a password without TLS
   * or its public key only from a user who has logged in since its start.
   */
  takeRole(server: MysqlServer, timeoutMs: number): Promise<void> {
    return this.connected(server, timeoutMs, async connection => {
      const replication = this.replicas.get(server.name)
      if (!replication) return
      const port = server.relay?.port ?? replication.upstream.port
      if (port !== server.sourcePort) await this.#changeSource(server, connection, port, timeoutMs)
      if (!server.paused) await connection.query('START REPLICA SQL_THREAD')
      await connection.query(`${replication.receiving ? 'START' : 'STOP'} REPLICA IO_THREAD`)
    })
  }

  async replicate(node: string, replication: Replication<MysqlServer>, timeoutMs: number): Promise<void> {
    const server = this.server(node)
    const moves = replication.upstream !== this.replicas.get(node)?.upstream
    if (moves) this.#needGtids('follow()')
    // Behind a relay the port stays the same, but the replica must still connect anew.
    if (moves && server.sourcePort !== undefined) server.sourcePort = 0
    this.replicas.set(node, replication)
    server.readOnly = true
    if (server.running) await this.takeRole(this.runningServer(node), timeoutMs)
  }

  async lag(replica: MysqlServer, ms: number, timeoutMs: number): Promise<void> {
    if (!replica.relay && ms > 0) {
      this.#needGtids('lag()')
      replica.relay = await openLogRelay(() => this.replication(replica.name).upstream.port)
      await this.takeRole(replica, timeoutMs)
    }
    // A link adds half of its delay to each direction.
    replica.relay?.delay(2 * ms)
  }

  async pause(replica: MysqlServer, timeoutMs: number): Promise<void> {
    replica.paused = true
    await this.connected(replica, timeoutMs, connection => this.#stop(replica, connection, 'SQL_THREAD', timeoutMs))
  }

  async resume(replica: MysqlServer, timeoutMs: number): Promise<void> {
    replica.paused = false
    await this.takeRole(replica, timeoutMs)
  }

  async pauseReceiver(replica: MysqlServer, timeoutMs: number): Promise<void> {
    await this.replicate(replica.name, { ...this.replication(replica.name), receiving: false }, timeoutMs)
  }

  async catchUp(replicas: readonly string[], timeoutMs: number): Promise<void> {
    this.#needGtids('caughtUp()')
    const deadline = performance.now() + timeoutMs
    const [logged] = await this.connected(this.runningServer(this.primary), timeoutMs, connection =>
      connection.query<{ position: string }>(`SELECT ${this.#flavor.logged} AS position`),
    )

    for (const name of replicas) {
      const { upstream } = this.replication(name)
      // MariaDB compares only sequence numbers. So a replica that still follows a former primary could seem to have caught up.
      const source = this.replicas.has(upstream.name) ? upstream : this.server(this.primary)
      const { columns } = this.#flavor
      const streams = (status: Status) => status[columns.receiving] === 'Yes' && status[columns.source] === source.id
      const replica = this.replica(name)
      const remainingMs = Math.max(1, deadline - performance.now())
      await this.connected(replica, timeoutMs, connection =>
        this.#untilApplied(name, connection, logged!.position, remainingMs, streams),
      )
    }
  }

  override async close(): Promise<void> {
    await Promise.all([super.close(), ...[...this.servers.values()].map(server => server.forgetSource())])
  }

  protected async makePrimary(replica: MysqlServer, timeoutMs: number): Promise<void> {
    this.#needGtids('promote()')
    replica.relay?.delay(0)
    await this.connected(replica, timeoutMs, async connection => {
      // In this order: MariaDB drops the log that it has received when both threads are stopped.
      await connection.query('START REPLICA SQL_THREAD')
      await connection.query('STOP REPLICA IO_THREAD')
      const received = (await statusOf(connection))[this.#flavor.columns.received]
      await this.#untilApplied(replica.name, connection, String(received), timeoutMs)
      await this.#stop(replica, connection, '', timeoutMs)
      for (const sql of ['RESET REPLICA ALL', 'SET GLOBAL read_only = OFF']) await connection.query(sql)
    })

    replica.readOnly = false
    await replica.forgetSource()
  }

  protected async startAsCopy(server: MysqlServer, upstream: MysqlServer, timeoutMs: number): Promise<void> {
    this.#needGtids('A new replica')
    await server.forgetSource()
    await cloneRunning(this.runningServer(this.primary), server.dataDirectory, this.#environment, { timeoutMs })
    if (this.servers.has(server.name)) server.id = ++this.#lastId
    server.readOnly = true
    await server.start({ timeoutMs })
    await this.add(server, upstream)
    await this.takeRole(server, timeoutMs)
  }

  /**
   * Stops the replica's applier, and without `thread` its receiver, too. If the receiver has stopped inside a transaction, MySQL
   * waits a minute for the rest, and then rolls it back. Ending an idle worker has the same effect at once.
   */
  async #stop(server: MysqlServer, connection: AdminConnection, thread: 'SQL_THREAD' | '', timeoutMs: number): Promise<void> {
    const stopped = connection.query(`STOP REPLICA ${thread}`)
    while (!(await Promise.race([stopped, sleep(STOP_MS, false, { ref: false })]))) {
      await this.connected(server, timeoutMs, async other => {
        const threads = await other.query<{ Id: number; State: string | null }>('SHOW PROCESSLIST')
        const worker = threads.find(({ State }) => State === 'Waiting for an event from Coordinator')
        if (worker === undefined || !threads.some(({ State }) => State?.includes('has read all relay log'))) return
        await other.query(`KILL ${worker.Id}`).catch(error => {
          // The worker may have ended by now.
          if (error.code !== 'ER_NO_SUCH_THREAD') throw error
        })
      })
    }
  }

  async #changeSource(server: MysqlServer, connection: AdminConnection, port: number, timeoutMs: number): Promise<void> {
    const { readOnly, continueOwnLog, changeSource } = this.#flavor
    if (server.sourcePort !== undefined) await this.#stop(server, connection, '', timeoutMs)
    const first = server.sourcePort === undefined ? [`SET GLOBAL ${readOnly} = ON`, ...continueOwnLog] : []
    const login = { user: REPLICATION_USER, password: this.#environment.replicationPassword }
    for (const sql of [...first, changeSource({ ...login, port, gtids: this.#gtids })]) await connection.query(sql)
    server.sourcePort = port
  }

  async #untilApplied(
    node: string,
    connection: AdminConnection,
    position: string,
    timeoutMs: number,
    also = (_: Status) => true,
  ) {
    let status: Status = {}
    const isDone = async () => {
      const [row] = await connection.query<{ done: number }>(`SELECT ${this.#flavor.hasApplied} AS done`, [position])
      status = await statusOf(connection)
      return row!.done === 1 && also(status)
    }

    const problem = () => status.Last_SQL_Error || status.Last_IO_Error
    const describe = () => `"${node}" had applied "${position}"${problem() ? ` (it reports: ${problem()})` : ''}`
    await until(isDone, { timeoutMs, describe })
  }

  #needGtids(what: string): void {
    if (!this.#gtids) throw new ConfigurationError(`${what} needs GTIDs. Start the cluster without the setting gtid_mode.`)
  }
}

async function statusOf(connection: AdminConnection): Promise<Status> {
  return (await connection.query<Status>('SHOW REPLICA STATUS'))[0] ?? {}
}
