/** The settings and objects of a database that only the optional modes use, beside those of the core. */

import type { Cluster } from '../core/cluster/cluster.ts'
import type { EngineNode, Lease } from '../core/engine/engine.ts'
import type { ExecutionContext } from '../core/execution/execution-context.ts'
import type { Guarantee } from '../core/position/guarantee.ts'
import type { WritePolicy } from '../core/seam/write-policy.ts'
import type { InSync } from './commit-wait/in-sync.ts'
import type { SampledLag } from './dry-run/replicas-off.ts'
import type { Regions } from './regions/regions.ts'
import type { SessionCaches } from './session-cache/session-cache.ts'
import type { LossReporting } from './sessions/fences/fences.ts'
import type { PendingShares } from './sessions/fences/pending-shares.ts'
import { COMMITTED, termsOf } from './strategies/policy-terms.ts'

export interface ModeContext<L extends Lease, N extends EngineNode<L>> extends ExecutionContext<L, N>, LossReporting {
  readonly caches: SessionCaches
  readonly writePolicy: WritePolicy | undefined
  /** See the option of this name. */
  readonly guarantee?: Guarantee | undefined
  /** Set together with `commitWaitMs`. */
  readonly inSync?: InSync | undefined
  /** In a dry run: the last samples of the replicas' lag. */
  readonly sampledLag?: () => SampledLag | undefined
  /** The other regions that take writes. Default: there are none. */
  readonly regions?: Regions | undefined
  /** Default: `db.shareWrites()` stores nothing. */
  readonly pendingShares?: PendingShares | undefined
}

/**
 * Returns the write policy for one write: its own, or the database's. `undefined`: the write is done when the primary
 * has committed it. Throws `ConfigurationError`, before anything is sent, when the write's own policy cannot work.
 */
export function policyOf(
  own: WritePolicy | undefined,
  { cluster, writePolicy }: { readonly cluster: Cluster; readonly writePolicy: WritePolicy | undefined },
): WritePolicy | undefined {
  if (own !== undefined) termsOf(own).check?.(cluster)
  const policy = own ?? writePolicy
  return policy === COMMITTED ? undefined : policy
}
