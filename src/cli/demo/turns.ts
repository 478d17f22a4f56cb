/**
 * Tracks which policy has its turn, and hands the photos over when the turn passes.
 *
 * Commit wait has a cluster of its own, so the next policy may lack the latest photos. Copying them to its primary is not enough:
 * its replicas lag, and no token or commit wait covers a photo that was posted under another policy. So every turn begins with
 * all photos on all servers. Posts wait meanwhile, because one that finished after the copy would stay behind.
 */
import type { Backend } from './backend.js'
import type { PolicyName } from './scoreboard.js'

export class Turns {
  readonly #backend: Backend
  readonly #requests = new Set<Promise<unknown>>()
  #current: PolicyName
  /** The last requested change of the turn. Never rejects. */
  #passing: Promise<unknown> = Promise.resolve()
  /** The handover in flight. Never rejects. */
  #handover: Promise<unknown> | undefined

  constructor(backend: Backend) {
    this.#backend = backend
    this.#current = backend.policies[0]!.name
  }

  get current(): PolicyName {
    return this.#current
  }

  /** Resolves when `next` has its turn, which is after any failover in flight. If it rejects, the turn has not passed. */
  passTo(next: PolicyName): Promise<void> {
    const passed = this.#passing.then(() => this.#pass(next))
    this.#passing = passed.catch(() => {})
    return passed
  }

  /** Runs a request that changes the clusters, such as a post, while no handover is in flight. The next handover waits for it. */
  async betweenHandovers(request: () => unknown): Promise<void> {
    while (this.#handover !== undefined) await this.#handover

    const running = Promise.resolve(request())
    this.#requests.add(running)
    await running.finally(() => this.#requests.delete(running))
  }

  /** Resolves when all requested changes of the turn have ended. Never rejects. */
  async settled(): Promise<void> {
    await this.#passing
  }

  async #pass(next: PolicyName): Promise<void> {
    if (next === this.#current) return
    // The handover waits for this too, but posts need not be held for a whole failover.
    await this.#backend.settled()

    const handover = this.#handOver(next).finally(() => {
      this.#handover = undefined
    })
    this.#handover = handover.catch(() => {})
    await handover
  }

  async #handOver(next: PolicyName): Promise<void> {
    await Promise.allSettled(this.#requests)
    await this.#backend.settled()

    const [from, to] = [this.#backend.clusterOf(this.#current), this.#backend.clusterOf(next)]
    if (to !== from) await to.copyPhotosFrom(from)
    await to.catchUp()
    this.#current = next
  }
}
