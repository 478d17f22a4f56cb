/** Opens the connections of clients, and checks each before its first use. */

import { setTimeout as pause } from 'node:timers/promises'
import type { ConnectLimit } from '../../core/cluster/connect-deadlines.ts'
import { FailoverRetry } from '../../core/execution/failover-retry.ts'
import type { Node } from '../../core/node/node.ts'
import type { Observation } from '../../core/position/timeline.ts'
import { type Fence, NO_FENCE } from '../../core/routing/fence.ts'
import { Reroute } from '../../core/routing/reroute.ts'
import { setDeadline } from '../../core/time/deadline.ts'
import { untilAborted } from '../../core/time/until-aborted.ts'
import type { Database } from '../../database/database.ts'
import type { PostgresNodeSpec } from '../../engines/postgres/config.ts'
import { type Login, openServer } from '../login/open-server.ts'
import { Refusal, wireText } from '../wire/index.ts'
import { userSuffixOf } from './addresses.ts'
import type { ProxyNode, SocketLease } from './engine.ts'
import { FullReplicas } from './full-replicas.ts'
import { SocketCheck } from './socket-check.ts'
import { ServerConnection } from './wire/server-connection.ts'

export type ProxyDatabase = Database<SocketLease, PostgresNodeSpec, ProxyNode>

const TOO_MANY_CONNECTIONS = '53300'
const RETIRE_MS = 1_000
const RETRY_MS = 100

/** One client's wait for the next primary. Without the option `failoverWaitMs`, each client has the time limit for connecting. */
export function failoverRetryOf({ executor }: ProxyDatabase, timeoutMs: number): FailoverRetry {
  return new FailoverRetry(executor.failover, executor.context.failoverWaitMs === undefined ? timeoutMs : undefined)
}

export class Connector {
  readonly timeoutMs: number
  readonly #isStrict: boolean
  readonly #database: ProxyDatabase
  /** The check whether a server takes new connections, while it is under way. */
  readonly #checking = new Map<Node, Promise<boolean>>()
  readonly #sockets = new Set<ServerConnection>()
  readonly #check: SocketCheck
  readonly #fullReplicas: FullReplicas
  readonly #makeRoom: () => Promise<boolean>

  /** `makeRoom` closes connections of the proxy's own to the primary, and resolves to whether there were any. */
  constructor(database: ProxyDatabase, { timeoutMs, isStrict }: ConnectLimit, makeRoom: () => Promise<boolean>) {
    this.#check = new SocketCheck(database)
    this.#fullReplicas = new FullReplicas(database.clock, database.executor.failedSetups)
    this.#makeRoom = makeRoom
    database.cluster.onChange(node => {
      if (!database.cluster.nodes.includes(node)) this.#retire(node)
    })
    this.#database = database
    this.timeoutMs = timeoutMs
    this.#isStrict = isStrict
  }

