/**
 * Stores and finds the positions of writes that other users must see: under their ids, or under the name of an object. It uses
 * the token store and its mark as a user's own writes do, so older releases honour a user's entry and ignore an object's.
 *
 * - **The stored position is the primary's present one,** not that of the caller's write. The store may have forgotten a key
 *   since that write, and an older position would then hide a later one.
 * - **Objects share a fixed number of keys.** An unknown key needs the primary's position, and most objects are read too rarely
 *   to be known. A write to one object costs the others of its key only replica reads, until a replica has it.
 * - **An object's position from before a failover does not count.** A position of the new primary includes all that has
 *   survived, and cannot make a reader hear of somebody else's loss.
 */
import type { Cluster } from '../../../core/cluster/cluster.ts'
import { Position } from '../../../core/position/position.ts'
import { scopeId } from '../../../core/position/scope-id.ts'
import { ShareQueue } from './share-queue.ts'
import { NO_ANSWER, type StoredPositions } from './stored-positions.ts'

/** All releases must agree on this number, and on {@link keyOfObject}. */
export const OBJECT_KEYS = 1_024
/** More keys at once could take longer than the store may, which would count as an outage. */
export const MAX_KEYS_AT_ONCE = 100

export interface SharedWritesContext {
  readonly stored: StoredPositions
  readonly cluster: Pick<Cluster, 'isWritten'>
  /** A position that includes every commit that was acknowledged before this call. `undefined`: not known. Never rejects. */
  latestPosition(): Promise<Position | undefined>
  /** Polls the servers if `position` may come from a newer primary than this process knows. Never rejects. */
  findLaterPrimary(position: Position): Promise<void> | undefined
}

/** The user id under which the store keeps the position of `object`. */
export function keyOfObject(object: string): string {
  return `tidemark objects ${scopeId(object) % OBJECT_KEYS}`
}

export class SharedWrites {
  readonly #context: SharedWritesContext
  readonly #queue = new ShareQueue(MAX_KEYS_AT_ONCE, keys => this.#raiseAll(keys))

  constructor(context: SharedWritesContext) {
    this.#context = context
  }

  /** Resolves when the store has every commit so far under each key, or when no process trusts the store. Never rejects. */
  share(keys: readonly string[]): Promise<void> {
    return this.#context.stored.hold(this.#queue.add(keys))
  }

  /** As {@link share}, for every user and object. */
  shareWithAll(): Promise<void> {
    const { stored } = this.#context
    return stored.hold(stored.distrust())
  }

  /** Includes all writes that have been shared under `keys`. `undefined`: only the primary's present position does. Never rejects. */
  async positionOf(keys: readonly string[]): Promise<Position | undefined> {
    const found = await Promise.all([this.#context.stored.floor(), ...keys.map(key => this.#lookUp(key))])
    return found.reduce((all, each) => each && all?.join(each))
  }

  /** Whether `position` belongs to the present primary's log. */
  isPresent({ entries }: Position): boolean {
    return entries.every(({ lineage }) => this.#context.cluster.isWritten(lineage))
  }

  async #raiseAll(keys: readonly string[]): Promise<boolean> {
    const { stored, latestPosition } = this.#context
    const position = await latestPosition()

    if (position === undefined) await stored.distrust()
    else await Promise.all(keys.map(key => stored.raise(key, position)))
    return position !== undefined
  }

  async #lookUp(key: string): Promise<Position | undefined> {
    const found = await this.#context.stored.get(key)
    if (found === NO_ANSWER) return undefined

    if (found !== undefined && !this.isPresent(found)) await this.#context.findLaterPrimary(found)
    if (found !== undefined && this.isPresent(found)) return found

    void this.#renew(key, found ?? Position.zero)
    return undefined
  }

  /** Gives a key that is unknown or outdated the primary's position, for later readers. */
  async #renew(key: string, found: Position): Promise<void> {
    const { stored, cluster, latestPosition } = this.#context
    const position = await latestPosition()
    const ended = Position.of(found.entries.filter(({ lineage }) => !cluster.isWritten(lineage)))
    if (position !== undefined) await stored.settle(key, position, ended)
  }
}
