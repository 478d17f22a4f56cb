/**
 * Counts the executions of one read that have ended with a lost connection.
 *
 * The read itself may be the cause: a report that runs out of memory restarts the whole server, which looks like any other
 * crash. A time limit would let it crash the server after each restart. So a read runs at most once on each replica, and twice
 * on the primary, where the second execution lets it survive a failover. Waits, and attempts that were not sent, do not count.
 */

import type { Engine } from '../engine/engine.ts'
import type { Node } from '../node/node.ts'
import { OutcomeUnknownError } from './errors.ts'

const MAX_ON_PRIMARY = 2

export class LostExecutions {
  #onPrimary = 0
  #replicas: Set<Node> | undefined

  /** All primaries count as one, because the read would crash a successor too. */
  get allowsPrimary(): boolean {
    return this.#onPrimary < MAX_ON_PRIMARY
  }

  allowsReplica(node: Node): boolean {
    return this.#replicas?.has(node) !== true
  }

  addPrimary(): void {
    this.#onPrimary++
  }

  addReplica(node: Node): void {
    this.#replicas ??= new Set()
    this.#replicas.add(node)
  }
}

/** Whether a statement that has failed with `error` may have been running when its connection was lost. */
export function isLostExecution(error: unknown, engine: Pick<Engine, 'rerouteReasonOf'> & UnsentRule): boolean {
  if (error instanceof OutcomeUnknownError) return true
  return engine.rerouteReasonOf(error, false) === 'unreachable' && engine.isTurnedAway?.(error) !== true
}

/** `Engine.isTurnedAway` is missing from the published types, so they cannot pick it by name. */
interface UnsentRule {
  isTurnedAway?(error: unknown): boolean
}
