/** One PostgreSQL server of a test cluster, and its configuration file. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { ConfigurationError } from '../../core/support/errors.ts'
import { type ServerHome, TestServer, writeAs } from '../test-server.ts'
import type { PostgresBinaries } from './postgres-binaries.ts'

/** What all servers of a cluster share. */
export interface ServerEnvironment extends ServerHome {
  readonly binaries: PostgresBinaries
  readonly settings: Readonly<Record<string, string>>
}

export class PostgresServer extends TestServer {
  /**
   * PostgreSQL settings of this server only. They override the settings of the cluster. `start` and `reload` write them to
   * the server's configuration file.
   */
  readonly settings = new Map<string, string>()
  protected readonly signals = { fast: 'SIGINT', immediate: 'SIGQUIT' } as const
  readonly #environment: ServerEnvironment

  constructor(name: string, environment: ServerEnvironment) {
    super(name, environment)
    this.#environment = environment
  }

  /** Writes the settings and makes the server read them. Some settings need a restart to take effect. */
  reload(): void {
    this.#writeConfiguration()
    this.signal('SIGHUP')
  }

  /**
   * Sets the server that this replica streams the log from. This takes effect at the next start or `reload`. The
   * replica connects to that server directly. So simulated network faults do not disturb replication.
   */
  follow(upstream: PostgresServer, password: string): void {
    const quoted = password.replaceAll(/[\\']/g, '\\$&')
    // Streaming needs no `dbname`. The synchronization of logical slots does.
    const conninfo = `host=127.0.0.1 port=${upstream.port} dbname=postgres user=postgres password='${quoted}' application_name=${this.name}`
    this.settings.set('primary_conninfo', `${conninfo} sslmode=disable`)
  }

  protected prepareStart() {
    this.#writeConfiguration()
    return [this.#environment.binaries.postgres, '-D', this.dataDirectory] as const
  }

  /**
   * Whether the server has started. Its lock file tells that: line 1 is the process id, and line 8 the state. A
   * replica whose settings forbid queries has the state `standby` instead of `ready`.
   */
  protected isReady(): boolean {
    try {
      const lines = readFileSync(join(this.dataDirectory, 'postmaster.pid'), 'utf8').split('\n')
      return lines[0] === String(this.pid) && ['ready', 'standby'].includes(lines[7]?.trim() ?? '')
    } catch {
      return false
    }
  }

  #writeConfiguration(): void {
    const settings = { ...this.#environment.settings, ...Object.fromEntries(this.settings), port: String(this.port) }
    const text = Object.entries(settings).map(([name, value]) => `${name} = ${quote(value)}\n`)
    writeAs(this.#environment.user, join(this.dataDirectory, 'postgresql.conf'), text.join(''))
  }
}

/** Throws `ConfigurationError` for names that no setting can have, and for settings that the test cluster sets itself. */
export function checkSettings(settings: Readonly<Record<string, string>>): void {
  for (const name of Object.keys(settings)) {
    if (!/^[a-z_][a-z0-9_]*(\.[a-z_][a-z0-9_]*)?$/i.test(name)) {
      throw new ConfigurationError(`settings: "${name}" is not the name of a PostgreSQL setting.`)
    }
    if (['port', 'listen_addresses', 'unix_socket_directories', 'primary_conninfo'].includes(name.toLowerCase())) {
      throw new ConfigurationError(`settings: ${name} is set by startCluster() itself. Leave it out.`)
    }
  }
}

function quote(value: string): string {
  return `'${value.replaceAll('\\', '\\\\').replaceAll("'", "''").replaceAll('\n', '\\n')}'`
}
