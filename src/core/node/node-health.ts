/** Whether a node answers, and how quickly. `Cluster` reports each answer and each failure, unless a method names another caller. */

import type { Observation } from '../position/timeline.ts'
import { movingAverage } from './moving-average.ts'
import { recentLeast } from './recent-least.ts'

export class NodeHealth {
  /** Whether the node responded to the last position query. */
  reachable = false
  /** When this process sent the last position query that the node responded to, on this process's monotonic clock. */
  observedAt = Number.NEGATIVE_INFINITY
  /** How long the node takes to answer the position query, in milliseconds (a moving average). Infinity until measured. */
  latencyMs = Number.POSITIVE_INFINITY
  /** The same without the delays of this process: the least recent time. */
  leastLatencyMs = Number.POSITIVE_INFINITY
  /** The server's reason, if it refuses the position queries. */
  refusal: string | undefined
  /** How many position queries the node has left unanswered in a row. An answer from another database system counts as none. */
  unanswered = 0
  /** How many polls the primary has missed since it last answered anything at all. */
  silentPolls = 0
  /** Whether the primary misses its polls, but its address is not known to be dead. */
  isOnlySlow = false
  /** Whether the monitor has begun to connect, and no TCP handshake has completed since. */
  lacksHandshake = false
  /** A log message for a node that is used although one of Tidemark's own features fails on it. */
  limitation: string | undefined

  noteAnswer({ sentAt, receivedAt, refusal }: Observation): void {
    this.observedAt = sentAt
    this.reachable = true
    this.refusal = refusal
    this.noteLatency(receivedAt - sentAt)
  }

  /** Also for `PositionQueries`, which times its own queries. */
  noteLatency(sampleMs: number): void {
    this.latencyMs = this.latencyMs === Number.POSITIVE_INFINITY ? sampleMs : movingAverage(this.latencyMs, sampleMs)
    this.leastLatencyMs = recentLeast(this.leastLatencyMs, sampleMs)
  }

  /** Records which system gave the last answer. If another one answers at this address, the cluster's own server is silent. */
  noteSystem(isOwn: boolean): void {
    this.unanswered = isOwn ? 0 : this.unanswered + 1
  }

  /** `wasPolled`: the failure was an unanswered position query. */
  noteUnreachable(wasPolled: boolean): void {
    this.reachable = false
    if (wasPolled) this.unanswered++
  }

  /** For `SlowAddress`, when the primary's `unanswered` has changed. */
  noteSilentPoll(): void {
    // An earlier outage may have ended while the node was not the primary, and its polls must not count.
    this.silentPolls = Math.min(this.unanswered, this.silentPolls + 1)
  }

  /** For whoever gets an answer other than a poll's, such as a login or a statement's result. */
  noteSignOfLife(): void {
    this.silentPolls = 0
  }

  /** For `SlowAddress`. */
  setOnlySlow(isOnlySlow: boolean): void {
    this.isOnlySlow = isOnlySlow
  }

  /** For the engine's monitor connection. */
  setLacksHandshake(lacksHandshake: boolean): void {
    this.lacksHandshake = lacksHandshake
  }

  /** For the engine's monitor connection. */
  setLimitation(message: string | undefined): void {
    this.limitation = message
  }
}
