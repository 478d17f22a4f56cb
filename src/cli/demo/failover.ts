/** The demo's failover: kills the primary, promotes a replica, and brings the old primary back. The page shows each step. */

import { setTimeout as sleep } from 'node:timers/promises'
import type { Cluster } from '../../testing/index.js'
import { mostAdvancedReplica } from '../../verify/most-advanced-replica.js'
import { serverName } from './server-name.js'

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
   * Kills the primary and promotes a replica. Resolves when the new primary takes writes. The old primary comes back as a
   * standby after that. Call it only while `state.blocked` is `null`.
   */
  async promote(onError: (message: string, error: unknown) => void): Promise<void> {
    const old = this.#cluster.primary
    const promoting = this.#failOver(old)
    this.#promoted = promoting.catch(() => {})
    this.#ended = promoting.then(
      story => this.#bringBack(old, story, onError),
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

  /** Kills the primary and promotes a replica. Returns a sentence about this failover, for the demo's page. */
  async #failOver(old: string): Promise<string> {
    const oldName = serverName(this.#cluster, old)
    this.#step = 'promoting'
    this.#story = `“${oldName}” was killed. There is no primary until a replica is promoted.`
    const startedAt = performance.now()
    try {
      // An earlier promotion may have failed after it killed the primary.
      if (this.#cluster.isRunning(old)) await this.#cluster.kill(old)
      await sleep(NOTICED_AFTER_MS)
      const next = await mostAdvancedReplica(this.#cluster)
      await this.#cluster.promote(next)
      this.#promotions++
      const seconds = ((performance.now() - startedAt) / 1_000).toFixed(1)
      return `“${oldName}” was killed and “${serverName(this.#cluster, next)}” promoted: no primary for ${seconds} s.`
    } catch (error) {
      this.#step = 'none'
      this.#story = `“${oldName}” was killed, but no replica could be promoted. The demo’s terminal has the error. Try again.`
      throw error
    }
  }

  async #bringBack(old: string, story: string, onError: (message: string, error: unknown) => void): Promise<void> {
    const oldName = serverName(this.#cluster, old)
    try {
      this.#step = 'rejoining'
      this.#story = story
      await this.#cluster.rejoin(old)
      await this.#onStandby(old)
      this.#story = `${story} “${oldName}” is back as a standby.`
    } catch (error) {
      this.#story = `${story} “${oldName}” could not be brought back, so there is one replica fewer.`
      onError(`${oldName} could not be brought back`, error)
    } finally {
      this.#step = 'none'
    }
  }
}
