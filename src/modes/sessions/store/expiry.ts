/** Tells the token store once a minute which positions every replica has reached. The store may forget these. */

import type { Cluster } from '../../../core/cluster/cluster.ts'
import { Position } from '../../../core/position/position.ts'
import type { Clock, Timer } from '../../../core/time/clock.ts'
import type { StoredPositions } from './stored-positions.ts'

const INTERVAL_MS = 60_000

export class Expiry {
  readonly #stored: StoredPositions
  readonly #applied: () => Position | undefined
  readonly #clock: Clock
  #timer: Timer | undefined
  #stopped = false

  /** `applied`: the position that every replica has applied; `undefined` when it is not known now. */
  constructor(stored: StoredPositions, applied: () => Position | undefined, clock: Clock) {
    this.#stored = stored
    this.#applied = applied
    this.#clock = clock
  }

  start(): void {
    this.#timer = this.#clock.setTimer(() => {
      const applied = this.#applied()
      void (applied === undefined ? Promise.resolve() : this.#stored.expire(applied)).then(() => {
        if (!this.#stopped) this.start()
      })
    }, INTERVAL_MS)
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }
}

/** The position that every replica has applied. `undefined` if one replica cannot be asked: unknown means not applied. */
export function appliedByAll(cluster: Cluster): Position | undefined {
  const { nodes, primary, timeline } = cluster
  const positions: Position[] = []
  for (const node of nodes) {
    if (node === primary) continue
    const applied = node.usable && node.position.timeline === timeline ? cluster.appliedOn(node) : undefined
    if (applied === undefined) return undefined
    positions.push(applied)
  }
  return positions.length === 0 ? undefined : Position.sharedBy(positions.length, positions)
}
