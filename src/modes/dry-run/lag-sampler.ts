/**
 * Measures a replication lag that is shorter than the poll interval.
 *
 * **The problem.** In a dry run, a process that does not write learns the primary's position only from its polls, every 500 ms.
 * A replica that lags by 400 ms has often reached that position by its own next poll. It then seems to have no lag, although it
 * could serve no read with commit wait.
 *
 * **The method.** Take a position when the primary has just reported it. Poll the replicas after each of a few delays, until one
 * has that position. The lag exceeds the last delay at which all of them lacked it.
 *
 * **With `latest`,** the moment matters too, because reads often follow a commit closely. So a few random reads per second poll
 * the primary, and measure how long they would have waited. The other reads take the last such result for their own. A sample
 * lasts as long as the costliest read so far may wait (`routing/read-cost.ts`), and ends as soon as a replica has the position.
 */
import type { Cluster } from '../../core/cluster/cluster.ts'
import type { Monitor } from '../../core/cluster/monitor.ts'
import { inBackground } from '../../core/context/in-background.ts'
import type { Node } from '../../core/node/node.ts'
import { Position } from '../../core/position/position.ts'
import { isReadable } from '../../core/routing/pick-replica.ts'
import { LATEST_WAIT_MS } from '../../core/routing/wait-allowance.ts'
import type { Clock, Timer } from '../../core/time/clock.ts'

/** The regular polls reveal a longer lag. */
const MAX_DELAY_MS = 500
/** The lags that the dry run's result distinguishes. */
const DELAYS_MS = [LATEST_WAIT_MS, 100, 200, MAX_DELAY_MS]
/** A read waits only if the poll that ends its wait is also expected within {@link LATEST_WAIT_MS}. */
const LATEST_DELAYS_MS = [0, 2, 4, 6, 8]
/** Beyond those, each delay is this much longer than the one before. */
const DELAY_GROWTH = 1.3
const SAMPLED_READS_PER_SECOND = 4

export interface LagSamplerParts {
  readonly cluster: Cluster
  readonly clock: Clock
  readonly monitor: Monitor
  readonly commitWaitMs: number | undefined
}

export class LagSampler {
  readonly #parts: LagSamplerParts
  readonly #delaysMs: readonly number[]
  readonly #unsubscribe: () => void
  #state: 'idle' | 'requested' | 'sampling' | 'closed' = 'idle'
  readonly #timers = new Set<Timer>()
  #lastMs = 0
  #previousMs = 0
  #latestWaitMs = 0
  #latestDelaysMs: readonly number[] = LATEST_DELAYS_MS
  /** The number of reads with `latest` in about the last second. Each counts less as it ages. */
  #recentReads = 0
  #lastReadAt = Number.NEGATIVE_INFINITY

