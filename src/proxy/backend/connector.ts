/** Opens the connections of clients, and checks each before its first use. */
import { setTimeout as pause } from 'node:timers/promises'
import type { Node } from '../../core/cluster/node.js'
import type { Database } from '../../core/database/database.js'
import { untilAborted } from '../../core/support/until-aborted.js'
import type { PostgresNodeSpec } from '../../engines/postgres/config.js'
import { isSameStart, startOf } from '../../engines/postgres/server/position-query.js'
import { type Login, openServer } from '../login/open-server.js'
import { Refusal, wireText } from '../wire/index.js'
import type { ProxyNode, SocketLease } from './engine.js'
import { ServerConnection } from './server-connection.js'

export type ProxyDatabase = Database<SocketLease, PostgresNodeSpec, ProxyNode>

/** Every user may ask this. */
const CHECK = `select extract(epoch from pg_catalog.pg_postmaster_start_time()), pg_catalog.pg_is_in_recovery(),
  pg_catalog.pg_backend_pid()`
const RETRY_MS = 100

export class Connector {
  readonly timeoutMs: number
  readonly #database: ProxyDatabase
  /** The question whether a server takes new connections, while it is under way. */
  readonly #asking = new Map<Node, Promise<boolean>>()
  #hasSeenPooler = false

  constructor(database: ProxyDatabase, timeoutMs: number) {
    this.#database = database
    this.timeoutMs = timeoutMs
  }

  /** Runs `work` with a signal that also aborts at the time limit for connecting. */
  async within<T>(signal: AbortSignal, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    signal.throwIfAborted()
    const own = new AbortController()
    const abort = () => own.abort(signal.reason)
    const late = () => own.abort(new Error(`no answer within ${this.timeoutMs} ms`))
    const timer = this.#database.clock.setTimer(late, this.timeoutMs)
    signal.addEventListener('abort', abort)
    try {
      return await work(own.signal)
    } finally {
      timer.cancel()
      signal.removeEventListener('abort', abort)
    }
  }

  /**
   * Opens a connection, and finds out the incarnation of its server.
   *
   * A client's user may lack the right to see a restart after a crash. So the monitor asks, *after* the connection was
   * opened. Any restart since then has closed the connection, and a closed connection serves nothing. The start of the
   * postmaster tells whether both have reached the same server. A primary has every write in whichever incarnation, so
   * for a known one that start is enough.
   */
  async open(node: Node, login: Login, signal: AbortSignal): Promise<ServerConnection> {
    const { cluster, monitor, nodes } = this.#database.executor.context
    const target = nodes.get(node)!
    const connection = new ServerConnection(node, await openServer(target.spec.clientConfig.connectionString!, login, signal))
    try {
      const since = this.#database.clock.now()
      const [startedAt, isRecovering, processId] = (await untilAborted(connection.ask(CHECK), signal))[0]!
      const isSame = () => {
        const known = startOf(node.incarnation ?? '')
        return (
          isSameStart(known, { ...known, startedAt: Number(startedAt) }) && (node.role === 'replica') === (isRecovering === 't')
        )
      }
      if (node !== cluster.primary || !node.usable || !isSame()) {
        if (!isSame()) target.renewProbe!()
        await untilAborted(monitor.ask(node), signal)
        const isFresh = (monitor.lastAnswerOf(node)?.sentAt ?? Number.NEGATIVE_INFINITY) >= since
        if (!isSame() || (!isFresh && isRecovering === 't'))
          throw new Error(`the monitor does not see the server behind ${node.id}`)
      }
      connection.incarnation = node.incarnation!
      connection.writes = node.role === 'primary' ? node.lineage : undefined
      connection.isPooled = Number(processId) !== connection.server.processId
      if (connection.isPooled) this.#warnOfPooler(node)
      return connection
    } catch (error) {
      connection.cut()
      throw error
    }
  }

  /** Opens a connection to the primary. Waits for one until the time limit, as a failover may be under way. Rejects with a {@link Refusal}. */
  async openPrimary(login: Login, outer: AbortSignal): Promise<ServerConnection> {
    const { cluster, monitor } = this.#database.executor.context
    let reason = 'no server is known to be the primary'
    const search = async (signal: AbortSignal) => {
      for (; ; await pause(RETRY_MS, undefined, { signal })) {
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
        monitor.nudge()
      }
    }
    return this.within(outer, search).catch(error => {
      if (error instanceof Refusal) throw error
      throw new Refusal({ code: '57P03', message: wireText(`the proxy cannot reach a primary (${reason})`) })
    })
  }

  /** Whether the connection leads to the server that takes writes now. */
  isPrimary({ node, writes }: ServerConnection): boolean {
    const { cluster } = this.#database
    return node === cluster.primary && node.role === 'primary' && writes === cluster.lineage
  }

  /** Whether the server takes new connections. One that shuts down refuses them before it ends the old ones. */
  isUp(node: Node): Promise<boolean> {
    const { own } = this.#database.executor.context.nodes.get(node)!
    const ask = () => own.ask('select', this.timeoutMs).then(Boolean, () => false)
    if (!this.#asking.has(node))
      this.#asking.set(
        node,
        ask().finally(() => this.#asking.delete(node)),
      )
    return this.#asking.get(node)!
  }

  /** A silent server would hold up `work` until the time limit, though another one has taken over. */
  async #whilePrimary<T>(node: Node, signal: AbortSignal, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const own = new AbortController()
    const abort = () => own.abort(signal.reason)
    const { inFlight } = this.#database.executor
    const { incarnation = '', lineage: writes } = node
    const use = inFlight.enter(node, { incarnation, writes, release() {}, cut: abort }, false)
    signal.addEventListener('abort', abort)
    try {
      return await work(own.signal)
    } finally {
      inFlight.leave(use)
      signal.removeEventListener('abort', abort)
    }
  }

  #warnOfPooler({ id }: Node): void {
    if (this.#hasSeenPooler) return
    this.#hasSeenPooler = true
    this.#database.warn(`${id} is a pooler, so reads may lose their replicas. Put the pooler in front of the proxy`)
  }
}
