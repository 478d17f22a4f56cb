/** The processes of one mode: Unleash, and the proxy or Redis if the mode needs one. */
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import type { Build } from './install.ts'
import { type AppConfig, type Mode, needsRedis, type ReadCounts } from './modes.ts'
import { Program } from './program.ts'
import { queryOnce, type Servers } from './servers.ts'

export interface DeploymentOptions {
  readonly mode: Mode
  readonly build: Build
  /** The version of the build given with `--baseline`. Absent for this checkout. */
  readonly baseline?: string | undefined
  readonly isDryRun?: boolean
  readonly migrates?: boolean
}

export interface Deployment {
  readonly port: number
  readonly appPid: number
  readonly proxyPid: number | undefined
  reads(): Promise<ReadCounts>
  /** Runs Unleash's periodic writes once, so that none of their tables is new to Tidemark afterwards. */
  flush(): Promise<unknown>
  /** Closes Tidemark, and resolves to the log of the process that it ran in. */
  close(): Promise<string>
}

interface Service {
  readonly program: Program
  readonly url: string
}

/** Starts the processes, runs `work`, and ends them. */
export async function withDeployment<T>(
  servers: Servers,
  { mode, build, baseline, isDryRun = false, migrates = false }: DeploymentOptions,
  work: (deployment: Deployment) => Promise<T>,
): Promise<T> {
  const proxy = mode === 'proxy, commit wait' ? await startProxy(servers, build, isDryRun) : undefined
  const redis = needsRedis(mode) ? await startRedis() : undefined
  const urls = { primary: (proxy ?? servers.primary).url, replica: servers.replica.url, redis: redis?.url }
  const config: AppConfig = { mode, baseline, isDryRun, migrates, ...urls }
  const app = new Program(process.execPath, [build.app, JSON.stringify(config)])

  try {
    return await work({
      port: await app.nextMessage<number>(),
      appPid: app.pid,
      proxyPid: proxy?.program.pid,
      reads: () => (proxy === undefined ? app.ask('count') : readsOfProxy(proxy.url)),
      flush: () => app.ask('flush'),
      async close() {
        await app.ask('close')
        await app.stop()
        await proxy?.program.stop('SIGTERM')
        return (proxy?.program ?? app).output
      },
    })
  } finally {
    await Promise.all([app.stop(), proxy?.program.stop(), redis?.program.stop()])
  }
}

async function startProxy({ primary, replica }: Servers, build: Build, isDryRun: boolean): Promise<Service> {
  const url = new URL(primary.url)
  url.port = await freePort()
  const options = ['--guarantee', 'commit-wait', '--listen', url.host, ...(isDryRun ? ['--no-replicas'] : [])]
  const program = new Program(process.execPath, [build.cli, 'proxy', ...options, primary.url, replica.url])
  await program.printed(new RegExp(`:${url.port}\\b`))
  return { program, url: url.href }
}

async function startRedis(): Promise<Service> {
  const port = await freePort()
  const program = new Program('redis-server', ['--bind', '127.0.0.1', '--port', port, '--save', ''])
  await program.printed(/ready to accept connections/i)
  return { program, url: `redis://127.0.0.1:${port}` }
}

/** The first row counts the reads on replicas, and each other row those on the primary for one reason. */
async function readsOfProxy(url: string): Promise<ReadCounts> {
  const counts = (await queryOnce(url, 'SHOW tidemark.totals')).map(row => Number(row.count))
  return { total: counts.reduce((sum, reads) => sum + reads), onReplica: counts[0]! }
}

async function freePort(): Promise<string> {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  await once(server.close(), 'close')
  return String(port)
}
