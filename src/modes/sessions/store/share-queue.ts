/**
 * Limits how many keys all calls of `db.shareWrites()` store at once. Without that, many calls together would queue in the store's
 * client for longer than the store may take, which counts as an outage.
 *
 * The calls take turns key by key, so a small one does not wait for the end of a large one. None waits while there is room.
 */

/** Stores one batch. Resolves to `false` if no process trusts the store now, so the batch's calls need no more. Never rejects. */
export type StoreBatch = (keys: readonly string[]) => Promise<boolean>

interface Call {
  readonly keys: readonly string[]
  readonly resolve: () => void
  /** How many of its keys have entered a batch. */
  taken: number
  stored: number
}

export class ShareQueue {
  /** The calls with keys that are in no batch yet. The next turn is the first one's. */
  readonly #waiting = new Set<Call>()
  readonly #store: StoreBatch
  #room: number

  constructor(maxKeys: number, store: StoreBatch) {
    this.#room = maxKeys
    this.#store = store
  }

  /** Resolves when all `keys` are stored, by batches that began after this call. Never rejects. */
  add(keys: readonly string[]): Promise<void> {
    if (keys.length === 0) return Promise.resolve()

    return new Promise(resolve => {
      this.#waiting.add({ keys, resolve, taken: 0, stored: 0 })
      void this.#storeNext()
    })
  }

  async #storeNext(): Promise<void> {
    const batch = this.#take()
    if (batch.length === 0) return

    this.#room -= batch.length
    const isStored = await this.#store(batch.map(({ key }) => key))
    this.#room += batch.length

    for (const { call } of batch) {
      call.stored++
      if (isStored && call.stored < call.keys.length) continue
      this.#waiting.delete(call)
      call.resolve()
    }
    void this.#storeNext()
  }

  #take(): { readonly call: Call; readonly key: string }[] {
    const batch: { readonly call: Call; readonly key: string }[] = []

    // A call that is added again moves to the end, where this loop meets it once more.
    for (const call of this.#waiting) {
      if (batch.length === this.#room) break
      batch.push({ call, key: call.keys[call.taken++] as string })
      this.#waiting.delete(call)
      if (call.taken < call.keys.length) this.#waiting.add(call)
    }
    return batch
  }
}
