/** The part of a cluster's start that is the same for all databases: options, directory, time-out and clean-up. */
import { randomBytes } from 'node:crypto'
import { FLAG, number, object, SIGNAL, TIMEOUT } from '../core/support/kinds.ts'
import type { Kinds } from '../core/support/options.ts'
import type { ClusterParts } from './cluster-nodes.ts'
import type { ServerUser } from './copy-tree.ts'
import { ClusterTimeoutError } from './errors.ts'
import { Links } from './network/links.ts'
import { ReservedPorts } from './network/reserved-ports.ts'
import type { Deadline, ServerHome, TestServer } from './test-server.ts'
import { createWorkspace } from './workspace.ts'

const MAX_REPLICAS = 9
/** The id of the user `nobody` on most systems. Database servers refuse to run as root, so root's servers run as this user. */
const NOBODY = 65_534

/** The defaults of `startCluster` and `startMysqlCluster`. */
export const CLUSTER_DEFAULTS = Object.freeze({ replicas: 2, links: false, durable: false, startTimeoutMs: 60_000 })

export interface StartClusterOptions {
  /** The number of streaming replicas, 0 to 9. Default: 2. */
  readonly replicas?: number | undefined
  /**
   * Whether the nodes' URLs lead through network links (proxies that simulate a slow or broken network). The
   * cluster's methods `delay`, `slow`, `cut` and `halfOpen` need them. Default: false. With links, a stopped node
   * resets connections instead of refusing them.
   */
  readonly links?: boolean | undefined
  /** The servers' settings, such as `{ max_connections: '200' }`, for all nodes. They override the cluster's defaults. */
  readonly settings?: Readonly<Record<string, string>> | undefined
  /** The password of the superuser (`postgres` or `root`). Default: a random one. The URLs contain it. */
  readonly password?: string | undefined
  /** Whether data survives a crash of the machine (`fsync`), and not only a crash of the server. Default: false. */
  readonly durable?: boolean | undefined
  /**
   * The operating system user that runs the servers if root starts them. Default: uid and gid 65534 (`nobody`). Ignored
   * otherwise.
   */
  readonly serverUser?: ServerUser | undefined
  /** The timeout for starting the cluster. Default: 60000 milliseconds. */
  readonly startTimeoutMs?: number | undefined
  /** Aborts the start. No effect after the cluster has started. */
  readonly signal?: AbortSignal | undefined
}

/** The values that each option of `startCluster` accepts. */
export const CLUSTER_OPTIONS: Kinds<StartClusterOptions> = {
  replicas: number({ integer: true, min: 0, max: MAX_REPLICAS }),
  links: FLAG,
  settings: object('an object of settings'),
  password: {
    expected: 'one line of at least one character, or left out for a random one',
    fits: value => typeof value === 'string' && /^[^\r\n\0]+$/.test(value),
    found: () => 'what was given',
  },
  durable: FLAG,
  serverUser: object('an object with uid and gid'),
  startTimeoutMs: TIMEOUT,
  signal: SIGNAL,
}

/** What the start of a cluster builds on. */
export interface Site {
  readonly parts: ClusterParts
  readonly home: ServerHome
  readonly deadline: Deadline & { readonly signal: AbortSignal }
}

/** Runs `build` with a new directory. If it fails, stops its servers and removes the directory. */
export async function startInWorkspace<Nodes>(
  options: StartClusterOptions,
  build: (site: Site) => Promise<Nodes>,
): Promise<Nodes> {
  options.signal?.throwIfAborted()
  const timeoutMs = options.startTimeoutMs ?? CLUSTER_DEFAULTS.startTimeoutMs
  const timeout = AbortSignal.timeout(timeoutMs)
  const signal = options.signal ? AbortSignal.any([options.signal, timeout]) : timeout
  const links = new Links(options.links ?? CLUSTER_DEFAULTS.links)
  const ports = new ReservedPorts()
  const user = process.geteuid?.() === 0 ? (options.serverUser ?? { uid: NOBODY, gid: NOBODY }) : undefined
  const password = options.password ?? randomBytes(12).toString('hex')
  const workspace = await createWorkspace()
  try {
    const home = { directory: workspace.directory, ports, user }
    return await build({ parts: { workspace, links, ports, password }, home, deadline: { timeoutMs, signal } })
  } catch (error) {
    await Promise.all([links.close(), workspace.remove()])
    ports.releaseAll()
    if (error === timeout.reason) throw new ClusterTimeoutError('the cluster had started', timeoutMs, { cause: error })
    throw error
  }
}

/** Waits for all starts, even after a failure: the caller cleans up next, and no start may still be running. */
export async function startAll(servers: readonly TestServer[], deadline: Deadline): Promise<void> {
  const starts = await Promise.allSettled(servers.map(server => server.start(deadline)))
  for (const start of starts) if (start.status === 'rejected') throw start.reason
}
