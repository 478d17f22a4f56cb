/**
 * The connections of one process to one simulated server: a pool for statements, and one connection on which
 * Tidemark's monitor asks for the server's position.
 */

import type { Cluster } from '../../src/core/cluster/cluster.ts'
import type { EngineNode, LatestAnswer, LogAnswer, LogRequest, NodeSpec, OlderTimeline } from '../../src/core/engine/engine.ts'
import type { EntriesAnswer } from '../../src/core/engine/entry-board.ts'
import type { Caller } from '../../src/core/fairness/fair-queue.ts'
import type { Node } from '../../src/core/node/node.ts'
import type { Observation } from '../../src/core/position/timeline.ts'
import type { Clock } from '../../src/core/time/clock.ts'
import type { Mark } from '../../src/modes/sessions/store/store-mark.ts'
import type { Connection } from './connection.ts'
import { ConnectionPool, type SimulatedLease } from './connection-pool.ts'
import type { MarkAction } from './mark-table.ts'
import { identityOf, observationOf, olderTimelines, type ServerIdentity } from './position-answers.ts'
import type { KeptDecision } from './protocol.ts'

export interface SimulatedNodeSpec extends NodeSpec {
  /** The address of the node. Default: its id. */
  readonly address?: string | undefined
}

export interface SimulatedNodeOptions {
  readonly clock: Clock
  readonly maxConnections: number
  readonly connectTimeoutMs: number
  readonly statementTimeoutMs: number
  readonly open: (address: string) => Connection
}

const CLOSE_GRACE_MS = 5_000

/** The monitor's connection, and the server behind it. */
interface Known {
  readonly connection: Connection
  readonly identity: ServerIdentity
}

export class SimulatedNode implements EngineNode<SimulatedLease> {
  readonly spec: SimulatedNodeSpec
  readonly node: Node
  /** Only for a balanced address. */
  readonly renewProbe?: () => void
  readonly #options: SimulatedNodeOptions
  readonly #cluster: Cluster
  readonly #pool: ConnectionPool
  #monitor: Known | undefined
  /** The connection for the position queries of the guarantee `latest`. */
  #queryConnection: Known | undefined
  #lastQuery: Promise<unknown> = Promise.resolve()
  #closed = false

  constructor(spec: SimulatedNodeSpec, cluster: Cluster, options: SimulatedNodeOptions) {
    this.spec = spec
    this.node = cluster.node(spec.id)
    this.#options = options
    this.#cluster = cluster
    this.#pool = new ConnectionPool({ ...options, node: this.node, cluster, open: () => this.#open() })
    if (spec.balanced) this.renewProbe = () => this.rest()
  }

  take(): SimulatedLease | undefined {
    return this.#pool.take()
  }

  acquired(_share?: unknown, signal?: AbortSignal, caller?: Caller, leftMs?: number): Promise<SimulatedLease> {
    return this.#pool.turns.acquire({ signal, caller, leftMs })
  }

  async probe(timeoutMs: number): Promise<Observation> {
    const { clock } = this.#options
    const deadline = clock.now() + timeoutMs
    const known = this.#monitor
    try {
      return await this.#probe(known, timeoutMs)
    } catch (error) {
      // The old connection may have broken although the server is well. So a new connection decides.
      if (known === undefined || clock.now() >= deadline) throw error
      return this.#probe(undefined, deadline - clock.now())
    }
  }

