/**
 * Carries in a statement's options which of the two pools has sent it, to the code that routes it.
 *
 * The primary pool's mark only skips the routing, so its reads keep their
 * classification and give no token. The replica pool's statements opt in to replicas, or are `eventual` outside a session.
 */

import { isReadPool, READ_POOL, type SeparatePool, type Share } from '../../../core/fairness/pool-shares.ts'
import type { Scope } from '../../../modes/scope.ts'
import { runsAnywhere, type SqlClassified } from '../statement/classified.ts'
import { optionsFor } from './options-call.ts'
import { NO_OPTIONS, type StatementOptions } from './query-options.ts'

type Kind = Pick<StatementOptions, 'side' | 'share'>

/** What a pool adds. Most statements have no options of their own, and get these very objects. */
const PRIMARY_POOL: StatementOptions = Object.freeze({ side: 'primary' })
const REPLICA_POOL: StatementOptions = Object.freeze({ side: 'replica', share: READ_POOL })
const REPLICA_POOL_OPTED_IN: StatementOptions = Object.freeze({ ...REPLICA_POOL, guarantee: 'read-your-writes' as const })

/** The options of a statement that `pool.query()` sends. */
export function optionsOfPool(kind: Kind, scope: Scope): StatementOptions {
  const { side, share } = kind
  const options = withSide(kind, scope, optionsFor(scope))
  const isImplied = share === undefined || isReadPool(share) || (side !== undefined && typeof share === 'string')
  return isImplied ? options : { ...options, share }
}

const READ_POOL_FOR_ONE_STATEMENT: SeparatePool = Object.freeze({ ...READ_POOL, isForOneStatement: true })

/** See `connections/read-pool-limit.ts`. */
export function forOneStatement(pool: SeparatePool): SeparatePool {
  if (pool === READ_POOL) return READ_POOL_FOR_ONE_STATEMENT
  return pool.isReadOnly ? { ...pool, isForOneStatement: true } : pool
}

/**
 * The share that a single statement needs on the primary. A plain read needs one only if it is known to come from the write pool,
 * because a pool without a share may stand for both.
 */
export function shareOfStatement(classified: SqlClassified, { side, share }: StatementOptions): Share | undefined {
  if (typeof share === 'object') return forOneStatement(share)
  if (side === 'primary' || share === 'write') return 'write'
  if (runsAnywhere(classified)) return undefined
  return share === 'read' ? 'read' : 'write'
}

/**
 * Completes a statement's options, which already include those of `db.withOptions()`.
 *
 * A session's statement on the replica pool opts in, unless it has a guarantee of its own. That only removes the rule for a
 * request's method, so it weakens nothing else (`modes/sessions/needs/request-needs.ts`).
 *
 * The primary pool does not use `on: 'primary'`, which would make each read in a transaction count as a write.
 */
export function withSide({ side, share }: Kind, scope: Scope, options: StatementOptions = NO_OPTIONS): StatementOptions {
  if (side === undefined) return options

  const optsIn = side === 'replica' && typeof scope === 'object' && options.guarantee === undefined
  if (optsIn) scope.needs.hasOptedIn = true

  const usual = side === 'primary' ? PRIMARY_POOL : optsIn ? REPLICA_POOL_OPTED_IN : REPLICA_POOL
  const added = isReadPool(share) && share !== READ_POOL ? { ...usual, share } : usual
  return options === NO_OPTIONS ? added : { ...options, ...added }
}
