/**
 * The fence for an address with several replicas behind it.
 *
 * **The danger.** Each socket of a client may lead to another server, so the monitor's answer proves nothing for it. The
 * library sends a position query with each read. A client's user may lack the privilege to see a standby's timeline, and
 * without the timeline a position proves nothing.
 *
 * **The rule.** A socket stays with one server, and the start of the postmaster names that server. The proxy dials the
 * address until it has a connection of its own to the same server, and asks there. An answer counts for a socket only if
 * it was asked for after the socket was opened: a restart after a crash keeps the postmaster, and may lose WAL. A restart
 * after that answer closes the socket, and a closed socket serves nothing.
 */
import { setTimeout as pause } from 'node:timers/promises'
import type { Cluster } from '../../core/cluster/cluster.ts'
import type { Node } from '../../core/node/node.ts'
import type { Observation } from '../../core/position/timeline.ts'
import type { Fence } from '../../core/routing/fence.ts'
import { Reroute } from '../../core/routing/reroute.ts'
import { covers } from '../../core/seam/read-form.ts'
import { describeError } from '../../core/support/describe-error.ts'
import type { Clock } from '../../core/time/clock.ts'
import { LateError } from '../../engines/postgres/driver/own/dialer.ts'
import type { OwnConnection } from '../../engines/postgres/driver/own/own-connection.ts'
import { startOf } from '../../engines/postgres/server/position-query.ts'
import { BalancedServer } from './balanced-server.ts'

const DIALS = 8
const SEARCH_AGAIN_MS = 2_000
/** A socket to a server that is far behind is closed at this age, so that the balancer chooses anew. */
const MOVE_AFTER_MS = 1_000
/** The same, while no better server is known. */
const TRY_OTHERS_AFTER_MS = 10_000

export interface BalancedSocket {
  readonly isClosed: boolean
  cut(): void
}

export interface BalancedParts {
  readonly cluster: Cluster
  readonly node: Node
  readonly clock: Clock
  readonly waitMs: number
  readonly pollTimeoutMs: number
  readonly connectTimeoutMs: number
  dial(): OwnConnection
}

export class Balanced {
  readonly #parts: BalancedParts
  /** By the start of the postmaster. */
  readonly #servers = new Map<number, BalancedServer>()
  readonly #sockets = new Map<BalancedSocket, { readonly startedAt: number; readonly openedAt: number }>()
  #search: AbortController | undefined
  #searchAt = Number.NEGATIVE_INFINITY
  #failure = 'the proxy is still connecting'
  /** The server that the last search did not find. The balancer may have dropped it, so its clients reconnect. */
  #notFound: number | undefined

  constructor(parts: BalancedParts) {
    this.#parts = parts
  }

  /** To be called for a client's new socket, when its server has told the start of its postmaster. */
  add(socket: BalancedSocket, startedAt: number): void {
    this.#sockets.set(socket, { startedAt, openedAt: this.#parts.clock.now() })
    this.#lookFor(startedAt)
  }

  /** Resolves to an answer of the socket's server that satisfies the fence. Rejects with a {@link Reroute}. */
  async admit(socket: BalancedSocket, fence: Fence): Promise<Observation> {
    const { cluster, clock, waitMs } = this.#parts
    const since = clock.now()
    const { startedAt = 0, openedAt = since } = this.#sockets.get(socket) ?? {}
    for (;;) {
      if (socket.isClosed) throw unfit('has closed the connection')
      const server = this.#serverAt(startedAt)
      if (server === undefined) {
        this.#lookFor(startedAt)
        const unknown = unfit(`has no monitoring connection: ${this.#failure}`)
        throw this.#notFound === startedAt ? this.#leaving(socket, openedAt, unknown) : unknown
      }
      const { seen } = server
      const problem = server.problemIn(cluster)
      if (problem !== undefined) throw this.#leaving(socket, openedAt, unfit(problem))
      if (seen.sentAt >= openedAt && covers(seen, fence)) return seen
      if (seen.sentAt >= since) {
        if (server.isSlow || clock.now() - since >= waitMs) {
          server.miss(fence)
          const behind = new Reroute('not-caught-up', new Error("this client's server behind the load balancer is not caught up"))
          throw server.isFarBehind ? this.#leaving(socket, openedAt, behind) : behind
        }
        await pause(1)
      }
      await this.#queryPosition(startedAt, server)
    }
  }

