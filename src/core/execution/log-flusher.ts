/**
 * Has the primary flush its log when somebody needs a position that is not on disk.
 *
 * **The gap.** A position is the end of the log in memory, but replicas get only what is flushed. No flush follows an
 * asynchronous commit, a failed write, NOTIFY, a write to a temporary table, or a change in anybody's open transaction.
 * On a quiet primary, a wait for such a position would run into its limit, and a healthy replica would get the blame.
 *
 * **Why not wait for the flushed position?** It includes a synchronous commit. But any function can make its commit
 * asynchronous, and a write that changes nothing may tell of somebody else's asynchronous commit. So positions stay as they
 * are. A flush only saves time, and no guarantee rests on it.
 *
 * **Flushes are shared and limited.** One is under way at a time. On a busy primary the next commit flushes anyway, so
 * each position first gets a moment for that. The moment shrinks while nobody else flushes.
 */

import { inBackground } from '../context/in-background.ts'
import type { EngineNode, Lease } from '../engine/engine.ts'
import { describeError } from '../support/describe-error.ts'
import type { Timer } from '../time/clock.ts'
import type { ExecutionContext } from './execution-context.ts'

/** The range of the delay for a position that a caller waits for. */
const MIN_DELAY_MS = 1
const MAX_DELAY_MS = 8
/** The delay for a position that only later reads will need. */
const UNAWAITED_DELAY_MS = 20
const TIMEOUT_MS = 5_000
/** The pause after failures in a row. The last one repeats, and is told in the log. */
const RETRY_PAUSES_MS = [0, 100, 1_000, 10_000]

type Context = Pick<ExecutionContext<Lease, EngineNode>, 'clock' | 'cluster' | 'nodes' | 'monitor' | 'warn'>

/** The positions that were wanted since the last flush began. Only the `first` has had its whole delay at `dueAt`. */
interface Wanted {
  readonly timeline: string
  readonly first: bigint
  greatest: bigint
  isAwaited: boolean
  dueAt: number
}

export class LogFlusher {
  readonly #context: Context
  #wanted: Wanted | undefined
  #timer: Timer | undefined
  #isFlushing = false
  #delayMs = MIN_DELAY_MS
  #failures = 0
  #retryAt = Number.NEGATIVE_INFINITY

  constructor(context: Context) {
    this.#context = context
  }

  /** Sees to it that replicas can get this position soon. `isAwaited`: a caller waits for it now. */
  readonly want = (timeline: string, offset: bigint, isAwaited: boolean): void => {
    if (this.#primaryToFlush(timeline, offset) === undefined) return
    if (this.#wanted?.timeline !== timeline)
      this.#wanted = { timeline, first: offset, greatest: offset, isAwaited, dueAt: Number.POSITIVE_INFINITY }
    const wanted = this.#wanted
    if (offset > wanted.greatest) wanted.greatest = offset
    wanted.isAwaited ||= isAwaited
    const dueAt = this.#context.clock.now() + (isAwaited ? this.#delayMs : UNAWAITED_DELAY_MS)
    if (dueAt >= wanted.dueAt) return
    wanted.dueAt = dueAt
    this.#schedule()
  }

  /** `undefined`: the position is known to be flushed, or a flush would help no replica. */
  #primaryToFlush(timeline: string, offset: bigint): EngineNode | undefined {
    const { cluster, nodes, monitor } = this.#context
    const target = cluster.writable && timeline === cluster.timeline ? nodes.get(cluster.primary!) : undefined
    if (target?.flush === undefined || monitor.isStopped || target.isFlushed?.(offset)) return undefined
    const replicas = cluster.nodes.filter(node => node.role === 'replica' && node.usable)
    return replicas.length === 0 || replicas.some(node => node.position.hasApplied(timeline, offset)) ? undefined : target
  }

  #schedule(): void {
    if (this.#isFlushing || this.#wanted === undefined) return
    const { clock } = this.#context
    const delayMs = Math.max(0, Math.max(this.#wanted.dueAt, this.#retryAt) - clock.now())
    this.#timer?.cancel()
    this.#timer = inBackground(() => clock.setTimer(() => void this.#flush(), delayMs))
  }

  async #flush(): Promise<void> {
    const { timeline, first, greatest, isAwaited } = this.#wanted!
    const target = this.#primaryToFlush(timeline, first)
    this.#wanted = undefined
    this.#isFlushing = true
    try {
      const wasNeeded = await target?.flush?.(first, TIMEOUT_MS)
      if (target !== undefined) this.#failures = 0
      this.#delayMs = wasNeeded ? Math.max(MIN_DELAY_MS, this.#delayMs / 2) : MAX_DELAY_MS
      if (!wasNeeded && greatest > first) this.want(timeline, greatest, isAwaited)
    } catch (error) {
      this.#failed(error)
      this.want(timeline, greatest, isAwaited)
    }

    this.#isFlushing = false
    this.#schedule()
  }

  #failed(error: unknown): void {
    const { clock, monitor, warn } = this.#context
    this.#retryAt = clock.now() + RETRY_PAUSES_MS[Math.min(this.#failures++, RETRY_PAUSES_MS.length - 1)]!
    if (this.#failures !== RETRY_PAUSES_MS.length || monitor.isStopped) return
    warn(`the primary does not flush its log on request (${describeError(error)}). While it is quiet, replicas may seem to lag`)
  }
}
