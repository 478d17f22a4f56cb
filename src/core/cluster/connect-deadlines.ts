/**
 * Decides how long a request waits for a connection to one server.
 *
 * When a replica is late, the read moves on. When the primary is late, the request would fail, where a plain pool waits.
 * So the default limit does not bind the primary. The wait still ends when the server refuses, when another server takes
 * over, and when the pool closes. A limit that the user has set binds every server.
 */

import type { Node } from '../node/node.ts'
import type { Clock, Timer } from '../time/clock.ts'
import { setDeadline } from '../time/deadline.ts'
import type { Cluster } from './cluster.ts'

export interface ConnectLimit {
  readonly timeoutMs: number
  /** Whether the limit binds the primary, too. */
  readonly isStrict: boolean
}

export class ConnectDeadlines {
  readonly #node: Node
  readonly #cluster: Cluster
  readonly #clock: Clock
  readonly #limit: ConnectLimit
  #isClosed = false
  #loggedAt = Number.NEGATIVE_INFINITY

  constructor(node: Node, cluster: Cluster, clock: Clock, limit: ConnectLimit) {
    this.#node = node
    this.#cluster = cluster
    this.#clock = clock
    this.#limit = limit
  }

  /** For the wait until a connection is free. `timeoutMs`: the pool's own limit. */
  forQueue(onLate: () => void, timeoutMs = this.#limit.timeoutMs): Timer {
    return this.#set(onLate, timeoutMs, undefined, true)
  }

  /** For opening or checking a connection. If the address leads to a new server, the old one must not hold the pool's places. */
  forOpening(onLate: () => void): Timer {
    return this.#set(onLate, this.#limit.timeoutMs, this.#node.incarnation, false)
  }

  close(): void {
    this.#isClosed = true
  }

  #set(onLate: () => void, timeoutMs: number, incarnation: string | undefined, keepAlive: boolean): Timer {
    if (this.#limit.isStrict) return this.#clock.setTimer(onLate, timeoutMs, { keepAlive })
    const onDue = () => {
      const isOtherServer = incarnation !== undefined && incarnation !== this.#node.incarnation
      if (this.#isClosed || this.#node !== this.#cluster.primary || isOtherServer) return onLate()
      timer = setDeadline(this.#clock, onDue, timeoutMs, { keepAlive })
      if (this.#clock.now() - this.#loggedAt < timeoutMs) return
      this.#loggedAt = this.#clock.now()
      this.#cluster.onLongWait(timeoutMs)
    }
    let timer = setDeadline(this.#clock, onDue, timeoutMs, { keepAlive })
    return { cancel: () => timer.cancel() }
  }
}
