/**
 * Holds requests while there is no primary, as during a switchover or a restart (the option `failoverWaitMs`).
 *
 * **The budget belongs to the process.** If each request had its own, a real outage would delay every request by the whole
 * time, and fill the process with waiting requests. So one budget runs down while no server takes writes, and grows back
 * at the same rate while one does. When it is spent, all waits end, and later requests fail at once.
 *
 * **A late poll proves nothing.** The primary may be frozen, and a write that is sent there would end in doubt. Or it is healthy
 * behind a busy pooler, and a write that waits for a timely poll would starve. So the first held request sends a position
 * query in its place, on the application's pool and without the poll's deadline. An answer releases all of them. Like the
 * answer to any statement, it counts only for a short time, because an overloaded server often freezes next.
 *
 * A waiting request holds no connection and no slot. `failover-retry.ts` decides which requests may wait.
 */

import type { EngineNode, Lease } from '../engine/engine.ts'
import { type FailoverWaitState, publish } from '../events/events.ts'
import type { Node } from '../node/node.ts'
import type { ExecutionContext } from './execution-context.ts'

/** Further requests fail at once. */
export const MAX_FAILOVER_WAITERS = 5_000
/** For how many poll timeouts an answer of the primary outweighs its late polls. */
const TRUSTED_POLLS = 2

type Context = Pick<
  ExecutionContext<Lease, EngineNode>,
  'clock' | 'cluster' | 'engine' | 'failoverWaitMs' | 'monitor' | 'pollTimeoutMs' | 'watched'
>

/** A read-only MySQL primary serves reads, but no writes. */
export type PrimaryNeed = 'read' | 'write'

/** Resolves to whether the primary answers on one of the application's connections. Never rejects. */
export type PrimaryCheck = (signal: AbortSignal) => Promise<boolean>

interface Waiter {
  readonly need: PrimaryNeed
  end(state: FailoverWaitState): void
}

export class FailoverWait {
  readonly context: Context
  /** The option `failoverWaitMs`. */
  readonly limitMs: number
  /** How often the primary has gone, come back, restarted or been replaced. */
  changes = 0
  /** Set while {@link confirmReadOnly} polls the primary. Never rejects. */
  confirming: Promise<void> | undefined
  readonly #waiters = new Set<Waiter>()
  /** `undefined` until a server has answered, so that a wrong address fails at once. */
  #budgetMs: number | undefined
  #countedAt = 0
  /** The incarnation that took writes at the last change of the cluster. */
  #writer: string | undefined
  #wasUsable = false
  readonly #isAnswering: PrimaryCheck
  /** Ends the query of {@link checkLatePrimary}, while that runs. */
  #lateCheck: AbortController | undefined
  /** When the primary last answered although its polls were late. */
  #answeredAt = Number.NEGATIVE_INFINITY
  /** The same for any answer at all: see {@link noteSignOfLife}. */
  #aliveAt = Number.NEGATIVE_INFINITY

