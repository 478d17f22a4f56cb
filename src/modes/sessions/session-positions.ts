/** Answers questions about a session's positions that arise outside a routed statement. Each one first waits for a gate. */

import type { RequestGate } from '../../core/execution/request-gate.ts'
import type { Position } from '../../core/position/position.ts'
import type { Fence } from '../../core/routing/fence.ts'
import type { Fences } from './fences/fences.ts'
import type { Session } from './session/session.ts'
import type { SessionGate } from './session-gate.ts'

interface Parts {
  readonly gate: RequestGate
  readonly sessionGate: SessionGate
  readonly fences: Fences
}

export class SessionPositions {
  readonly #parts: Parts

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /** See `Fences.isCertain`. */
  isCertain(session: Session): Promise<boolean> {
    return this.#parts.sessionGate.whenReady(session, 'read', undefined, () => this.#parts.fences.isCertain(session))
  }

  /** The fence of a read that the caller itself sends to the primary. Computing it reports a lost write. */
  fenceOnPrimary(session: Session): Promise<Fence> {
    return this.#parts.gate.whenReady(undefined, async () => this.#parts.fences.onPrimary(session, undefined))
  }

  /** See `Fences.keptOf`. */
  keptOf(position: Position): Promise<Position> {
    return this.#parts.gate.whenReady(undefined, () => this.#parts.fences.keptOf(position))
  }
}
