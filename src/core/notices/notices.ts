/**
 * Writes the operator's log: one line when a problem begins that users feel, and one when it is over. docs/reference/errors.md
 * lists the lines.
 */

import type { Cluster } from '../cluster/cluster.ts'
import { listen } from '../events/events.ts'
import type { OperatorLog } from '../events/operator-log.ts'
import type { Node } from '../node/node.ts'
import type { Unsubscribe } from '../node/node-list.ts'
import type { Guarantee } from '../position/guarantee.ts'
import { type Ladder, rulesOf } from '../routing/ladder.ts'
import { usesPrimary } from '../routing/primary.ts'
import type { Clock } from '../time/clock.ts'
import { LostWrites } from './lost-writes.ts'
import { Outages } from './outages.ts'
import { Primaries } from './primaries.ts'
import { logProblems } from './start-checks.ts'

const CLOCKS_DIFFER =
  "tokens seem to come from the future, so the clocks of the application's hosts differ by more than a minute. Synchronize them with NTP"
/** The pause between two log lines about clocks. Milliseconds. */
const CLOCKS_PAUSE_MS = 3_600_000

export class Notices {
  readonly lostWrites: LostWrites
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
    this.lostWrites = new LostWrites(cluster, clock, message => log.warn(message))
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
    const stopLooking = this.#cluster.onChange(node => {
      if (this.#cluster.isIncomplete) return
      const now = this.#clock.now()
      this.#logLimitation(node)
      primaries.update(node)
      outages.update(node, now)
      this.lostWrites.update(now)
    })

    const stopListening = listen(this.#cluster.name, {
      'tidemark:token-rejected': ({ reason }) => {
        if (reason === 'from-the-future') this.#log.every(CLOCKS_PAUSE_MS, 'clock-skew', CLOCKS_DIFFER)
      },
    })

    this.#stop = () => {
      stopLooking()
      stopListening()
    }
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

  /** Stops, and logs the lost writes that were counted but not logged yet. */
  close(): void {
    this.#stop?.()
    this.lostWrites.flush()
  }
}
