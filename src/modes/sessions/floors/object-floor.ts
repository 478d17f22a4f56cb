/**
 * The floor of `session.includeWritesTo()`.
 *
 * **Why the stored position cannot join the session's history.** It would count as a write of the reader. It would enter their
 * token, fail their reads without a primary, and a failover would report somebody else's loss to them.
 *
 * **What is sound.** The writes were shared before the call, so any later position of the primary includes them. The call
 * therefore sets a timed floor (`timed-floor.ts`), and the token store only *lowers* that floor. Whenever the store's answer is
 * missing, not trusted, or from before a failover, the time applies again.
 *
 * The lookup waits until a read needs it, as a user's does. It thus takes that read's turn among the callers
 * (`fairness/admission.ts`), and runs beside the user's lookup. A later answer only includes more.
 */
import { Position } from '../../../core/position/position.ts'
import { MAX_KEYS_AT_ONCE, type SharedWrites } from '../store/shared-writes.ts'

export class ObjectFloor {
  readonly #shared: SharedWrites | undefined
  /** The store's keys that have not been looked up. */
  #keys: readonly string[]
  /** Includes the writes of all other keys. `undefined`: no such position is known. */
  #known: Position | undefined
  #lookup: Promise<void> | undefined

  private constructor(shared: SharedWrites | undefined, keys: readonly string[], known: Position | undefined) {
    const isWorthLookup = shared !== undefined && known !== undefined && keys.length <= MAX_KEYS_AT_ONCE
    this.#shared = shared
    this.#keys = isWorthLookup ? keys : []
    this.#known = isWorthLookup ? known : undefined
  }

  /** `shared` is `undefined` if there is no store to ask. */
  static of(key: string, shared: SharedWrites | undefined): ObjectFloor {
    return new ObjectFloor(shared, [key], Position.zero)
  }

  /** Includes the shared writes of all objects. `undefined`: only the time applies. */
  get position(): Position | undefined {
    const known = this.#keys.length === 0 ? this.#known : undefined
    return known !== undefined && this.#shared?.isPresent(known) ? known : undefined
  }

  /** Resolves when the store has answered. `undefined`: there is nothing to wait for. Never rejects. */
  startLookup(): Promise<void> | undefined {
    if (this.#keys.length === 0) return undefined

    this.#lookup ??= this.#shared?.positionOf(this.#keys).then(found => {
      this.#known = found && this.#known?.join(found)
      this.#keys = []
    })
    return this.#lookup
  }

  /** This floor, where `fallback` replaces an answer that the store has failed to give. */
  orElse(fallback: Position | undefined): ObjectFloor {
    return this.#keys.length > 0 || this.position !== undefined ? this : new ObjectFloor(this.#shared, [], fallback)
  }

  /** A floor for the objects of both. */
  join(other: ObjectFloor): ObjectFloor {
    const keys = [...new Set([...this.#keys, ...other.#keys])]
    return new ObjectFloor(this.#shared ?? other.#shared, keys, other.#known && this.#known?.join(other.#known))
  }
}
