import type { Share } from '../../core/fairness/pool-shares.ts'
import type { StatementFacts, Step } from '../../core/transaction/transaction-steps.ts'
import type { Session } from '../sessions/session/session.ts'

/** A statement on a kept connection, with the facts that only a tracker reads. */
export interface SessionStep extends Step {
  /** Its author. The statements of one transaction may have different ones. */
  readonly session?: Session | undefined
  /** With the next two fields, see `OrderFacts`. */
  readonly side?: 'primary' | 'replica' | undefined
  readonly share?: Share | undefined
  readonly showsReplicatedRows?: boolean | undefined
}

export function showsData({ kind }: StatementFacts): boolean {
  return kind === 'read' || kind === 'write' || kind === 'unknown'
}