  #probe(known: Known | undefined, timeoutMs: number): Promise<Observation> {
    const { clock } = this.#options
    const connection = known?.connection ?? this.#open()
    return this.#within(timeoutMs, connection, async () => {
      if (known !== undefined) {
        const sentAt = clock.now()
        const kind = this.#cluster.needsDecisions(this.node) ? 'check' : 'position'
        return observationOf(await connection.request({ kind }), known.identity, sentAt, clock.now())
      }
      await connection.opened
      const sentAt = clock.now()
      const row = await connection.request({ kind: 'check' })
      const identity = identityOf(row)
      if (this.#closed) throw new Error('closed')
      this.#monitor = { connection, identity }
      return observationOf(row, identity, sentAt, clock.now())
    })
  }

  latest(timeoutMs: number): Promise<LatestAnswer> {
    const { clock } = this.#options
    return this.#query(timeoutMs, async ({ connection, identity }) => {
      const sentAt = clock.now()
      const row = await connection.request({ kind: 'latest' })
      return { seen: observationOf(row, identity, sentAt, clock.now()), ended: row.snapshot, connection }
    })
  }

  /** See `EntryBoard.show`. */
  showEntry(text: string, timeoutMs: number): Promise<EntriesAnswer> {
    return this.#query(timeoutMs, async ({ connection, identity: { incarnation } }) => ({
      incarnation,
      connection,
      others: (await connection.request({ kind: 'entries', text })).others,
    }))
  }

  /** See `Engine.readLog`. A transaction has one record here, so none has logged something before its commit. */
  readLog({ from, answer, previous = answer }: LogRequest, timeoutMs: number): Promise<LogAnswer> {
    const { clock } = this.#options
    return this.#query(timeoutMs, async ({ connection, identity }) => {
      const sentAt = clock.now()
      const row = await connection.request({ kind: 'log', from, snapshots: [previous.ended!, answer.ended!] })
      return { seen: observationOf(row, identity, sentAt, clock.now()), records: row.records, to: row.to, ended: row.ended }
    })
  }

  /** Runs `work` on the connection for the position queries of the guarantee `latest`, after all earlier work. */
  #query<T>(timeoutMs: number, work: (known: Known) => Promise<T>): Promise<T> {
    const answer = this.#lastQuery.then(() => this.#queryNow(timeoutMs, work))
    this.#lastQuery = answer.catch(() => {})
    return answer
  }

  #queryNow<T>(timeoutMs: number, work: (known: Known) => Promise<T>): Promise<T> {
    // The server has restarted, or the address leads to another one.
    if (this.#queryConnection?.identity.incarnation !== this.node.incarnation) this.#closeQueryConnection()
    const known = this.#queryConnection
    const connection = known?.connection ?? this.#open()
    return this.#within(timeoutMs, connection, async () => {
      await connection.opened
      const identity = known?.identity ?? identityOf(await connection.request({ kind: 'check' }))
      if (this.#closed) throw new Error('closed')
      this.#queryConnection = { connection, identity }
      return work(this.#queryConnection)
    })
  }

  #closeQueryConnection(): void {
    this.#queryConnection?.connection.destroy()
    this.#queryConnection = undefined
  }

  rest(): void {
    this.#closeQueryConnection()
    this.#monitor?.connection.destroy()
    this.#monitor = undefined
  }

  async decide(decision: KeptDecision, timeoutMs: number): Promise<boolean> {
    const connection = this.#open()
    const send = async () => {
      await connection.opened
      await connection.request({ kind: 'decide', decision })
      return true
    }
    return this.#within(timeoutMs, connection, send).finally(() => connection.destroy())
  }

  /** @internal Runs a statement on the token store's mark, if the server is still the one that this process knows. */
  async mark(action: MarkAction, timeoutMs: number): Promise<Mark | undefined> {
    if (this.#closed) throw new Error('closed')
    const connection = this.#open()
    const send = async () => {
      await connection.opened
      const { incarnation } = identityOf(await connection.request({ kind: 'check' }))
      if (incarnation !== this.node.incarnation) throw new Error('another server has answered')
      return (await connection.request({ kind: 'mark', action })).mark
    }
    return this.#within(timeoutMs, connection, send).finally(() => connection.destroy())
  }

  async locate({ connection, identity }: SimulatedLease): Promise<Observation> {
    const sentAt = this.#options.clock.now()
    return observationOf(await connection.request({ kind: 'position' }), identity, sentAt, this.#options.clock.now())
  }

  /** @internal */
  newestTimeline(incarnation: string): Promise<number | undefined> {
    return this.#query(this.#options.connectTimeoutMs, async ({ connection }) => {
      const identity = identityOf(await connection.request({ kind: 'check' }))
      if (identity.incarnation !== incarnation) throw new Error('another server has answered')
      return identity.record
    })
  }

  cut({ connection }: SimulatedLease): void {
    connection.destroy('did not answer in time')
  }

  /**
   * Closes the connection when its statement takes too long, or when the signal aborts. Call the returned function
   * when the statement has ended.
   */
  watch(lease: SimulatedLease, signal: AbortSignal | undefined): () => void {
    const cut = () => this.cut(lease)
    const timer = this.#options.clock.setTimer(cut, this.#options.statementTimeoutMs)
    if (signal?.aborted) cut()
    signal?.addEventListener('abort', cut, { once: true })
    return () => {
      timer.cancel()
      signal?.removeEventListener('abort', cut)
    }
  }

  /** @internal */
  get connectTimeoutMs(): number {
    return this.#options.connectTimeoutMs
  }

  /**
   * Resolves to the older timelines that the timeline `timelineId` continues. Resolves to `undefined` if the server is on
   * another timeline, or does not answer in time. Never rejects.
   */
  history(timelineId: number, timeoutMs: number): Promise<readonly OlderTimeline[] | undefined> {
    const connection = this.#open()
    const answer = this.#within(timeoutMs, connection, async () => {
      await connection.opened
      const rows = await connection.request({ kind: 'timeline-history' })
      return rows.timeline === timelineId ? olderTimelines(rows) : undefined
    })
    return answer.catch(() => undefined).finally(() => connection.destroy())
  }

  async close(): Promise<void> {
    this.#closed = true
    this.#closeQueryConnection()
    this.#monitor?.connection.destroy()
    await this.#pool.close(CLOSE_GRACE_MS)
  }

  #open(): Connection {
    return this.#options.open(this.spec.address ?? this.spec.id)
  }

  /** Runs `work` on the connection. Closes the connection if `work` fails or takes longer than `timeoutMs`. */
  async #within<T>(timeoutMs: number, connection: Connection, work: () => Promise<T>): Promise<T> {
    const timer = this.#options.clock.setTimer(() => connection.destroy('did not answer in time'), timeoutMs)
    try {
      return await work()
    } catch (error) {
      connection.destroy()
      if (this.#monitor?.connection === connection) this.#monitor = undefined
      if (this.#queryConnection?.connection === connection) this.#queryConnection = undefined
      throw error
    } finally {
      timer.cancel()
    }
  }
}
