/** Holds the requests of a process that was idle, until all servers have been asked for their state (`topology/watch.ts`). */

import { untilAborted } from '../time/until-aborted.ts'

export class RequestGate {
  readonly #watched: () => Promise<void> | undefined

  /** See `ExecutionContext.watched`. */
  constructor(watched: () => Promise<void> | undefined) {
    this.#watched = watched
  }

  isReady(): boolean {
    return this.#watched() === undefined
  }

  /** Runs `work` as soon as the request may start. Normally that is at once. */
  whenReady<T>(signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T> {
    const waiting = this.#watched()
    return waiting === undefined ? work() : untilAborted(waiting, signal).then(() => this.whenReady(signal, work))
  }
}
