/** Tells why the library sends a read, or a transaction, to the primary without trying a replica. */

import type { Cluster } from '../../../core/cluster/cluster.ts'
import type { PrimaryReason } from '../../../core/events/primary-reason.ts'
import type { Scope } from '../../../modes/scope.ts'
import type { StatementOptions } from '../options/query-options.ts'
import type { SqlClassified } from '../statement/classified.ts'

interface Sent {
  readonly classified: SqlClassified
  readonly scope: Scope
  readonly options: StatementOptions
}

/** `isPinned`: the statement's client keeps a connection. `text` is needed only for a BEGIN. */
export function primaryReasonOf(
  { classified, scope, options }: Sent,
  cluster: Cluster,
  isPinned: boolean,
  text = '',
): PrimaryReason {
  const { kind, readOnly, hint, isSkimmed } = classified.statement
  if (options.side === 'primary') return 'primary-pool'
  if (kind === 'begin' && !readOnly) return /\bonly\b/i.test(text) && /\bserializable\b/i.test(text) ? 'isolation' : 'transaction'
  if (classified.lacksReplica) return 'no-replica'
  if (options.on === 'primary' || hint === 'primary') return 'requested'
  if (scope === 'primary') return 'no-session'
  if (isSkimmed) return 'not-understood'
  if (kind === 'read' && !classified.standby) return classified.isPending ? 'catalog-pending' : 'primary-only'
  // With one server, every client gets a connection at its checkout, whether it has state or not.
  if (options.side === 'replica' && cluster.nodes.length === 1) return 'no-replica'
  return isPinned ? 'connection-state' : 'no-replica'
}
