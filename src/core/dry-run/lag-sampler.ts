/**
 * Measures a replication lag that is shorter than the poll interval, without any query to the primary.
 *
 * **The problem.** In a dry run, a process that does not write learns the primary's position only from its polls, every 500 ms.
 * A replica that lags by 400 ms has often reached that position by its own next poll. It then seems to have no lag, although it
 * could serve no read with commit wait.
 *
 * **The method.** Take a position when the primary has just reported it. Poll the replicas after each of a few delays, until one
 * has that position. The lag exceeds the last delay at which all of them lacked it.
 */
import type { Cluster } from '../cluster/cluster.js'
import type { Monitor } from '../cluster/monitor.js'
import type { Node } from '../node/node.js'
import { Position } from '../position/position.js'
import { isReadable } from '../routing/pick-replica.js'
import { LATEST_WAIT_MS } from '../routing/wait-allowance.js'
import type { Clock, Timer } from '../support/clock.js'
import { inBackground } from '../support/in-background.js'

/** The regular polls reveal a longer lag. */
const MAX_DELAY_MS = 500
/** The waits of `latest`, and the lags that the dry run's result distinguishes. */
const DELAYS_MS = [0, 2, 5, LATEST_WAIT_MS, 100, 200, MAX_DELAY_MS]

export interface LagSamplerParts {
  readonly cluster: Cluster
  readonly clock: Clock
  readonly monitor: Monitor
  readonly commitWaitMs: number | undefined
}

export class LagSampler {
  /**
   * How long a read with the guarantee `latest` would have waited for a replica at the last sample. Samples fall at moments that
   * have nothing to do with commits, so over time they meet a replica that is behind as often as reads would.
   */
  latestWaitMs = 0
  readonly #parts: LagSamplerParts
  readonly #delaysMs: readonly number[]
  readonly #unsubscribe: () => void
  #state: 'idle' | 'requested' | 'sampling' | 'closed' = 'idle'
  #timer: Timer | undefined
  #lastMs = 0
  #previousMs = 0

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

  /** Takes a sample at the primary's next answer. */
  request(): void {
    if (this.#state === 'idle') this.#state = 'requested'
  }

  close(): void {
    this.#state = 'closed'
    this.#unsubscribe()
    this.#timer?.cancel()
  }

  async #sample(primary: Node): Promise<void> {
    const position = this.#replicablePosition(primary)
    if (position === undefined) return

    this.#state = 'sampling'
    const lagMs = await this.#measure(position)
    this.#previousMs = this.#lastMs
    this.#lastMs = lagMs
    if (this.#state === 'sampling') this.#state = 'idle'
  }

  /** PostgreSQL sends only WAL that it has flushed, and can keep the rest for seconds. That is no lag. */
  #replicablePosition(primary: Node): Position | undefined {
    const { cluster, monitor } = this.#parts
    const flushed = monitor.lastAnswerOf(primary)?.flushed
    return flushed === undefined || cluster.lineage === undefined ? cluster.polledPosition : Position.at(cluster.lineage, flushed)
  }

  async #measure(position: Position): Promise<number> {
    const { clock, cluster, monitor } = this.#parts
    const startedAt = clock.now()
    const replicas = cluster.nodes.filter(node => isReadable(node, undefined))
    // The answers of a balanced address come from several servers, so they prove no lag.
    const lacksIt = (node: Node) => !node.balanced && cluster.appliedOn(node)?.includes(position) === false

    let lagMs = 0
    let waitMs = 0
    for (const delayMs of this.#delaysMs) {
      if (replicas.length === 0 || !replicas.every(lacksIt)) break
      waitMs = delayMs
      if (delayMs > LATEST_WAIT_MS) this.latestWaitMs = waitMs
      await this.#sleepUntil(startedAt + delayMs)
      // A resting monitor must poll all nodes or none.
      if (monitor.isResting) break

      await Promise.all(replicas.map(node => monitor.poll(node)))
      if (this.#state === 'closed' || !replicas.every(lacksIt)) break
      lagMs = delayMs + 1
    }

    this.latestWaitMs = waitMs
    return lagMs
  }

  #sleepUntil(time: number): Promise<void> {
    const { clock } = this.#parts
    return new Promise(resolve => {
      this.#timer = clock.setTimer(resolve, Math.max(0, time - clock.now()))
    })
  }
}
