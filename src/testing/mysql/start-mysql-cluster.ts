import { randomBytes } from 'node:crypto'
import { oneOf } from '../../core/support/kinds.ts'
import { checkOptions, type Kinds } from '../../core/support/options.ts'
import { Cluster } from '../cluster.ts'
import { copyTree } from '../copy-tree.ts'
import { CLUSTER_DEFAULTS, CLUSTER_OPTIONS, type StartClusterOptions, startAll, startInWorkspace } from '../start-in-workspace.ts'
import { FLAVORS, type MysqlFlavor } from './flavors.ts'
import { initialize } from './mysql-files.ts'
import { MysqlNodes } from './mysql-nodes.ts'
import { locateProgram } from './mysql-program.ts'
import { checkSettings, type MysqlEnvironment } from './mysql-server.ts'

/** The defaults of `startMysqlCluster`. */
const MYSQL_CLUSTER_DEFAULTS = Object.freeze({
  ...CLUSTER_DEFAULTS,
  flavor: 'mysql',
  apply: 'serial',
  startTimeoutMs: 180_000,
})

const SETTINGS = {
  bind_address: '127.0.0.1',
  report_host: '127.0.0.1',
  socket: '',
  skip_name_resolve: 'ON',
  // The default names contain the machine's name.
  pid_file: 'server.pid',
  log_bin: 'bin',
  relay_log: 'relay',
  performance_schema: 'OFF',
  innodb_buffer_pool_size: '32M',
  key_buffer_size: '1M',
  // Writes that the kernel carries out later would go on while the server is frozen and copied.
  innodb_use_native_aio: 'OFF',
}
const DURABLE = { sync_binlog: '1', innodb_flush_log_at_trx_commit: '1' }
/** A commit reaches the operating system, so it survives `kill`. */
const NOT_DURABLE = { sync_binlog: '0', innodb_flush_log_at_trx_commit: '2', innodb_doublewrite: 'OFF' }

export interface StartMysqlClusterOptions extends StartClusterOptions {
  /** Which server to run. Default: `'mysql'`. */
  readonly flavor?: MysqlFlavor | undefined
  /** Whether a replica applies the log with one thread or with four. Both keep the order of commits. Default: `'serial'`. */
  readonly apply?: 'serial' | 'parallel' | undefined
  /** The timeout for starting the cluster. Default: 180000 milliseconds. */
  readonly startTimeoutMs?: number | undefined
}

const OPTIONS: Kinds<StartMysqlClusterOptions> = {
  ...CLUSTER_OPTIONS,
  flavor: oneOf('mysql', 'mariadb'),
  apply: oneOf('serial', 'parallel'),
}

/**
 * Starts a MySQL or MariaDB primary and its replicas on free ports of 127.0.0.1, with GTIDs and an empty database `app`.
 * The cluster has the methods of `startCluster`, and is cleaned up in the same way.
 *
 * Needs the package `mysql2`, and `mysqld` (MySQL 8.0.30 or later) or `mariadbd` (MariaDB 10.11 or later). The program must be
 * installed, or in the folder that the environment variable `TIDEMARK_MYSQL_BIN` or `TIDEMARK_MARIADB_BIN` names.
 *
 * The user of the URLs has all privileges. MariaDB lets such a user write on a replica.
 *
 * Throws, and leaves nothing behind:
 * - `MissingPeerError` without `mysql2`,
 * - `ConfigurationError` for wrong options, and if there is no such program,
 * - `ClusterStartError` if a server does not start,
 * - `ClusterTimeoutError` after `startTimeoutMs`,
 * - the signal's reason if it aborts.
 */
export async function startMysqlCluster(options: StartMysqlClusterOptions = {}): Promise<Cluster> {
  checkOptions('startMysqlCluster()', options, OPTIONS)
  checkSettings(options.settings ?? {})
  const defaults = MYSQL_CLUSTER_DEFAULTS
  const { flavor = defaults.flavor, apply = defaults.apply, replicas = defaults.replicas, durable = defaults.durable } = options
  const own = FLAVORS[flavor]
  const settings = { ...SETTINGS, ...own.settings, ...own[apply], ...(durable ? DURABLE : NOT_DURABLE), ...options.settings }
  const startTimeoutMs = options.startTimeoutMs ?? defaults.startTimeoutMs
  return startInWorkspace({ ...options, startTimeoutMs }, async ({ parts, home, deadline }) => {
    const program = await locateProgram(flavor, home.user)
    const passwords = { password: parts.password, replicationPassword: randomBytes(12).toString('hex') }
    const environment: MysqlEnvironment = { ...home, ...passwords, flavor, program, settings }
    const nodes = new MysqlNodes(parts, environment)
    const primary = nodes.newServer('primary')
    const followers = Array.from({ length: replicas }, () => nodes.newServer(nodes.nextReplica()))
    await initialize(primary.dataDirectory, environment, deadline.signal)
    for (const follower of followers) await copyTree(primary.dataDirectory, follower.dataDirectory, { owner: home.user })
    const servers = [primary, ...followers]
    for (const server of servers) Object.assign(server, { empty: true, readOnly: server !== primary })
    await startAll(servers, deadline)
    for (const server of servers) {
      await nodes.add(server, server === primary ? undefined : primary)
      await nodes.takeRole(server, deadline.timeoutMs)
    }
    return new Cluster(nodes)
  })
}