  /** To be called with each poll of the monitor. */
  poll(): void {
    for (const socket of this.#sockets.keys()) if (socket.isClosed) this.#sockets.delete(socket)
    for (const [startedAt, server] of this.#servers) void this.#queryPosition(startedAt, server, true)
  }

  /** Runs a quick query on each server that has been found, and resolves to all their rows. */
  async queryEach<R>(text: string): Promise<R[]> {
    const answers = [...this.#servers].map(([startedAt, { connection }]) =>
      connection.query<R>({ text }, this.#parts.pollTimeoutMs).catch(error => {
        this.#cutIfSilent(startedAt, error)
        throw error
      }),
    )
    return (await Promise.all(answers)).flat()
  }

  /** Closes the proxy's own connections until a read needs them. */
  rest(): void {
    this.#search?.abort()
    for (const { connection } of this.#servers.values()) void connection.close()
    this.#servers.clear()
  }

  #serverAt(startedAt: number): BalancedServer | undefined {
    if (this.#servers.get(startedAt)?.connection.isClosed) this.#servers.delete(startedAt)
    return this.#servers.get(startedAt)
  }

  async #queryPosition(startedAt: number, server: BalancedServer, isPoll = false): Promise<void> {
    try {
      await server.queryPosition(this.#parts.pollTimeoutMs, isPoll)
      if (isPoll) this.#parts.cluster.noteServer(this.#parts.node, server.seen)
    } catch (error) {
      this.#failure = describeError(error)
      void server.connection.close()
      if (this.#servers.get(startedAt) === server) this.#servers.delete(startedAt)
      this.#cutIfSilent(startedAt, error)
    }
  }

  /** The monitor may see another server. So the reads on a silent one are cut here. */
  #cutIfSilent(startedAt: number, error: unknown): void {
    if (error instanceof LateError) for (const [socket, at] of this.#sockets) if (at.startedAt === startedAt) socket.cut()
  }

  #leaving(socket: BalancedSocket, openedAt: number, reason: Reroute): Reroute {
    const { cluster, clock } = this.#parts
    const hasBetter = [...this.#servers.values()].some(each => !each.isFarBehind && each.problemIn(cluster) === undefined)
    if (clock.now() - openedAt >= (hasBetter ? MOVE_AFTER_MS : TRY_OTHERS_AFTER_MS)) socket.cut()
    return reason
  }

  #lookFor(startedAt: number): void {
    const { clock } = this.#parts
    if (this.#search !== undefined || clock.now() < this.#searchAt || this.#serverAt(startedAt) !== undefined) return
    this.#search = new AbortController()
    void this.#dialUntil(startedAt, this.#search.signal).then(() => {
      const isFound = this.#servers.has(startedAt)
      if (!isFound) this.#searchAt = clock.now() + SEARCH_AGAIN_MS
      this.#notFound = isFound || this.#search?.signal.aborted ? undefined : startedAt
      this.#search = undefined
    })
  }

  /** Further connections to known servers stay open meanwhile. A balancer may choose the server with the fewest. */
  async #dialUntil(wanted: number, signal: AbortSignal): Promise<void> {
    const { clock, connectTimeoutMs, dial } = this.#parts
    const spare = new Set<OwnConnection>()
    this.#failure = 'the load balancer has not routed one there'
    for (let dials = 0; dials < DIALS && !this.#servers.has(wanted) && !signal.aborted; dials++) {
      try {
        const connection = dial()
        spare.add(connection)
        const server = await BalancedServer.on(connection, clock, connectTimeoutMs)
        const { startedAt } = startOf(server.identity.incarnation)
        if (signal.aborted || this.#serverAt(startedAt) !== undefined) continue
        this.#servers.set(startedAt, server)
        this.#parts.cluster.noteServer(this.#parts.node, server.seen)
        spare.delete(connection)
      } catch (error) {
        this.#failure = describeError(error)
      }
    }

    for (const connection of spare) void connection.close()
  }
}

const unfit = (problem: string) =>
  new Reroute('unreachable', new Error(`this client's server behind the load balancer ${problem}`))