  /** Runs `work` with a signal that also aborts at the time limit for connecting. While `waitsOn`, the default limit begins anew. */
  async within<T>(signal: AbortSignal, work: (signal: AbortSignal) => Promise<T>, waitsOn?: () => boolean): Promise<T> {
    signal.throwIfAborted()
    const own = new AbortController()
    const abort = () => own.abort(signal.reason)
    const begin = () => setDeadline(this.#database.clock, late, this.timeoutMs, { keepAlive: false })
    const late = (): void => {
      if (!this.#isStrict && waitsOn?.()) timer = begin()
      else own.abort(new Error(`no answer within ${this.timeoutMs} ms`))
    }
    let timer = begin()
    signal.addEventListener('abort', abort)
    try {
      return await work(own.signal)
    } finally {
      timer.cancel()
      signal.removeEventListener('abort', abort)
    }
  }

  /** Opens a connection, and finds out the incarnation of its server (`socket-check.ts`). */
  async open(node: Node, login: Login, signal: AbortSignal): Promise<ServerConnection> {
    const { cluster, nodes } = this.#database.executor.context
    const target = nodes.get(node)
    if (target === undefined) throw new Error(`${node.id} was removed`)
    // Without a primary, a pause could fail a read for which the replica has room again.
    if (node.role === 'replica' && cluster.writable) this.#fullReplicas.throwIfPaused(node, login)

    const suffix = wireText(userSuffixOf(urlOf(target), [...nodes.values()].map(urlOf)))
    const credential = (node === cluster.primary ? undefined : login.newestCredential?.()) ?? login.credential
    const open = () => openServer(urlOf(target), { ...login, credential }, signal, suffix)
    const server = await open().catch(async error => {
      const isFull = error?.code === TOO_MANY_CONNECTIONS
      if (isFull && node.role === 'replica') this.#fullReplicas.noteRefusal(node, login, error)
      if (!isFull || node !== cluster.primary || !(await this.#makeRoom())) throw error
      return open()
    })
    const connection = new ServerConnection(node, server)
    try {
      await this.#check.run(connection, target, login, suffix, signal)
      this.#sockets.add(connection)
      server.socket.on('close', () => this.#sockets.delete(connection))
      if (!cluster.nodes.includes(node)) throw new Error(`${node.id} was removed`)
      return connection
    } catch (error) {
      connection.cut()
      throw error
    }
  }

  /** Whether the client's user may not run the check of a new connection. No replica can serve that client. */
  isUnchecked(connection: ServerConnection): boolean {
    return this.#check.failed.has(connection)
  }

  /**
   * To be called before each read on a connection to a balanced address. Resolves to the answer that the core wants as
   * `checked`. Rejects with a `Reroute`, and may then have closed the connection.
   */
  async admit(connection: ServerConnection, fence: Fence = NO_FENCE): Promise<Observation> {
    const balanced = this.#database.executor.context.nodes.get(connection.node)?.balanced
    if (balanced === undefined) throw new Reroute('unreachable', new Error('it was removed'))
    return balanced.admit(connection, fence)
  }

  /**
   * Opens a connection to the primary. If there is none, or it refuses, waits for the next one: see
   * {@link failoverRetryOf}. A primary that is only silent is awaited, as by a client without the proxy. Rejects with a {@link Refusal}.
   */
  async openPrimary(login: Login, outer: AbortSignal): Promise<ServerConnection> {
    const { cluster, monitor } = this.#database.executor.context
    let reason = 'no server is known to be the primary'
    const retry = failoverRetryOf(this.#database, this.timeoutMs)
    let refusals = 0
    const isSilent = () => cluster.primary !== undefined && refusals === 0
    const waitsOn = () => isSilent() || retry.hasTimeLeft

    const search = async (signal: AbortSignal) => {
      do {
        await untilAborted(this.#database.wake(), signal)
        const node = cluster.primary
        try {
          const connection = node && (await this.#whilePrimary(node, signal, each => this.open(node, login, each)))
          if (connection !== undefined && this.isPrimary(connection)) return connection
          connection?.release()
        } catch (error) {
          // Class 57: the server is starting or stopping.
          if (error instanceof Refusal && !error.code.startsWith('57')) throw error
          reason = `${node!.id}: ${(error as Error).message}`
        }
        if (node === cluster.primary) refusals++
        monitor.nudge()
        // The monitor may not have noticed the failure yet.
        if (cluster.writable) await pause(RETRY_MS, undefined, { signal })
      } while (await retry.waitForPrimary('read', signal))
      throw new Error(reason)
    }

    return this.within(outer, search, waitsOn).catch(error => {
      if (error instanceof Refusal) throw error
      const why = cluster.primary === undefined ? cluster.dispute : cluster.whyNotReplaced(cluster.primary)
      const message = `the proxy cannot reach a primary (${reason})`
      throw new Refusal({ code: '57P03', message: wireText(why === undefined ? message : `${message}: ${why}`) })
    })
  }

  /** Whether the connection leads to the server that takes writes now. */
  isPrimary({ node, incarnation, writes }: ServerConnection): boolean {
    const { primary, timeline } = this.#database.cluster
    return primary?.role === 'primary' && (node === primary || incarnation === primary.incarnation) && writes === timeline
  }

  /** Whether the server takes new connections. One that shuts down refuses them before it ends the old ones. */
  isUp(node: Node): Promise<boolean> {
    const own = this.#database.executor.context.nodes.get(node)?.own
    const check = async () => own?.queries.query('select', this.timeoutMs).then(Boolean, () => false) ?? false
    if (!this.#checking.has(node))
      this.#checking.set(
        node,
        check().finally(() => this.#checking.delete(node)),
      )
    return this.#checking.get(node)!
  }

  /** A silent server would hold up `work` until the time limit, though another one has taken over. */
  async #whilePrimary<T>(node: Node, signal: AbortSignal, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const own = new AbortController()
    const abort = () => own.abort(signal.reason)
    const { inFlight } = this.#database.executor
    const { incarnation = '' } = node
    const writes = node.position.timeline
    const use = inFlight.enter(node, { incarnation, writes, release() {}, cut: abort }, false)
    signal.addEventListener('abort', abort)
    try {
      return await work(own.signal)
    } finally {
      inFlight.leave(use)
      signal.removeEventListener('abort', abort)
    }
  }

  /** Closes the clients' connections to a server that was removed. A running read may finish. */
  #retire(node: Node): void {
    const left = [...this.#sockets].filter(connection => connection.node === node)
    for (const connection of left.filter(each => each.isQuiet && each.receiver === undefined)) {
      connection.release()
      connection.cut()
    }
    if (left.length > 0) this.#database.clock.setTimer(() => this.#retire(node), RETIRE_MS)
  }
}

const urlOf = ({ spec }: ProxyNode) => spec.clientConfig.connectionString!
