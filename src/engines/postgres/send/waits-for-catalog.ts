/** Decides whether a statement waits until its names have been looked up. Normally the primary serves it meanwhile. */
import type { Scope } from '../../../core/execution/execution-context.js'
import type { Executor } from '../../../core/execution/executor.js'
import { COMMITTED } from '../../../core/routing/write-policy.js'
import type { QueryOptions } from '../../sql/query-options.js'
import type { Statement } from '../statement/index.js'

type Context = Pick<Executor, 'cluster' | 'ladder' | 'writePolicy' | 'commitWait'>

/** Whether knowing the statement could change more than the clean-up of its connection. */
export function needsCatalog(scope: Scope, options: QueryOptions, context: Context): boolean {
  const hasChoice = scope !== 'primary' && (context.cluster.nodes.length > 1 || context.cluster.primary === undefined)
  return hasChoice || holdsWrites(scope, options, context)
}

/** Whether this is a read that the primary cannot or must not serve in the meantime. */
export function waitsForCatalog({ kind, hint }: Statement, scope: Scope, options: QueryOptions, context: Context): boolean {
  if (kind !== 'read') return false
  const ladder = options.ladder ?? (typeof scope === 'object' ? scope.ladder : undefined) ?? context.ladder
  const isForReplicas = options.on === 'replica' || hint === 'replica' || !ladder.some(rung => rung.fallback || rung.isAnyWay)
  return isForReplicas || holdsWrites(scope, options, context) || context.cluster.primary?.reachable !== true
}

/** A read that is not understood counts as a write. Under a write policy it would wait for replicas, and fail without them. */
function holdsWrites(scope: Scope, options: QueryOptions, { writePolicy, commitWait, cluster }: Context): boolean {
  const own = options.writePolicy ?? (typeof scope === 'object' ? scope.writePolicy : undefined)
  if (own !== undefined) return own !== COMMITTED
  return (writePolicy ?? COMMITTED) !== COMMITTED || (commitWait !== undefined && cluster.nodes.length > 1)
}
