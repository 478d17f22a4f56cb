/**
 * Write policies decide when a write is acknowledged.
 *
 * Without a policy, that is when the primary has committed the write. With one, the acknowledgement is held
 * back until other nodes have applied the write, too. In either case the session's token carries the position
 * of the write.
 */

import type { Cluster } from '../../core/cluster/cluster.ts'
import type { Target } from '../../core/cluster/target.ts'
import { readablePosition } from '../../core/position/readable-position.ts'
import type { WritePolicy } from '../../core/seam/write-policy.ts'
import { ConfigurationError, TidemarkError } from '../../core/support/errors.ts'
import { MAX_TIMER_MS, number, oneOf } from '../../core/support/kinds.ts'
import type { Kinds } from '../../core/support/options.ts'

/** The inside of a {@link WritePolicy}. Both types describe one object, and only `WritePolicy` is published. */
export interface PolicyTerms extends Pick<WritePolicy, 'name' | 'timeoutMs' | 'onTimeout'> {
  /** Which servers must have applied the write. */
  readonly target: Target
  /** The minimum number of servers, including the primary, that have applied a write when this policy acknowledges it. */
  acknowledgedBy(nodeCount: number): number
  /** Whether the server itself responds to COMMIT only when standbys have applied it (`synchronous_commit = remote_apply`). */
  readonly remoteApply?: boolean
  /** Throws {@link ConfigurationError} when the policy cannot work on this cluster. */
  check?(cluster: Pick<Cluster, 'nodes'>): void
}

export function definePolicy(terms: PolicyTerms): WritePolicy {
  return terms as PolicyTerms & WritePolicy
}

export function termsOf(policy: WritePolicy): PolicyTerms {
  return policy as PolicyTerms & WritePolicy
}

/** See `PolicyTerms.acknowledgedBy`. Without a policy, only the primary has the write. */
export function writeQuorumOf(policy: WritePolicy | undefined, nodeCount: number): number {
  return policy === undefined ? 1 : termsOf(policy).acknowledgedBy(nodeCount)
}

/** Whether `policy` lets the server itself wait for its standbys. */
export function usesRemoteApply(policy: WritePolicy | undefined): boolean {
  return policy !== undefined && termsOf(policy).remoteApply === true
}

export interface AcknowledgeOptions {
  /** The longest that the acknowledgement is delayed, in milliseconds. Default 1 000. */
  readonly timeoutMs?: number
  /**
   * What happens on timeout. In both cases the write *is* committed. Default `error`.
   *
   * - `error`: the write rejects with {@link NotAppliedError}.
   * - `return`: the write resolves normally, and `session.lastWrite` reports that too few servers had applied it.
   */
  readonly onTimeout?: 'error' | 'return'
}

/** The write is committed, but too few servers applied it within the write policy's timeout. Do not retry the write. */
export class NotAppliedError extends TidemarkError {
  declare readonly code: 'TIDEMARK_NOT_APPLIED'
  readonly committed = true
  readonly policy: string
  readonly position: string
  readonly waitedMs: number
  constructor(policy: string, position: string, waitedMs: number) {
    super(
      'TIDEMARK_NOT_APPLIED',
      `the write is committed, at ${readablePosition(position)}, but ${policy} was not reached within ${Math.round(waitedMs)} ms. Do not retry it; ` +
        'the session still sees it. Raise timeoutMs, or choose onTimeout: "return".',
    )
    this.policy = policy
    this.position = position
    this.waitedMs = waitedMs
  }
}

export const ACKNOWLEDGE_DEFAULTS: Required<AcknowledgeOptions> = Object.freeze({ timeoutMs: 1_000, onTimeout: 'error' })

export const ACKNOWLEDGE_OPTIONS: Kinds<AcknowledgeOptions> = {
  timeoutMs: number({ above: 0, max: MAX_TIMER_MS }),
  onTimeout: oneOf('error', 'return'),
}

/**
 * Acknowledges a write when the primary has committed it, as without a policy. Use it for single writes when
 * the database has a policy.
 */
export const COMMITTED: WritePolicy = Object.freeze(
  definePolicy({
    name: 'committed',
    target: { key: 'committed', reached: () => true },
    ...ACKNOWLEDGE_DEFAULTS,
    acknowledgedBy: () => 1,
  }),
)
