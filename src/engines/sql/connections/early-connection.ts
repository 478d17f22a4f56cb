/**
 * Lets a pool open a connection while a waking process still polls its servers (`core/topology/watch.ts`). Otherwise the first
 * request would wait for the monitor's login, and then for its own.
 *
 * **The connection is opened early, but judged in order.** The primary is chosen from the answers of all servers together. So
 * the answer to this connection's check is held back until then, as a slow network might do.
 */

/** A pool that was not used in this many busy periods opens nothing early. Reads rotate among replicas, so one is too few. */
const MAX_UNUSED_WAKES = 4

export class EarlyConnection {
  #unusedWakes = MAX_UNUSED_WAKES
  #letGo: (() => void) | undefined

  /** Call this for each request to the pool. It ends the hold, since the monitor itself may need the pool for its poll. */
  noteRequest(): void {
    this.#unusedWakes = 0
    this.#letGo?.()
    this.#letGo = undefined
  }

  /** Returns the promise that the check's answer must wait for. `undefined`: the pool is unlikely to need a connection. */
  holdUntil(polled: Promise<void>): Promise<void> | undefined {
    if (this.#unusedWakes >= MAX_UNUSED_WAKES) return undefined

    this.#unusedWakes++
    return new Promise(resolve => {
      this.#letGo = resolve
      void polled.then(resolve)
    })
  }
}