  constructor(parts: LagSamplerParts) {
    const boundMs = Math.min(parts.commitWaitMs ?? MAX_DELAY_MS, MAX_DELAY_MS)
    this.#parts = parts
    this.#delaysMs = [...new Set([...DELAYS_MS, boundMs])].sort((a, b) => a - b)
    this.#unsubscribe = parts.cluster.onChange(node => {
      if (this.#state === 'requested' && node === parts.cluster.primary) void inBackground(() => this.#sample(node))
    })
  }

  /** A lower bound of the freshest replica's lag. It takes two samples, since one may have met a quiet primary's only write. */
  get lagMs(): number {
    return Math.min(this.#lastMs, this.#previousMs)
  }

  /** Call it once for a read with `latest`, with the wait that its cost allows. Returns how long it would probably wait. */
  drawLatestWaitMs(ownWaitMs: number): number {
    const { clock, cluster, monitor } = this.#parts
    this.#extendDelays(ownWaitMs + LATEST_DELAYS_MS.at(-1)!)

    const now = clock.now()
    this.#recentReads = this.#recentReads * Math.exp((this.#lastReadAt - now) / 1_000) + 1
    this.#lastReadAt = now

    const { primary } = cluster
    const isSampled = clock.random() * this.#recentReads < SAMPLED_READS_PER_SECOND
    if (isSampled && primary?.usable && !monitor.isResting) void inBackground(() => this.#sampleRead(primary))
    return this.#latestWaitMs
  }

  /** Takes a sample at the primary's next answer. */
  request(): void {
    if (this.#state === 'idle') this.#state = 'requested'
  }

  close(): void {
    this.#state = 'closed'
    this.#unsubscribe()
    for (const timer of this.#timers) timer.cancel()
  }

  #extendDelays(longestMs: number): void {
    const nextMs = () => Math.ceil(this.#latestDelaysMs.at(-1)! * DELAY_GROWTH)
    while (nextMs() <= longestMs) this.#latestDelaysMs = [...this.#latestDelaysMs, nextMs()]
  }

  async #sample(primary: Node): Promise<void> {
    const position = this.#replicablePosition(primary)
    if (position === undefined) return

    this.#state = 'sampling'
    const missed = await this.#countMisses(position, this.#delaysMs)
    this.#previousMs = this.#lastMs
    this.#lastMs = missed === 0 ? 0 : this.#delaysMs[missed - 1]! + 1
    if (this.#state === 'sampling') this.#state = 'idle'
  }

  /** PostgreSQL sends only WAL that it has flushed, and can keep the rest for seconds. That is no lag. */
  #replicablePosition(primary: Node): Position | undefined {
    const { cluster, monitor } = this.#parts
    const flushed = monitor.lastAnswerOf(primary)?.flushed
    return flushed === undefined || cluster.timeline === undefined
      ? cluster.polledPosition
      : Position.at(cluster.timeline, flushed)
  }

  async #sampleRead(primary: Node): Promise<void> {
    await this.#parts.monitor.poll(primary)
    const position = this.#replicablePosition(primary)
    if (position === undefined || this.#state === 'closed') return

    const delaysMs = this.#latestDelaysMs
    const missed = await this.#countMisses(position, delaysMs)
    this.#latestWaitMs = delaysMs[missed] ?? Number.POSITIVE_INFINITY
  }

  /** At how many of the delays, from the first on, every replica still lacks `position`. */
  async #countMisses(position: Position, delaysMs: readonly number[]): Promise<number> {
    const { clock, cluster, monitor } = this.#parts
    const startedAt = clock.now()
    const replicas = cluster.nodes.filter(node => isReadable(node, undefined))
    const lacksIt = (node: Node) => this.#lacks(node, position)
    if (replicas.length === 0 || !replicas.every(lacksIt)) return 0

    let missed = 0
    for (const delayMs of delaysMs) {
      await this.#sleepUntil(startedAt + delayMs)
      // A resting monitor must poll all nodes or none.
      if (monitor.isResting) break

      await Promise.all(replicas.map(node => monitor.poll(node)))
      if (this.#state === 'closed' || !replicas.every(lacksIt)) break
      missed++
    }
    return missed
  }

  #lacks(replica: Node, position: Position): boolean {
    const { cluster, monitor } = this.#parts
    // The answers of a balanced address come from several servers, so they prove no lag.
    if (replica.balanced || cluster.appliedOn(replica)?.includes(position) !== false) return false

    // A large open transaction has whole pages flushed, which may end within a record. No replica can apply that one yet.
    const tornAt = monitor.lastAnswerOf(replica)?.tornAt
    return tornAt === undefined || position.entries.some(({ offset }) => offset > tornAt)
  }

  #sleepUntil(time: number): Promise<void> {
    const { clock } = this.#parts
    return new Promise(resolve => {
      const wake = () => {
        this.#timers.delete(timer)
        resolve()
      }
      const timer = clock.setTimer(wake, Math.max(0, time - clock.now()))
      this.#timers.add(timer)
    })
  }
}
