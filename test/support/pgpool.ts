/** A real pgpool-II, as from Debian's package, in front of a primary and its standbys. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { freePort } from '../../src/testing/network/free-port.ts'
import { createWorkspace } from '../../src/testing/workspace.ts'
import { portOf, until, withPort } from './database.ts'
import type { Settings } from './pgbouncer.ts'

const program = [...(process.env.PATH ?? '').split(delimiter), '/usr/sbin'].map(each => join(each, 'pgpool')).find(existsSync)

export const pgpoolMissing = program === undefined ? 'SKIPPED: missing: pgpool2; run: npm run setup:servers' : undefined

/** `servers`: their URLs, the primary's first. By default, pgpool balances reads evenly. */
export async function startPgpool(servers: readonly string[], settings: Settings): Promise<AsyncDisposable & { url: string }> {
  const workspace = await createWorkspace()
  const port = await freePort()
  const file = writeConfiguration(workspace.directory, servers, { port, ...settings })

  let log = ''
  const child = spawn('setpriv', ['--pdeathsig', 'INT', program!, '-n', '-f', file], { stdio: ['ignore', 'ignore', 'pipe'] })
  child.stderr.on('data', chunk => (log += chunk))
  const ended = once(child, 'exit')
  async function close(): Promise<void> {
    child.kill('SIGINT')
    await ended
    await workspace.remove()
  }

  await until(() => log.includes('successfully started'), 'pgpool runs').catch(async cause => {
    await close()
    throw new Error(`pgpool did not start:\n${log}`, { cause })
  })
  return { url: withPort(servers[0]!, port), [Symbol.asyncDispose]: close }
}

function writeConfiguration(directory: string, servers: readonly string[], settings: Settings): string {
  const { username, password } = new URL(servers[0]!)
  const backends = servers.flatMap((url, at) => [
    [`backend_hostname${at}`, '127.0.0.1'],
    [`backend_port${at}`, portOf(url)],
    [`backend_weight${at}`, 1],
  ])
  const all = {
    backend_clustering_mode: 'streaming_replication',
    load_balance_mode: 'on',
    listen_addresses: '127.0.0.1',
    pcp_listen_addresses: '',
    socket_dir: directory,
    pcp_socket_dir: directory,
    logdir: directory,
    pid_file_name: join(directory, 'pid'),
    sr_check_user: username,
    sr_check_password: password,
    num_init_children: 16,
    ...Object.fromEntries(backends),
    ...settings,
  }

  const file = join(directory, 'pgpool.conf')
  const lines = Object.entries(all).map(([name, value]) => `${name} = '${value}'\n`)
  writeFileSync(file, lines.join(''))
  writeFileSync(join(directory, 'pool_passwd'), `${username}:TEXT${password}\n`)
  return file
}
