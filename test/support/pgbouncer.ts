/** A real PgBouncer in transaction mode, as from Debian's package, in front of one server. `PGBOUNCER` may name another program. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { chmodSync, existsSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { delimiter, join } from 'node:path'
import pg from 'pg'
import { freePort } from '../../src/testing/network/free-port.ts'
import { createWorkspace } from '../../src/testing/workspace.ts'
import { portOf, until, withPort } from './database.ts'

const program = [
  ...(process.env.PGBOUNCER ? [process.env.PGBOUNCER] : []),
  ...[...(process.env.PATH ?? '').split(delimiter), '/usr/sbin'].map(directory => join(directory, 'pgbouncer')),
].find(existsSync)

/** Why there can be no PgBouncer here; `undefined`: there can. */
export const pgBouncerMissing =
  program === undefined
    ? 'SKIPPED: missing: pgbouncer (of Debian’s packages); run: npm run setup:servers (as root, on Debian)'
    : undefined

/** Whether it has `track_extra_parameters`, which came with 1.20. */
export const pgBouncerTracksParameters = (): boolean =>
  program !== undefined && !/^PgBouncer 1\.1?\d\./.test(execFileSync(program, ['--version']).toString())

/** Whether it has `max_prepared_statements`, which came with 1.21. */
export const pgBouncerTracksStatements = (): boolean =>
  program !== undefined && !/^PgBouncer 1\.(1?\d|20)\./.test(execFileSync(program, ['--version']).toString())

export interface PgBouncer {
  /** Leads to the server through the pooler, as the same user. */
  readonly url: string
  /** Runs a command of its console, such as PAUSE. */
  command(sql: string): Promise<void>
  close(): Promise<void>
}

export type Settings = Readonly<Record<string, string | number>>

/**
 * For tests with hundreds of logins. With SCRAM, PgBouncer and its client both hash the password 4,096 times for each login.
 * PgBouncer still logs in to the server with SCRAM.
 */
export const CHEAP_LOGINS: Settings = { auth_type: 'md5' }

export interface PgBouncerOptions {
  /** What the section [pgbouncer] of its file is to say besides, or instead. */
  readonly settings?: Settings
  /** Runs on each new server connection. Default: none. */
  readonly connectQuery?: string
  /** Who may log in besides the user of the server's URL. */
  readonly users?: Readonly<Record<string, string>>
}

export async function startPgBouncer(
  server: string,
  { settings, users, connectQuery }: PgBouncerOptions = {},
): Promise<PgBouncer> {
  const workspace = await createWorkspace()
  const port = await freePort()
  const file = join(workspace.directory, 'pgbouncer.ini')
  const userList = join(workspace.directory, 'users.txt')
  const { username, password } = new URL(server)
  const sections = {
    port,
    server: portOf(server),
    console: username,
    connectQuery,
    settings: { auth_file: userList, ...settings },
  }
  writeFileSync(file, configuration(sections))
  writeFileSync(
    userList,
    Object.entries({ [username]: password, ...users })
      .map(each => `"${each.join('" "')}"\n`)
      .join(''),
  )
  for (const each of [file, userList]) chmodSync(each, 0o644)
  let log = ''
  // `setpriv` has it end with the test's own process. It refuses to run as root.
  const drop = process.geteuid?.() === 0 ? ['--reuid', '65534', '--regid', '65534', '--clear-groups'] : []
  const child: ChildProcess = spawn('setpriv', [...drop, '--pdeathsig', 'KILL', program!, file], {
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  for (const stream of [child.stdout, child.stderr]) stream?.on('data', chunk => (log += chunk))
  const kill = () => void child.kill('SIGKILL')
  process.on('exit', kill)
  const hasEnded = () => child.exitCode !== null || child.signalCode !== null
  const close = async () => {
    kill()
    await until(hasEnded, 'PgBouncer has ended')
    process.off('exit', kill)
    await workspace.remove()
  }
  try {
    await until(async () => hasEnded() || (await accepts(port)), 'PgBouncer runs')
    if (hasEnded()) throw new Error(`PgBouncer has ended:\n${log}`)
  } catch (error) {
    await close()
    throw error
  }
  return {
    url: withPort(server, port),
    async command(sql) {
      const console = new URL(withPort(server, port))
      console.pathname = 'pgbouncer'
      const client = new pg.Client(console.href)
      await client.connect()
      await client.query(sql)
      await client.end()
    },
    close,
  }
}

function accepts(port: number): Promise<boolean> {
  return new Promise(resolve => {
    const socket = connect(port, '127.0.0.1')
    socket.on('error', () => resolve(false))
    socket.on('connect', () => resolve(true))
    socket.on('connect', () => socket.destroy())
  })
}

interface Sections {
  readonly port: number
  readonly server: number
  readonly console: string
  readonly connectQuery: string | undefined
  readonly settings: Settings
}

function configuration({ port, server, console, connectQuery, settings }: Sections): string {
  const all = {
    listen_addr: '127.0.0.1',
    listen_port: port,
    unix_socket_dir: '',
    auth_type: 'scram-sha-256',
    admin_users: console,
    pool_mode: 'transaction',
    default_pool_size: 5,
    max_client_conn: 1_000,
    server_login_retry: 1,
    ...settings,
  }
  const lines = Object.entries(all).map(([name, value]) => `${name} = ${value}`)
  const setup = connectQuery === undefined ? '' : ` connect_query='${connectQuery.replaceAll("'", "''")}'`
  return ['[databases]', `* = host=127.0.0.1 port=${server}${setup}`, '[pgbouncer]', ...lines, ''].join('\n')
}
