// PgBouncer in front of one server. In session mode it gives each client a connection of its own, like the proxy.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { freePort } from '../../dist/testing/network/free-port.js'

const PROGRAM = ['/usr/sbin/pgbouncer', '/usr/bin/pgbouncer'].find(existsSync)

export const pgBouncerMissing = PROGRAM === undefined ? 'PgBouncer is not installed (npm run setup:servers)' : undefined

export async function startPgBouncer(server, mode = 'session') {
  const url = new URL(server)
  const directory = mkdtempSync(join(tmpdir(), 'tidemark-pgbouncer-'))
  chmodSync(directory, 0o755)
  const [settings, users, port] = [join(directory, 'pgbouncer.ini'), join(directory, 'users.txt'), await freePort()]
  writeFileSync(users, `"${url.username}" "${url.password}"\n`)
  writeFileSync(
    settings,
    `[databases]
* = host=${url.hostname} port=${url.port}
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = ${port}
unix_socket_dir =
auth_type = scram-sha-256
auth_file = ${users}
pool_mode = ${mode}
log_connections = 0
log_disconnections = 0
`,
  )
  // It refuses to run as root.
  const child = spawn(PROGRAM, [...(process.geteuid() === 0 ? ['--user=nobody'] : []), settings], { stdio: 'pipe' })
  const ended = once(child, 'exit').then(() => rmSync(directory, { recursive: true }))
  await new Promise((resolve, reject) => {
    let log = ''
    child.stderr.on('data', chunk => {
      log += chunk
      if (log.includes('process up')) resolve()
    })
    ended.then(() => reject(new Error(`PgBouncer has ended:\n${log}`)))
  })
  url.port = String(port)
  return {
    url: url.href,
    pid: child.pid,
    async stop() {
      child.kill('SIGKILL')
      await ended
    },
  }
}
