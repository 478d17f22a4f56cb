/**
 * Spreads the connections to a new primary over time, so that the processes of an application do not all connect at
 * once.
 *
 * **The danger.** All processes hear of a failover within the same tenth of a second, and all have requests that wait
 * for a connection. A thousand processes then open thousands of connections at once. Each one costs the server a
 * process of its own and the check of a password.
 *
 * **What is done.** Each process picks a random moment within {@link SPREAD_MS} after it has heard of the new
 * primary. Until that moment it opens no connections to that server. If it has some from the server's time as a
 * replica, it uses them at once.
 */

import type { Node } from '../node/node.ts'
import type { Unsubscribe } from '../node/node-list.ts'
import type { Clock } from '../time/clock.ts'
import type { Cluster } from './cluster.ts'

/**
 * After a failover, a process waits at most this long before it opens connections to the new primary. On average it
 * waits half as long.
 */
export const SPREAD_MS = 500

export class StaggeredStart {
  readonly #clock: Clock
  #opensAt = Number.NEGATIVE_INFINITY
  /** Ends listening to the cluster. */
  readonly stop: Unsubscribe

  constructor(node: Node, cluster: Cluster, clock: Clock) {
    this.#clock = clock
    /** The incarnation of the last primary. */
    let last: string | undefined
    this.stop = cluster.onChange(() => {
      const { primary } = cluster
      if (!primary?.usable || primary.incarnation === last) return
      // Without an earlier primary the process has just started, and processes do not all start at once.
      if (primary === node && last !== undefined) this.#opensAt = clock.now() + clock.random() * SPREAD_MS
      last = primary.incarnation
    })
  }

  /** Milliseconds until this process may open connections to the node. 0, except just after a failover. */
  get pauseMs(): number {
    return Math.max(0, this.#opensAt - this.#clock.now())
  }
}
