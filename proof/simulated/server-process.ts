/**
 * The process of a simulated server: it starts, stops, freezes and accepts connections. `server.ts` adds the log and
 * replication.
 */

import type { Timer } from '../../src/core/time/clock.ts'
import { ServerBackend, type Transaction } from './backend.ts'
import type { Connection, Host } from './connection.ts'
import { MarkTable } from './mark-table.ts'
import type { AnyAnswer, InternalQuery, KeptDecision, Snapshots } from './protocol.ts'
import type { Random } from './random.ts'
import { RowLocks } from './row-locks.ts'
import type { Simulation } from './simulation.ts'
import type { Version } from './wal.ts'

/** `down`: the host refuses connections. `dead`: the host has no power or no network, and does not answer at all. */
export type ServerState = 'running' | 'down' | 'dead'

export interface ServerTimes {
  /** How long it takes to write a commit to disk, in ms. */
  readonly flushMs: readonly [from: number, to: number]
  /** How long after an asynchronous commit the server writes it to disk, in ms. */
  readonly walWriterMs: readonly [from: number, to: number]
  /** How long a standby takes to apply one record of the log, in ms. */
  readonly replayMs: readonly [from: number, to: number]
  /** How long a standby's readers see a commit before the replay position includes it, in ms. */
  readonly positionLagMs: readonly [from: number, to: number]
  /** The time between the execution of a statement and its answer, in ms. */
  readonly serviceMs: readonly [from: number, to: number]
  readonly lockTimeoutMs: number
  /** How long a standby without a stream from its upstream server waits before it retries, in ms. */
  readonly receiverRetryMs: number
}

export const SERVER_TIMES: ServerTimes = Object.freeze({
  flushMs: [0.2, 1],
  walWriterMs: [50, 600],
  replayMs: [0.05, 0.3],
  positionLagMs: [0, 0.4],
  serviceMs: [0.05, 0.3],
  lockTimeoutMs: 1_000,
  receiverRetryMs: 300,
} as const)

export interface SimulatedServerSpec {
  readonly id: string
  readonly region?: string
}

export abstract class ServerProcess implements Host {
  readonly id: string
  readonly region: string | undefined
  readonly random: Random
  state: ServerState = 'down'
  replayPaused = false
  /** A standby applies each record no earlier than this many ms after the primary wrote it. */
  applyDelayMs = 0
  /** The data that readers see. */
  readonly data = new Map<string, Version>()
  readonly backends = new Set<ServerBackend>()
  readonly locks: RowLocks
  /** @internal */
  readonly markTable = new MarkTable(() => this.#simulation.now())
  /** Called when the running server ends, while it still has its data. */
  onEnd: () => void = () => {}
  readonly #simulation: Simulation
  readonly #times: ServerTimes
  #life = 0
  #lifeId: string
  #frozen = false
  readonly #backlog: (() => void)[] = []

  constructor({ simulation, times }: { simulation: Simulation; times: ServerTimes }, spec: SimulatedServerSpec) {
    this.id = spec.id
    this.region = spec.region
    this.#lifeId = `${spec.id}#0`
    this.#simulation = simulation
    this.#times = times
    this.random = simulation.random(`server ${spec.id}`)
    this.locks = new RowLocks((ms, run) => this.later(ms, run), times.lockTimeoutMs)
  }

  /** Whether the server takes writes now. */
  abstract get writable(): boolean
  /** Commits the transaction. Calls `done` when readers can see its changes. */
  abstract commit(transaction: Transaction, done: () => void): void
  /** `committed`: what the previous statement of the connection has committed. */
  abstract describe(kind: InternalQuery, committed?: readonly Version[]): AnyAnswer
  /** Tells which tables the commits from the position `from` on have changed. */
  abstract readLog(from: bigint, snapshots: Snapshots): AnyAnswer
  /** Stores the decision that this server is the primary. Returns false on a standby, which cannot store anything. */
  abstract decide(decision: KeptDecision): boolean
  /** Lets a standby apply the records that it has received, unless it is doing so already. */
  abstract replay(): void
  /** `started` is called when the server has started, `ended` when it has stopped or crashed. */
  protected abstract started(consistent: number | undefined): void
  protected abstract ended(lost: boolean, notifiesStandbys: boolean): void

  /** Changes whenever the server starts, stops or crashes. While it stays the same, the server has run without a break. */
  get life(): number {
    return this.#life
  }

  get frozen(): boolean {
    return this.#frozen
  }

  /** Like {@link life}, but unique among all servers of the cluster. */
  get lifeId(): string {
    return this.#lifeId
  }

  get isSilent(): boolean {
    return this.state === 'dead'
  }

  accept(connection: Connection): void {
    if (this.isSilent) connection.abandoned()
    else this.whenAwake(() => this.#open(connection))
  }

  /** Runs `run` at once, or, if the server is frozen, when it continues. */
  whenAwake(run: () => void): void {
    if (this.#frozen) this.#backlog.push(run)
    else run()
  }

  /** Like `Simulation.after`, but never runs `run` if the server has stopped or restarted by then. */
  later(ms: number, run: () => void): Timer {
    const life = this.#life
    // A frozen server keeps a timer that is due in its backlog, where the simulation cannot cancel it.
    let isCancelled = false
    const timer = this.#simulation.after(ms, () => {
      this.whenAwake(() => {
        if (!isCancelled && life === this.#life && this.state === 'running') run()
      })
    })

    return {
      cancel() {
        isCancelled = true
        timer.cancel()
      },
    }
  }

  draw([from, to]: readonly [number, number]): number {
    return this.random.between(from, to)
  }

  /** @internal How much longer each read takes, as on an overloaded server. Polls stay quick. */
  readDelayMs = 0

  serviceMs(kind?: string): number {
    return this.draw(this.#times.serviceMs) + (kind === 'read' || kind === 'scan' ? this.readDelayMs : 0)
  }

  pauseReplay(paused: boolean): void {
    this.replayPaused = paused
    this.replay()
  }

  /**
   * Starts the server with its data on disk. A standby accepts connections when it has applied the first `consistent`
   * records of its log. Default: all.
   */
  start(consistent?: number): void {
    this.#nextIncarnation()
    this.state = 'running'
    this.started(consistent)
  }

  /** Stops the server. `lost`: data that is not on disk is lost. With the state `dead`, clients are not told. */
  end(state: 'down' | 'dead', { lost }: { readonly lost: boolean }): void {
    const wasRunning = this.state === 'running'
    this.state = state
    if (!wasRunning) return

    this.onEnd()
    this.markTable.empty()
    this.#nextIncarnation()
    this.#frozen = false
    this.#backlog.length = 0
    this.locks.clear()
    const reason = state === 'dead' ? undefined : `${this.id} has gone away`
    for (const backend of this.backends) backend.end(reason)
    this.backends.clear()
    this.ended(lost, reason !== undefined)
  }

  freeze(): void {
    if (this.state === 'running') this.#frozen = true
  }

  thaw(): void {
    this.#frozen = false
    const backlog = this.#backlog.splice(0)
    for (const run of backlog) this.#simulation.after(0, () => this.whenAwake(run))
  }

  #nextIncarnation(): void {
    this.#life++
    this.#lifeId = `${this.id}#${this.#life}`
  }

  #open(connection: Connection): void {
    if (this.state !== 'running') {
      connection.closedByServer(`connection to ${this.id} refused`)
      return
    }
    const backend = new ServerBackend(this, connection)
    this.backends.add(backend)
    connection.accepted(backend)
  }
}
