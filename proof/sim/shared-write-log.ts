/** The record of a world's shared writes, against which `shared-writes.ts` checks its rules. */
import type { Position } from '../../src/core/position/position.ts'
import { keyOfObject } from '../../src/modes/sessions/store/shared-writes.ts'
import type { TokenStore } from '../../src/modes/sessions/store/token-store.ts'

/** Users who only read. Each key is also the name of an object. */
export const MATES = ['mate-1', 'mate-2']

export interface Share {
  /** The operation that has written. */
  readonly id: number
  /** The keys of the token store. */
  readonly names: readonly string[]
  /** From this time on, readers must see the write. */
  readonly at: number
  /** The writer has logged that neither the store nor the primary took the position. */
  readonly isUnmarked: boolean
}

interface Reading {
  readonly id: number
  /** The key of the token store. */
  readonly name: string
  /** When the session was opened, or has included the object. */
  readonly since: number
  readonly isOfObject: boolean
}

/** What a world has shared and read, and what its token store has forgotten. */
export class SharedWriteLog {
  readonly shares: Share[] = []
  readonly readings: Reading[] = []
  /** Each time when the store took an older position than it had forgotten, with the time of forgetting. */
  readonly setbacks: { readonly name: string; readonly forgottenAt: number }[] = []
  readonly #known = new Map<string, Position>()
  readonly #forgotten = new Map<string, { readonly position: Position; readonly at: number }>()
  #forget: (name: string, position: Position) => void = () => {}

  /** Wraps the store, so that it can forget the mates and the objects. */
  watch(store: TokenStore, objects: readonly string[]): TokenStore {
    const names = new Set([...MATES, ...objects.map(keyOfObject)])
    this.#forget = (name, position) => void store.raise(name, position.without(position), position)

    return {
      ...store,
      raise: (name, position, settled) => {
        const forgotten = this.#forgotten.get(name)
        const isOlder = forgotten?.position.entries.some(({ lineage, offset }) => (position.offsetIn(lineage) ?? offset) < offset)
        if (isOlder) this.setbacks.push({ name, forgottenAt: forgotten!.at })
        if (names.has(name)) this.#known.set(name, this.#known.get(name)?.join(position) ?? position)
        return store.raise(name, position, settled)
      },
    }
  }

  forget(at: number): void {
    for (const [name, position] of this.#known) {
      this.#forget(name, position)
      this.#forgotten.set(name, { position, at })
    }
  }
}
