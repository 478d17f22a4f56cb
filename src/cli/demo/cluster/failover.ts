/** The demo's failover: kills the primary, promotes a replica, and brings the old primary back. The page shows each step. */

import { setTimeout as sleep } from 'node:timers/promises'
import type { Cluster } from '../../../testing/index.ts'
import { receivedByReplicas } from '../../../verify/targets/most-advanced-replica.ts'
import { serverName } from './server-name.ts'

/**
 * After the demo has killed the primary, it waits this long before it promotes a replica. A real cluster manager
 * needs at least this long to notice that the primary is gone.
 */
const NOTICED_AFTER_MS = 1_000

export interface FailoverState {
  readonly promotions: number
  /** Why no replica can be promoted now. `null`: a promotion is possible. */
  readonly blocked: string | null
  /** The last promotion in one sentence. `null` before the first one. */
  readonly story: string | null
}

interface Promotion {
  /** One sentence for the demo's page. */
  readonly story: string
  /** The replicas that need a new copy. */
  readonly stopped: readonly string[]
}

export class Failover {
  readonly #cluster: Cluster
  /** Called when the old primary is back as a standby, to make it lag like the other replicas. */
  readonly #onStandby: (node: string) => Promise<void>
  #promotions = 0
  #step: 'none' | 'promoting' | 'rejoining' = 'none'
  #story: string | null = null
  #promoted: Promise<unknown> = Promise.resolve()
  #ended: Promise<void> = Promise.resolve()

  constructor(cluster: Cluster, onStandby: (node: string) => Promise<void>) {
    this.#cluster = cluster
    this.#onStandby = onStandby
  }

  get state(): FailoverState {
    return { promotions: this.#promotions, blocked: this.#blocked(), story: this.#story }
  }

  /** Resolves when no promotion is running. Never rejects. */
  get promoted(): Promise<unknown> {
    return this.#promoted
  }

  /** Resolves when no promotion is running, and no old primary is coming back as a standby. Never rejects. */
  get ended(): Promise<void> {
    return this.#ended
  }

  get isUnderWay(): boolean {
    return this.#step !== 'none'
  }

  /** The running replicas. */
  get standbys(): string[] {
    return this.#cluster.replicas.filter(node => this.#cluster.isRunning(node))
  }

  /**
   * Begins a failover, which {@link promote} must end. Resolves to the replicas that have received the most of the log. Call it only
   * while `state.blocked` is `null`.
   */
  async killPrimary(): Promise<string[]> {
    const old = this.#cluster.primary
    this.#step = 'promoting'
    this.#story = `“${serverName(this.#cluster, old)}” was killed. There is no primary until a replica is promoted.`

    // An earlier promotion may have failed after it killed the primary.
    if (this.#cluster.isRunning(old)) await this.#cluster.kill(old)
    await sleep(NOTICED_AFTER_MS)
    const all = await receivedByReplicas(this.#cluster)
    return all.filter(one => all.every(other => other.received <= one.received)).map(({ node }) => node)
  }

  /**
   * Promotes the `chosen` replica. Call it right after {@link killPrimary}, without waiting for that. Resolves when the new primary
   * takes writes. The old primary comes back as a standby after that.
   */
  async promote(chosen: Promise<string>, onError: (message: string, error: unknown) => void): Promise<void> {
    const old = this.#cluster.primary
    const promoting = this.#failOver(old, chosen)
    this.#promoted = promoting.catch(() => {})
    this.#ended = promoting.then(
      promotion => this.#bringBack(old, promotion, onError),
      () => {},
    )
    await promoting
  }

  #blocked(): string | null {
    if (this.#step === 'promoting') return 'A replica is being promoted.'
    if (this.#step === 'rejoining') return 'The old primary is coming back as a standby.'
    if (this.standbys.length > 0) return null
    return 'No replica is left to promote, and the primary serves all reads. Restart a replica first.'
  }

  async #failOver(old: string, chosen: Promise<string>): Promise<Promotion> {
    const oldName = serverName(this.#cluster, old)
    const startedAt = performance.now()
    try {
      const next = await chosen
      const stopped = await this.#stopAheadOf(next)
      await this.#cluster.promote(next)
      this.#promotions++
      const seconds = ((performance.now() - startedAt) / 1_000).toFixed(1)
      const story = `“${oldName}” was killed and “${serverName(this.#cluster, next)}” promoted: no primary for ${seconds} s.`
      return { story, stopped }
    } catch (error) {
      this.#step = 'none'
      this.#story = `“${oldName}” was killed, but no replica could be promoted. The demo’s terminal has the error. Try again.`
      throw error
    }
  }

  /** A replica that has more of the log than the new primary could not follow it. Returns those that it has stopped. */
  async #stopAheadOf(next: string): Promise<string[]> {
    const all = await receivedByReplicas(this.#cluster)
    const { received } = all.find(({ node }) => node === next)!
    const ahead = all.filter(each => each.received > received).map(({ node }) => node)
    await Promise.all(ahead.map(node => this.#cluster.kill(node)))
    return ahead
  }

  async #bringBack(
    old: string,
    { story, stopped }: Promotion,
    onError: (message: string, error: unknown) => void,
  ): Promise<void> {
    const oldName = serverName(this.#cluster, old)
    try {
      this.#step = 'rejoining'
      this.#story = story
      for (const node of [...stopped, old]) {
        await this.#cluster.rejoin(node)
        await this.#onStandby(node)
      }
      this.#story = `${story} “${oldName}” is back as a standby.`
    } catch (error) {
      this.#story = `${story} “${oldName}” could not be brought back, so there is one replica fewer.`
      onError(`${oldName} could not be brought back`, error)
    } finally {
      this.#step = 'none'
    }
  }
}
