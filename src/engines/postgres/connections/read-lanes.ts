import { LRUCache } from 'lru-cache'
import type { QuickKind } from '../../../core/cluster/node.js'

const QUICK_MS = 5
const MAX_TEXTS = 2_000
const SMOOTHING = 0.2

/** Remembers how long the statements of each text take. Bounded, so that unique texts cannot fill the memory. */
export class StatementTimes {
  readonly #kinds = new LRUCache<string, { tookMs: number }>({ max: MAX_TEXTS })

  /** Returns how long statements of this text take, if they are quick. `undefined` if they are slow, or have never run. */
  quick(text: string): QuickKind | undefined {
    const kind = this.#kinds.get(text)
    return kind !== undefined && kind.tookMs < QUICK_MS ? kind : undefined
  }

  note(text: string, ms: number): void {
    const kind = this.#kinds.get(text)
    if (kind === undefined) this.#kinds.set(text, { tookMs: ms })
    else kind.tookMs += SMOOTHING * (ms - kind.tookMs)
  }
}
