/** A real HAProxy from Debian's package. Its port leads to the server that passes a check, as documented by HAProxy and Patroni. */
import { type ChildProcess, spawn } from 'node:child_process'
import { chmodSync, existsSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { delimiter, join } from 'node:path'
import { freePort } from '../../src/testing/network/free-port.ts'
import { createWorkspace } from '../../src/testing/workspace.ts'
import { until } from './database.ts'

const program = [...(process.env.PATH ?? '').split(delimiter), '/usr/sbin']
  .map(directory => join(directory, 'haproxy'))
  .find(existsSync)

/** Why there can be no HAProxy here; `undefined`: there can. */
export const haproxyMissing =
  program === undefined
    ? 'SKIPPED: missing: haproxy (of Debian’s packages); run: npm run setup:servers (as root, on Debian)'
    : undefined

/** A server, and the port of its host where Patroni's REST API is. */
export interface Backend {
  readonly postgres: number
  readonly api: number
}

export interface HaProxy {
  /** Leads to the primary, or to the web server. */
  readonly port: number
  log(): string
  close(): Promise<void>
}

export function startHaProxy(backends: readonly Backend[]): Promise<HaProxy> {
  return runHaProxy(port => configuration(port, backends))
}

/** Leads each new connection to the next of these ports. */
export function startBalancer(ports: readonly number[]): Promise<HaProxy> {
  const servers = ports.map(each => `  server db-${each} 127.0.0.1:${each}`)
  const defaults = ['defaults', '  mode tcp', '  timeout connect 2s', '  timeout client 30m', '  timeout server 30m']
  return runHaProxy(port =>
    [
      'global',
      '  maxconn 100',
      ...defaults,
      'listen replicas',
      `  bind 127.0.0.1:${port}`,
      '  balance roundrobin',
      ...servers,
      '',
    ].join('\n'),
  )
}

/** With a shared cache of 60 seconds in front of a web server. */
export function startHttpCache(server: string): Promise<HaProxy> {
  return runHaProxy(port => cacheConfiguration(port, new URL(server).host))
}

/** `configured` returns the configuration for a free port. */
export async function runHaProxy(configured: (port: number) => string): Promise<HaProxy> {
  const workspace = await createWorkspace()
  const port = await freePort()
  const file = join(workspace.directory, 'haproxy.cfg')
  writeFileSync(file, configured(port))
  chmodSync(file, 0o644)
  let log = ''
  // `setpriv` has it end with the test's own process.
  const child: ChildProcess = spawn('setpriv', ['--pdeathsig', 'KILL', program!, '-db', '-f', file], {
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  for (const stream of [child.stdout, child.stderr]) stream?.on('data', chunk => (log += chunk))
  const kill = () => void child.kill('SIGKILL')
  process.on('exit', kill)
  const hasEnded = () => child.exitCode !== null || child.signalCode !== null
  const close = async () => {
    kill()
    await until(hasEnded, 'HAProxy has ended')
    process.off('exit', kill)
    await workspace.remove()
  }
  try {
    await until(async () => hasEnded() || (await accepts(port)), 'HAProxy runs')
    if (hasEnded()) throw new Error(`HAProxy has ended:\n${log}`)
    return { port, log: () => log, close }
  } catch (error) {
    await close()
    throw error
  }
}

function accepts(port: number): Promise<boolean> {
  return new Promise(resolve => {
    const socket = connect(port, '127.0.0.1')
    socket.on('connect', () => resolve(true))
    socket.on('error', () => resolve(false))
    socket.on('connect', () => socket.destroy())
  })
}

function configuration(port: number, backends: readonly Backend[]): string {
  return `
global
  maxconn 100
defaults
  mode tcp
  timeout connect 2s
  timeout client 30m
  timeout server 30m
  timeout check 2s
listen primary
  bind 127.0.0.1:${port}
  option httpchk OPTIONS /primary
  http-check expect status 200
  default-server inter 500ms fall 2 rise 1 on-marked-down shutdown-sessions
${backends.map(({ postgres, api }, i) => `  server db-${i + 1} 127.0.0.1:${postgres} check port ${api}`).join('\n')}
`
}

function cacheConfiguration(port: number, server: string): string {
  return `
global
  maxconn 100
defaults
  mode http
  timeout connect 2s
  timeout client 30s
  timeout server 30s
cache shared
  total-max-size 4
  max-age 60
listen web
  bind 127.0.0.1:${port}
  http-request cache-use shared
  http-response cache-store shared
  server app ${server}
`
}
