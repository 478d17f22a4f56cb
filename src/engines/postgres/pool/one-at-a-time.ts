/**
 * Lets the callers of a pool with `max: 1` go one after the other, in the order of their calls.
 *
 * Programs choose `max: 1` for that order: they send a write and a read without waiting in between. But each server has
 * a pool of its own. So the read would take a replica's connection, and overtake the write. Larger pools promise no
 * order, and `max` stays a limit for each server there.
 *
 * Statements of different users or addresses have no order to keep. So these take turns.
 */
import { type Caller, type Leave, Turns } from '../../../core/routing/turns.js'
import type { Clock } from '../../../core/support/clock.js'

const ONE_PLACE = { reads: 1, connections: undefined }

export class OneAtATime {
  waitingCount = 0
  readonly #turns: Turns

  constructor(clock: Clock) {
    this.#turns = new Turns(clock)
  }

  /** Takes the turn at once if it is free. So the first caller's connection is under way when his call returns. */
  enterNow(): Leave | undefined {
    return this.#turns.taken === 0 ? this.#turns.enter(this, false) : undefined
  }

  /** Resolves when it is the caller's turn. After `timeoutMs` it rejects, with the error of the driver's pool. */
  async enter(timeoutMs: number, caller: Caller | undefined): Promise<Leave> {
    this.waitingCount++
    const leave = await this.#turns.wait(typeof caller === 'string' ? caller : this, ONE_PLACE, timeoutMs)
    this.waitingCount--
    if (leave === undefined) throw new Error('timeout exceeded when trying to connect')
    return leave
  }
}
