/**
 * Writes the operator's log: one line when a problem begins that users feel, and one when it is over. docs/reference/errors.md
 * lists the lines.
 */

import type { Cluster } from '../cluster/cluster.ts'
import type { OperatorLog } from '../events/operator-log.ts'
import type { Node } from '../node/node.ts'
import type { Unsubscribe } from '../node/node-list.ts'
import type { Guarantee } from '../position/guarantee.ts'
import { type Ladder, rulesOf } from '../routing/ladder.ts'
import { usesPrimary } from '../routing/primary.ts'
import type { Clock } from '../time/clock.ts'
import { Outages } from './outages.ts'
import { Primaries } from './primaries.ts'
import { logProblems } from './start-checks.ts'

export class Notices {
  readonly #cluster: Cluster
  readonly #clock: Clock
  readonly #log: OperatorLog
  readonly #isRemoteRegion: boolean
  /** The last limitation that was logged for each node. One that comes and goes gets one line. */
  readonly #limitations = new WeakMap<Node, string>()
  #outages: Outages | undefined
  #stop: Unsubscribe | undefined

  /** `isRemoteRegion`: these are the servers of another region, where this process only reads. */
  constructor(cluster: Cluster, clock: Clock, log: OperatorLog, isRemoteRegion = false) {
    this.#cluster = cluster
    this.#clock = clock
    this.#log = log
    this.#isRemoteRegion = isRemoteRegion
  }

  /** Whether a problem has begun or ended too recently for a log line. Until the line is due, the nodes must be polled. */
  get isPending(): boolean {
    return this.#outages?.isPending === true
  }

  /** To be called after a time in which no node was polled, before the next answer. */
  resume(): void {
    this.#outages?.resume()
  }

  /** Logs the problems that exist at the start. Throws `ConfigurationError` when no node can be used, unless `patient`. */
  logProblems(patient: boolean): void {
    for (const node of this.#cluster.nodes) this.#logLimitation(node)
    logProblems(this.#cluster, message => this.#log.warn(message), { patient, isRemoteRegion: this.#isRemoteRegion })
  }

  /** Starts to log problems that begin or end from now on. Call it when every node was asked once, after `logProblems`. */
  start(usesReplicas = () => true, ladder: Ladder = [], guarantee?: Guarantee): void {
    const fallsBack = ladder.some(usesPrimary) && ladder.some(rung => rulesOf(rung).stuckMs !== undefined)
    const primaries = new Primaries(this.#cluster, message => this.#log.warn(message))
    const outages = new Outages(this.#cluster, this.#log, this.#isRemoteRegion, usesReplicas, fallsBack, guarantee)
    this.#outages = outages

    // No timer is needed. While requests run, nodes are asked at least every `pollIntervalMs`, and this is called after
    // each answer or failure.
    this.#stop = this.#cluster.onChange(node => {
      if (this.#cluster.isIncomplete) return
      this.#logLimitation(node)
      primaries.update(node)
      outages.update(node, this.#clock.now())
    })
  }

  #logLimitation(node: Node): void {
    const line =
      node.health.refusal === undefined
        ? node.health.limitation
        : `refuses position queries, so it is used like a plain pool: it serves every read, and no replica does. Reason: ${node.health.refusal}`
    if (line === undefined || !node.usable || this.#limitations.get(node) === line) return
    this.#limitations.set(node, line)
    this.#log.warn(`${node.id} ${line}`)
  }

  close(): void {
    this.#stop?.()
  }
}
