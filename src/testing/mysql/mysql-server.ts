/** One MySQL or MariaDB server of a test cluster. */
import { ConfigurationError } from '../../core/support/errors.ts'
import { type Deadline, type ServerHome, TestServer, writeAs } from '../test-server.ts'
import { until } from '../until.ts'
import { FLAVORS, type MysqlFlavor } from './flavors.ts'
import type { LogRelay } from './log-relay.ts'

export const DATABASE = 'app'
export const REPLICATION_USER = 'replicator'
const WHOLE_LOG_BYTES = 1_000_000
/** One second, and a tick of the server's clock. */
const SECONDS_BETWEEN_STARTS = 1.02

/** What all servers of a cluster share. */
export interface MysqlEnvironment extends ServerHome {
  readonly flavor: MysqlFlavor
  readonly program: string
  readonly settings: Readonly<Record<string, string>>
  readonly password: string
  /** Not `password`, since MySQL allows only 32 characters here. */
  readonly replicationPassword: string
}

export class MysqlServer extends TestServer {
  /** `server_id`. New data gets a new one: MariaDB would otherwise give the GTIDs of lost commits to other commits. */
  id: number
  /** Whether the next start refuses writes. */
  readOnly = false
  /** Whether the data has no users yet. The next start creates them. */
  empty = false
  paused = false
  /** The port that the server was told to replicate from. `undefined`: it has not been a replica since it had this data or role. */
  sourcePort: number | undefined
  /** Opened by the first `lag`. */
  relay: LogRelay | undefined
  protected readonly signals = { fast: 'SIGTERM', immediate: 'SIGKILL' } as const
  readonly #environment: MysqlEnvironment
  /** By `process.uptime()`, since a test may have fixed the date. */
  #nextStartAt = 0

  constructor(name: string, id: number, environment: MysqlEnvironment) {
    super(name, environment)
    this.id = id
    this.#environment = environment
  }

  /** Tidemark knows a restart by the server's start time, in whole seconds. An empty MariaDB can start thrice in one. */
  override async start(deadline: Deadline): Promise<void> {
    await until(() => process.uptime() >= this.#nextStartAt, { ...deadline, describe: () => 'the next second began' })
    await super.start(deadline)
    this.#nextStartAt = process.uptime() + SECONDS_BETWEEN_STARTS
  }

  /** Forgets everything about the server's time as a replica. */
  async forgetSource(): Promise<void> {
    await this.relay?.close()
    this.relay = this.sourcePort = undefined
    this.paused = false
  }

  protected prepareStart() {
    const { program, settings, user, flavor } = this.#environment
    // The server runs this file before it accepts connections.
    const file = `${this.dataDirectory}.sql`
    const role = this.readOnly ? [`SET GLOBAL ${FLAVORS[flavor].readOnly} = ON`] : []
    const statements = ['SET sql_log_bin = 0', ...(this.empty ? this.#createUsers() : []), ...role]
    writeAs(user, file, statements.map(statement => `${statement};\n`).join(''))
    const own = { datadir: this.dataDirectory, port: this.port, server_id: this.id, init_file: file, report_port: this.port }
    return [
      program,
      '--no-defaults',
      ...asArguments(Object.entries({ ...ownTmpdir(this.dataDirectory, this.#environment), ...settings, ...own })),
    ] as const
  }

  protected isReady(): boolean {
    const ready = this.log(WHOLE_LOG_BYTES).includes(': ready for connections')
    if (ready) this.empty = false
    return ready
  }

  #createUsers(): string[] {
    const { password, replicationPassword } = this.#environment
    return [
      `SET sql_mode = 'NO_BACKSLASH_ESCAPES'`,
      `ALTER USER root@localhost ACCOUNT LOCK`,
      `CREATE USER root@'127.0.0.1' IDENTIFIED BY '${password.replaceAll("'", "''")}'`,
      `GRANT ALL ON *.* TO root@'127.0.0.1' WITH GRANT OPTION`,
      `CREATE USER ${REPLICATION_USER}@'127.0.0.1' IDENTIFIED BY '${replicationPassword}'`,
      `GRANT REPLICATION SLAVE ON *.* TO ${REPLICATION_USER}@'127.0.0.1'`,
      `CREATE DATABASE ${DATABASE}`,
    ]
  }
}

export function asArguments(settings: readonly (readonly [string, string | number])[]): string[] {
  return settings.map(([name, value]) => `--${name.replaceAll('_', '-')}=${value}`)
}

/** Throws `ConfigurationError` for names that no setting can have, and for settings that the test cluster sets itself. */
export function checkSettings(settings: Readonly<Record<string, string>>): void {
  for (const name of Object.keys(settings)) {
    if (!/^[a-z][a-z0-9_]*$/.test(name)) {
      throw new ConfigurationError(`settings: "${name}" is not the name of a server variable, such as max_connections.`)
    }
    if (/^(port|bind_address|socket|datadir|server_id|init_file|user|log_error|skip_name_resolve)$/.test(name)) {
      throw new ConfigurationError(`settings: ${name} is set by startMysqlCluster() itself. Leave it out.`)
    }
  }
}

/** A server that starts deletes all temporary tables in its `tmpdir`. In a shared one, it would delete a running MariaDB's. */
export function ownTmpdir(dataDirectory: string, { flavor }: MysqlEnvironment): { readonly tmpdir?: string } {
  return flavor === 'mariadb' ? { tmpdir: dataDirectory } : {}
}
