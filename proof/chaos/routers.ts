/** The routers of a chaos run: several processes with the same application. A run can restart and kill them. */
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import type { FailoverLoss } from '../../src/core/events/failover-loss.ts'
import { freePort } from '../../src/testing/network/free-port.ts'
import { until } from '../../src/testing/until.ts'
import type { ToolNodeStatus } from '../../src/verify/engines/tool-engine.ts'
import type { ApplicationConfig } from './application.ts'
import type { HttpClient } from './http-client.ts'
import { DEADLINE_MS } from './protocol.ts'

/** The first router has the default guarantee, and the others use sessions with different presets. They report lost writes in different ways. */
const STRATEGIES = [
  { lostWrites: 'reissue', failoverWaitMs: 10_000 },
  { preset: 'leader-reads', lostWrites: 'reissue' },
  { preset: 'token-fence', lostWrites: 'error', latestByTable: true, failoverWaitMs: 1_000 },
] as const satisfies readonly Pick<ApplicationConfig, 'preset' | 'lostWrites' | 'latestByTable' | 'failoverWaitMs'>[]

const START_TIMEOUT_MS = 60_000
/** How long a router may take to stop. It first answers all running requests, then closes its database. */
const STOP_TIMEOUT_MS = DEADLINE_MS + 10_000
const ANSWER_TIMEOUT_MS = 5_000
const RETRY_MS = 100
const POLL_INTERVAL_MS = 100

export class Router {
  readonly origin: string
  /** Writes that commit wait has acknowledged without a replica, in all processes of this router. */
  skippedReplica = 0
  readonly #config: ApplicationConfig
  readonly #client: HttpClient
  #process: ChildProcess | undefined
  /** The last words of a process that has ended by itself. */
  #crash: string | undefined

  constructor(config: ApplicationConfig, client: HttpClient) {
    this.#config = config
    this.#client = client
    this.origin = `http://127.0.0.1:${config.port}`
  }

  /** Starts the router, and resolves when it listens. A router cannot start while no node is reachable, so this tries again. */
  async start(): Promise<void> {
    const deadline = performance.now() + START_TIMEOUT_MS
    for (;;) {
      const child = fork(new URL('./router-process.ts', import.meta.url), [JSON.stringify(this.#config)], {
        stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
      })
      let said = ''
      child.stderr?.setEncoding('utf8').on('data', text => {
        said = (said + text).slice(-2_000)
      })
      const listens = await Promise.race([once(child, 'message').then(() => true), once(child, 'exit').then(() => false)])
      if (listens) {
        this.#process = child
        child.on('message', () => this.skippedReplica++)
        child.once('close', () => {
          if (!child.killed) this.#crash = said
        })
        return
      }
      if (performance.now() > deadline) throw new Error(`the router at ${this.origin} did not start: ${said}`)
      await sleep(RETRY_MS)
    }
  }

  /** Stops the router. With `SIGTERM`, it first answers all running requests. */
  async stop(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const child = this.#process
    if (child === undefined || child.exitCode !== null || child.signalCode !== null) return
    const ended = once(child, 'exit')
    child.kill(signal)
    const late = setTimeout(() => child.kill('SIGKILL'), STOP_TIMEOUT_MS)
    await ended
    clearTimeout(late)
  }

  /** Requests JSON from the router. Rejects if the router does not answer. */
  async get(path: string): Promise<unknown> {
    const answer = await this.#client.fetch(this.origin + path, { signal: AbortSignal.timeout(ANSWER_TIMEOUT_MS) })
    return answer.json()
  }

  /** The router's status of the nodes. `undefined` if the router does not answer. Rejects if it has ever crashed. */
  async status(): Promise<readonly ToolNodeStatus[] | undefined> {
    if (this.#crash !== undefined) throw new Error(`the router at ${this.origin} has crashed: ${this.#crash}`)
    try {
      return (await this.get('/status')) as readonly ToolNodeStatus[]
    } catch {
      return undefined
    }
  }
}

/** Starts one router for each strategy. */
export async function startRouters(
  config: Omit<ApplicationConfig, 'port' | 'preset' | 'lostWrites'>,
  client: HttpClient,
  withProxies: boolean,
): Promise<Router[]> {
  const ports = new Set<number>()
  while (ports.size < 2 * STRATEGIES.length) ports.add(await freePort())
  const portAt = (index: number) => [...ports][index % ports.size]!
  const routers = STRATEGIES.map((strategy, i) => {
    const proxyPorts = withProxies ? { own: portAt(2 * i + 1), other: portAt(2 * i + 3) } : undefined
    return new Router({ ...config, ...strategy, port: portAt(2 * i), proxyPorts }, client)
  })
  try {
    await Promise.all(routers.map(router => router.start()))
  } catch (error) {
    await stopRouters(routers)
    throw error
  }
  return routers
}

export async function stopRouters(routers: readonly Router[]): Promise<void> {
  await Promise.all(routers.map(router => router.stop('SIGKILL')))
}

/** Waits until `condition` holds for every router. Throws `ClusterTimeoutError` after a time-out. */
export async function untilRouters(
  routers: readonly Router[],
  condition: (status: readonly ToolNodeStatus[]) => boolean,
  what: string,
  timeoutMs: number,
): Promise<void> {
  let last: readonly (readonly ToolNodeStatus[] | undefined)[] = []
  const holds = async () => {
    last = await Promise.all(routers.map(router => router.status()))
    const held = last.every(status => status !== undefined && condition(status))
    if (!held) await sleep(POLL_INTERVAL_MS)
    return held
  }
  await until(holds, { timeoutMs, describe: () => `${what}; the routers said ${last.map(describeStatus).join(' | ')}` })
}

/** Waits until every router has seen the node at a later position. That needs a stream of writes. */
export async function untilPolledAgain(routers: readonly Router[], node: string, timeoutMs: number): Promise<void> {
  const untilMoved = (router: Router) => {
    const positions = new Set<unknown>()
    const hasMoved = (status: readonly ToolNodeStatus[]) =>
      positions.add(status.find(each => each.node === node)?.applied).size > 1
    return untilRouters([router], hasMoved, `${node} was polled again`, timeoutMs)
  }
  await Promise.all(routers.map(untilMoved))
}

/** Waits until some router has reported a loss whose span of time includes `time`. Others may have started after the failover. */
export async function untilLossReported(routers: readonly Router[], time: number, timeoutMs: number): Promise<void> {
  const hasReported = async (router: Router) => {
    const { from = 0, until = 0 } = (await router.get('/loss').catch(() => ({}))) as Partial<FailoverLoss>
    return from <= time && time <= until
  }
  const holds = async () => (await Promise.all([sleep(POLL_INTERVAL_MS, false), ...routers.map(hasReported)])).includes(true)
  await until(holds, { timeoutMs, describe: () => 'a router had reported the loss to the operator' })
}

/** What each router says of the nodes now. */
export async function describeRouters(routers: readonly Router[]): Promise<string> {
  return (await Promise.all(routers.map(router => router.status().then(describeStatus, String)))).join(' | ')
}

function describeStatus(status: readonly ToolNodeStatus[] | undefined): string {
  if (status === undefined) return 'nothing'
  return status.map(({ node, role, usable, problem }) => `${node} ${usable ? role : `unusable (${problem})`}`).join(', ')
}
