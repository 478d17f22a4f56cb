/** Answers questions about positions that arise outside a routed statement. Each one first waits for the request gate. */

import type { Fences } from '../../modes/sessions/fences/fences.ts'
import type { Session } from '../../modes/sessions/session/session.ts'
import type { EngineNode, Lease } from '../execution/engine.ts'
import type { PrimaryAccess } from '../execution/primary-access.ts'
import type { RequestGate } from '../execution/request-gate.ts'
import type { Position } from '../position/position.ts'
import type { Fence } from '../routing/fence.ts'
import type { HeldCommits } from './held-commits.ts'
import type { KeptRead, LatestFences } from './latest-fences.ts'

interface PositionParts<L extends Lease, N extends EngineNode<L>> {
  readonly gate: RequestGate<L, N>
  readonly fences: Fences<L, N>
  readonly latest: LatestFences<L, N>
  readonly primary: PrimaryAccess<L, N>
}

export class PositionChecks<L extends Lease, N extends EngineNode<L>> {
  readonly #parts: PositionParts<L, N>

  constructor(parts: PositionParts<L, N>) {
    this.#parts = parts
  }

  /** @internal For transactions. A single read is confirmed by `read/same-answer.ts`. */
  get heldCommits(): HeldCommits<L, N> {
    return this.#parts.latest.heldCommits
  }

  /** A position that includes every commit that was acknowledged before this call. `undefined`: not known. Never rejects. */
  latest(): Promise<Position | undefined> {
    return this.#parts.gate.whenReady(undefined, undefined, () => this.#parts.latest.position())
  }

  /**
   * Waits until the read's replica has every commit that was acknowledged before this call. Resolves to whether it has. Rejects
   * only when the read's `signal` aborts.
   */
  reachesLatest(read: KeptRead<L>): Promise<boolean> {
    const waitForPosition = read.isPinned ? () => this.#parts.primary.position(read.signal) : undefined
    return this.#parts.gate.whenReady(undefined, read.signal, () => this.#parts.latest.reaches(read, waitForPosition))
  }

  /**
   * Whether Tidemark knows a position that includes everything that the session's reads must see. `false`: the position
   * of a write is not known, a write may be lost, or it has not arrived from another region. Never rejects.
   */
  isCertain(session: Session): Promise<boolean> {
    return this.#parts.gate.whenReady(session, undefined, () => this.#parts.fences.isCertain(session))
  }

  /** The fence of a read that the caller itself sends to the primary. Computing it reports a lost write. */
  fenceOnPrimary(session: Session): Promise<Fence> {
    return this.#parts.gate.whenReady(undefined, undefined, async () => this.#parts.fences.onPrimary(session, undefined))
  }

  /** After a failover, converts `position` to the new primary's log, without writes that may be lost. Never rejects. */
  keptOf(position: Position): Promise<Position> {
    return this.#parts.gate.whenReady(undefined, undefined, () => this.#parts.fences.keptOf(position))
  }
}
