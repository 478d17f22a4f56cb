/** Logs what only the guarantee `latest` needs to explain: why reads fail without a primary, and why replicas are idle. */
import type { Cluster } from '../cluster/cluster.ts'
import { listen } from '../events/events.ts'
import type { Unsubscribe } from '../node/node-list.ts'
import type { Clock } from '../time/clock.ts'
import { LowOffload, type LowOffloadParts } from './low-offload.ts'

export interface LatestNoticesParts extends LowOffloadParts {
  readonly cluster: Cluster
  readonly clock: Clock
  usesReplicas(): boolean
}

export class LatestNotices {
  readonly lowOffload: LowOffload
  readonly #parts: LatestNoticesParts
  readonly #subscriptions: readonly Unsubscribe[]
  #hasLoggedOutage = false

  /** Follows the cluster and its reads from now until `close`. */
  constructor(parts: LatestNoticesParts) {
    const { cluster } = parts
    this.#parts = parts
    this.lowOffload = new LowOffload(parts)
    this.#subscriptions = [
      cluster.onChange(() => this.#update()),
      listen(cluster.name, { 'tidemark:refused': () => this.#explainFailure() }),
    ]
  }

  close(): void {
    for (const unsubscribe of this.#subscriptions) unsubscribe()
  }

  /** No timer is needed, because the servers are polled while reads run. */
  #update(): void {
    const { cluster, clock, usesReplicas } = this.#parts
    if (cluster.writable) this.#hasLoggedOutage = false

    if (usesReplicas()) this.lowOffload.update(clock.now())
    else this.lowOffload.reset()
  }

  #explainFailure(): void {
    const { cluster, log, host } = this.#parts
    const hasReplica = cluster.nodes.some(({ usable, role }) => usable && role === 'replica')
    if (cluster.writable || !hasReplica || this.#hasLoggedOutage) return
    this.#hasLoggedOutage = true

    const { primary, dispute } = cluster
    const cause = primary?.problem === undefined ? (dispute ?? 'no primary is known') : `${primary.id}: ${primary.problem.reason}`
    const staleReads = host?.isProxy ? 'SET tidemark.guarantee = eventual' : 'db.eventual'
    log.warn(
      `reads fail until there is a primary (${cause}), because with the guarantee latest only the primary knows whether a replica has every commit. Reads that may be stale can use ${staleReads}`,
    )
  }
}
