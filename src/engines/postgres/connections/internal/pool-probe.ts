/**
 * Asks a server for its position on a connection of the application's pool. The monitor does so while it has no
 * connection of its own: the server may be full, or refuse the monitor's user, while the pool works.
 */
import type { Observation } from '../../../../core/position/timeline.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { destroy, sendAndWait } from '../../driver/driver.ts'
import { byDeadline } from '../../driver/own/dialer.ts'
import { learnRenumberedIds } from '../../server/decisions.ts'
import { type CheckRow, observationOf } from '../../server/position-query.ts'
import type { Connections } from '../application/connections.ts'
import type { Lease } from '../application/lease.ts'

export interface PoolAnswer {
  readonly row: CheckRow
  readonly seen: Observation
}

export class PoolProbe {
  readonly #connections: Connections
  readonly #clock: Clock
  readonly #timeoutMs: number
  #isQuerying = false

  /** `timeoutMs`: after this time without an answer, the connection is closed. */
  constructor(connections: Connections, clock: Clock, timeoutMs: number) {
    this.#connections = connections
    this.#clock = clock
    this.#timeoutMs = timeoutMs
  }

  /**
   * Rejects when there is no answer by the deadline. The position query goes on then: a full server would not replace a closed
   * connection. Meanwhile no further one is sent, so the monitor never takes more than one place in the pool.
   *
   * `discard`: close the connection afterwards. Default false.
   */
  async probe(deadline: number, discard = false): Promise<PoolAnswer> {
    if (this.#isQuerying) throw new Error('the pool has not answered the last position query')
    this.#isQuerying = true
    const answer = this.#queryPosition(discard).finally(() => {
      this.#isQuerying = false
    })
    return byDeadline(answer, deadline, this.#clock)
  }

  #queryPosition(discard: boolean): Promise<PoolAnswer> {
    return this.onLease(async lease => {
      const sentAt = this.#clock.now()
      const row = (await sendAndWait(lease.connection, { ...lease.internalQueries.check })).rows[0] as CheckRow
      learnRenumberedIds(lease.incarnation, row.stored)
      return { row, seen: observationOf(row, lease.identity, sentAt, this.#clock.now()) }
    }, discard)
  }

  /** Runs `work` on a connection of the pool. Closes the connection if `work` fails or is late, and with `discard`. */
  async onLease<T>(work: (lease: Lease) => Promise<T>, discard = false): Promise<T> {
    const lease = await new Promise<Lease>((resolve, reject) => {
      this.#connections.acquireForProbe((error, given) => (given === undefined ? reject(error) : resolve(given)))
    })

    const limit = this.#clock.setTimer(() => destroy(lease.connection), this.#timeoutMs)
    let isDone = false
    try {
      const answer = await work(lease)
      isDone = true
      return answer
    } finally {
      limit.cancel()
      lease.release(discard || !isDone)
    }
  }
}
