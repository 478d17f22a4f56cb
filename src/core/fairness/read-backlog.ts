/**
 * Keeps a burst of reads from exhausting the heap.
 *
 * A read that waits for a connection also watches the replicas, the failover and its deadline, which takes several times the
 * memory of a request in a plain pool's queue. So once very many reads are waiting, a caller's further ones wait here, in their
 * order and before anything is built for them. Each begins when an earlier one of that caller has ended.
 *
 * This slows no read down, because the reads ahead of it are enough to keep every connection busy.
 */

import { MAX_TIMER_MS } from '../support/kinds.ts'
import type { Clock } from '../time/clock.ts'
import { type Caller, FairQueue, type HasRoom, type Leave } from './fair-queue.ts'

/** With so many requests in progress, the backlog applies. Each caller may then begin as many again. */
export const MAX_BEGUN = 500

const hasRoom: HasRoom = (_taken, own) => own < MAX_BEGUN

export class ReadBacklog {
  readonly #clock: Clock
  readonly #queue: FairQueue

  constructor(clock: Clock) {
    this.#clock = clock
    this.#queue = new FairQueue(clock)
  }

  get waitingCount(): number {
    return this.#queue.waitingCount
  }

  /** Whether a read must go through {@link run}. `inProgress`: the requests that have begun. */
  applies(inProgress: number): boolean {
    return inProgress >= MAX_BEGUN || this.#queue.waitingCount > 0
  }

  /** Calls `read` in its turn, with the time that it has waited. Rejects with the signal's reason if that aborts first. */
  run<R>(caller: Caller, signal: AbortSignal | undefined, read: (waitedMs: number) => Promise<R>): Promise<R> {
    const since = this.#clock.now()
    return this.#turnOf(caller, signal).then(async leave => {
      try {
        return await read(this.#clock.now() - since)
      } finally {
        leave?.()
      }
    })
  }

  /** The reads ahead have the deadlines, so a read without a signal needs neither a timer nor a way to withdraw. */
  #turnOf(caller: Caller, signal: AbortSignal | undefined): Promise<Leave | undefined> {
    if (signal !== undefined) return this.#queue.wait(caller, hasRoom, MAX_TIMER_MS, signal)
    return new Promise(resolve => this.#queue.join(caller, hasRoom, resolve))
  }
}