  constructor(context: Context, isAnswering: PrimaryCheck) {
    this.#isAnswering = isAnswering
    this.context = context
    this.limitMs = context.failoverWaitMs ?? 0
    context.cluster.onChange(node => this.#onChange(node))
  }

  /** The number of waiting requests. */
  get size(): number {
    return this.#waiters.size
  }

  /** How long a request may wait that begins to wait now. */
  get allowedMs(): number {
    return this.size < MAX_FAILOVER_WAITERS ? this.#budgetAt(this.context.clock.now()) : 0
  }

  /** Whether there is no primary, and no time to wait for one. It takes a failed poll: one failed connection is not enough. */
  get isOutage(): boolean {
    const { primary } = this.context.cluster
    const isDown =
      primary === undefined || (primary.health.unanswered > 0 && this.isPrimaryDown && !this.#isRecent(this.#aliveAt))
    return isDown && this.allowedMs === 0
  }

  /**
   * Whether a request should wait although it could get a connection to the primary. A pooler keeps its connections open while
   * the server is down, and a MySQL switchover begins by making the primary read-only. A write that is sent there counts as in
   * flight, and may be impossible to retry.
   */
  holds(need: PrimaryNeed): boolean {
    if (this.limitMs === 0 || this.hasPrimaryFor(need) || this.#isRecent(this.#answeredAt)) return false
    return (this.hasPrimaryFor('read') || this.isPrimaryDown) && this.allowedMs > 0
  }

  hasPrimaryFor(need: PrimaryNeed): boolean {
    const { cluster, monitor } = this.context
    if (cluster.primary?.usable !== true) return false
    return need === 'read' || monitor.lastAnswerOf(cluster.primary)?.isReadOnly !== true
  }

  /** Call this when the primary has refused a write as read-only. Later writes then wait before the next poll is due. */
  async confirmReadOnly(): Promise<void> {
    const { cluster, monitor } = this.context
    if (this.limitMs === 0 || cluster.primary === undefined || !this.hasPrimaryFor('write')) return

    const poll = monitor.poll(cluster.primary)
    this.confirming = poll
    await poll
    if (this.confirming === poll) this.confirming = undefined
  }

  /** Call this when a held request has begun to wait. Ends all waits if the primary turns out to be only slow. */
  async checkLatePrimary(): Promise<void> {
    if (this.size === 0 || this.#lateCheck !== undefined || !this.isPollLate) return

    const check = new AbortController()
    this.#lateCheck = check
    const hasAnswered = await this.#isAnswering(check.signal)
    if (check.signal.aborted) return

    this.#lateCheck = undefined
    if (hasAnswered) this.noteAnswer()
  }

  /** Call this when the primary has run a statement on one of the application's connections. */
  noteAnswer(): void {
    if (!this.isPollLate) return

    this.context.cluster.primary?.health.noteSignOfLife()
    this.#answeredAt = this.#aliveAt = this.context.clock.now()
    for (const waiter of this.#waiters) waiter.end('resumed')
  }

  /**
   * Call this for any other answer, such as one inside a transaction. It disproves an outage, but releases no write, because a
   * pooler that is paused for a switchover still serves its open transactions.
   */
  noteSignOfLife(node: Node): void {
    node.health.noteSignOfLife()
    if (node === this.context.cluster.primary && this.isPollLate) this.#aliveAt = this.context.clock.now()
  }

  /** Resolves to whether a primary has come within `timeoutMs`. `false` also after {@link close}, or when `signal` aborts. */
  async wait(need: PrimaryNeed, timeoutMs: number, signal: AbortSignal | undefined): Promise<boolean> {
    const { clock } = this.context
    if (timeoutMs <= 0) {
      this.#publish('refused', 0)
      return false
    }

    const startedAt = clock.now()
    const state = await new Promise<FailoverWaitState>(resolve => {
      const end = (reached: FailoverWaitState) => {
        timer.cancel()
        signal?.removeEventListener('abort', cancel)
        this.#waiters.delete(waiter)
        if (this.size === 0) this.#abortLateCheck()
        this.#publish(reached, clock.now() - startedAt)
        resolve(reached)
      }
      const cancel = () => end('cancelled')
      const timer = clock.setTimer(() => end('timed-out'), timeoutMs, { keepAlive: true })
      const waiter = { need, end }

      signal?.addEventListener('abort', cancel)
      this.#waiters.add(waiter)
      this.#publish('waiting', 0)
    })
    return state === 'resumed'
  }

  close(): void {
    for (const waiter of this.#waiters) waiter.end('cancelled')
  }

  /** A primary that refuses a login is running. */
  get isPrimaryDown(): boolean {
    const { cluster, engine } = this.context
    return cluster.primary?.health.reachable === false && engine.isLoginRefused?.(cluster.primary.problem?.cause) !== true
  }

  /** Whether the primary counts as down although no connection to it was refused or has broken. */
  get isPollLate(): boolean {
    const { cluster, engine } = this.context
    return this.isPrimaryDown && engine.rerouteReasonOf(cluster.primary?.problem?.cause, false) !== 'unreachable'
  }

  #isRecent(answeredAt: number): boolean {
    const { clock, pollTimeoutMs } = this.context
    return clock.now() - answeredAt < TRUSTED_POLLS * pollTimeoutMs
  }

  #abortLateCheck(): void {
    this.#lateCheck?.abort()
    this.#lateCheck = undefined
  }

  #onChange(node: Node): void {
    const { cluster, engine } = this.context
    if (!this.isPollLate) this.#answeredAt = this.#aliveAt = Number.NEGATIVE_INFINITY
    if (cluster.isIncomplete) return
    if (this.limitMs > 0) this.#notePrimary()
    if (this.size === 0) return

    // A primary that refuses the monitor's login is running, and may accept the application's.
    const isRunning = node === cluster.primary && engine.isLoginRefused?.(node.problem?.cause) === true
    if (!isRunning && !cluster.writable) return
    for (const waiter of this.#waiters) {
      if (isRunning || this.hasPrimaryFor(waiter.need)) waiter.end('resumed')
    }
  }

  #notePrimary(): void {
    const { clock, cluster } = this.context
    if (this.#budgetMs === undefined && !cluster.nodes.some(node => node.health.reachable)) return

    const now = clock.now()
    this.#budgetMs = this.#budgetMs === undefined ? this.limitMs : this.#budgetAt(now)
    this.#countedAt = now

    const writer = this.hasPrimaryFor('write') ? cluster.primary?.incarnation : undefined
    if (writer !== this.#writer || cluster.writable !== this.#wasUsable) this.changes++
    this.#writer = writer
    this.#wasUsable = cluster.writable
  }

  #budgetAt(now: number): number {
    if (this.#budgetMs === undefined) return 0

    const passedMs = now - this.#countedAt
    if (this.#writer === undefined) return Math.max(0, this.#budgetMs - passedMs)
    return Math.min(this.limitMs, this.#budgetMs + passedMs)
  }

  #publish(state: FailoverWaitState, waitedMs: number): void {
    publish('tidemark:failover-wait', () => ({ db: this.context.cluster.name, state, waitedMs }))
  }
}
