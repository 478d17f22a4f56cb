/**
 * Decides when the monitor opens a new connection to a node that answers.
 *
 * **The danger.** An address can lead to another server tomorrow: a DNS name, a Kubernetes service, a virtual IP. An open
 * connection stays with the old server, and goes on answering. The monitor would describe that server for ever, while new
 * connections reach another one.
 *
 * **The rule.** The monitor connects anew
 *
 * - at once, if another connection to the address has reached another server;
 * - after longer and longer pauses, while the node's answers make no sense: see {@link isInDoubt};
 * - after the same pauses, while a balanced address has led it to the primary, or to a server that is far behind or has a skewed clock;
 * - before a write is refused for want of a primary (`Monitor.reconnect`).
 *
 * While all is well, it keeps its connection. The pauses are partly random: all processes see a failover at once.
 */

import { reachesSkewedServer } from '../node/clock-skew.ts'
import { isUnfit } from '../node/known-servers.ts'
import type { Node } from '../node/node.ts'
import type { Observation } from '../position/timeline.ts'
import type { Clock } from '../time/clock.ts'
import type { Cluster } from './cluster.ts'

const SHORTEST_PAUSE_MS = 250
/** The longest pause while no server takes writes, and while only replica reads are missed. */
const LONGEST_WITHOUT_WRITES_MS = 4_000
const LONGEST_PAUSE_MS = 15_000

export class Renewal {
  readonly #node: Node
  readonly #cluster: Cluster
  readonly #clock: Clock
  #renewedAt = Number.NEGATIVE_INFINITY
  /** When the present pause began. `undefined`: the node's answers make sense. */
  #since: number | undefined
  #pauseMs = SHORTEST_PAUSE_MS
  /** The share of each pause that this process waits. */
  #share: number | undefined

  constructor(node: Node, cluster: Cluster, clock: Clock) {
    this.#node = node
    this.#cluster = cluster
    this.#clock = clock
  }

  /** Whether the next poll needs a new connection. Call it once for each poll. `last`: the answer to the previous one. */
  isDue(last: Observation | undefined): boolean {
    const node = this.#node
    // Without an answer there is no connection to keep.
    if (last === undefined) return false
    if (last.incarnation !== node.incarnation && !node.balanced) return true

    const { primary } = this.#cluster
    // If another system answers at the primary's address, the other addresses may have moved with it.
    const isMissing = primary === undefined || (primary.health.reachable && !primary.usable)
    const takesNoWrites = !node.balanced && (isMissing || (node === primary && last.isReadOnly === true))
    const isMisled = node.balanced ? this.#isOnUnfitServer(last) : isInDoubt(node, this.#cluster)
    if (!takesNoWrites && !isMisled) {
      this.#since = undefined
      this.#pauseMs = SHORTEST_PAUSE_MS
      return false
    }

    const now = this.#clock.now()
    this.#since ??= now
    this.#share ??= 0.5 + this.#clock.random() / 2
    this.#pauseMs = Math.min(this.#pauseMs, takesNoWrites ? LONGEST_WITHOUT_WRITES_MS : LONGEST_PAUSE_MS)
    if (now - this.#since < this.#pauseMs * this.#share) return false

    this.#since = this.#renewedAt = now
    this.#pauseMs *= 2
    return true
  }

  /** Whether a refused write may cause a new connection now. Many such writes cause only a few connections. */
  takeTurn(): boolean {
    const now = this.#clock.now()
    if (!this.#node.health.reachable || this.#node.balanced || now - this.#renewedAt < SHORTEST_PAUSE_MS) return false
    this.#renewedAt = now
    return true
  }

  #isOnUnfitServer(last: Observation): boolean {
    const { primary, lagLimits } = this.#cluster
    const server = this.#node.servers.get(last.incarnation)
    return isUnfit(server, lagLimits.maxLagMs) || reachesSkewedServer(this.#node, primary, this.#clock.now(), last)
  }
}

/** Whether the node answers and is refused, or another address leads to its server, too. Either address may have moved. */
function isInDoubt(node: Node, { nodes }: Cluster): boolean {
  return !node.usable || nodes.some(other => other.twinOf === node)
}
