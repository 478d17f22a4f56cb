// pgpool-II in front of the same servers, where it is installed: one address, statements balanced by its own parser.
import { execFileSync, spawn } from 'node:child_process'
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pg from 'pg'

const PGPOOL = ['/usr/sbin/pgpool', '/usr/bin/pgpool', 'pgpool'].find(path => {
  try {
    execFileSync(path, ['--version'], { stdio: 'ignore' })
    return true
  } catch {
    return false
  }
})

export const pgpoolMissing = PGPOOL === undefined ? 'pgpool-II is not installed (npm run setup:servers)' : undefined

const START_ATTEMPTS = 5

export async function startPgpool(urls) {
  for (let attempt = 1; ; attempt++) {
    try {
      return await startOnce(urls)
    } catch (error) {
      // Another program may have taken the port meanwhile.
      if (!/already in use/i.test(error.message) || attempt === START_ATTEMPTS) throw error
    }
  }
}

async function startOnce({ primary, replicas }) {
  const directory = mkdtempSync(join(tmpdir(), 'tidemark-pgpool-'))
  chmodSync(directory, 0o755)
  const [port, pcpPort] = [await freePort(), await freePort()]
  writeFileSync(join(directory, 'pgpool.conf'), configuration({ primary, replicas }, { port, pcpPort, directory }))
  for (const empty of ['pcp.conf', 'pool_hba.conf']) writeFileSync(join(directory, empty), '')
  // pgpool logs in to the servers by SCRAM itself, so it needs the password.
  const { username, password } = new URL(primary)
  writeFileSync(join(directory, 'pool_passwd'), `${username}:TEXT${decodeURIComponent(password)}\n`, { mode: 0o600 })
  const files = ['-f', join(directory, 'pgpool.conf'), '-F', join(directory, 'pcp.conf'), '-a', join(directory, 'pool_hba.conf')]
  const child = spawn(PGPOOL, ['-n', ...files], { stdio: ['ignore', 'ignore', 'pipe'] })
  let log = ''
  child.stderr.on('data', chunk => {
    log = (log + chunk).slice(-4_000)
  })
  const stop = async () => {
    const ended = new Promise(resolve => (child.exitCode !== null ? resolve() : child.once('exit', resolve)))
    child.kill('SIGINT')
    const timer = setTimeout(() => child.kill('SIGKILL'), 5_000)
    await ended
    clearTimeout(timer)
    rmSync(directory, { recursive: true, force: true })
  }
  const url = new URL(primary)
  url.port = String(port)
  try {
    await answers(url.href, child, () => log)
  } catch (error) {
    await stop()
    throw error
  }
  return { url: url.href, pid: child.pid, stop }
}

function configuration({ primary, replicas }, { port, pcpPort, directory }) {
  const backends = [primary, ...replicas].map(each => new URL(each))
  const { username, password, pathname } = backends[0]
  return `
backend_clustering_mode = 'streaming_replication'
listen_addresses = '127.0.0.1'
port = ${port}
pcp_port = ${pcpPort}
socket_dir = '${directory}'
pcp_listen_addresses = '127.0.0.1'
pcp_socket_dir = '${directory}'
pid_file_name = '${directory}/pgpool.pid'
logdir = '${directory}'
num_init_children = 24
max_pool = 1
load_balance_mode = on
statement_level_load_balance = on
disable_load_balance_on_write = 'transaction'
sr_check_period = 1
sr_check_user = '${username}'
sr_check_password = '${decodeURIComponent(password)}'
pool_passwd = 'pool_passwd'
sr_check_database = '${pathname.slice(1)}'
delay_threshold = 0
health_check_period = 0
failover_on_backend_error = off
enable_pool_hba = off
${backends
  .map(
    ({ hostname, port: at }, index) => `
backend_hostname${index} = '${hostname}'
backend_port${index} = ${at}
backend_weight${index} = ${index === 0 ? 0 : 1}
backend_flag${index} = 'DISALLOW_TO_FAILOVER'
`,
  )
  .join('')}`
}

async function answers(url, child, log) {
  const deadline = Date.now() + 10_000
  for (;;) {
    const client = new pg.Client({ connectionString: url, connectionTimeoutMillis: 1_000 })
    client.on('error', () => {})
    try {
      await client.connect()
      await client.query('SELECT 1')
      return
    } catch (cause) {
      if (child.exitCode !== null || Date.now() > deadline) throw new Error(`pgpool does not answer: ${log()}`, { cause })
      await new Promise(resolve => setTimeout(resolve, 100))
    } finally {
      await client.end().catch(() => {})
    }
  }
}

function freePort() {
  return new Promise((resolve, reject) => {
    const server = createServer()
      .once('error', reject)
      .listen(0, '127.0.0.1', () => {
        const { port } = server.address()
        server.close(() => resolve(port))
      })
  })
}
