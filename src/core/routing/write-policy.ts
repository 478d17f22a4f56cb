/**
 * Write policies decide when a write is acknowledged.
 *
 * Without a policy, that is when the primary has committed the write. With one, the acknowledgement is held
 * back until other nodes have applied the write, too. In either case the session's token carries the position
 * of the write.
 */
import type { Cluster } from '../cluster/cluster.ts'
import { ANY_REPLICA, hasPosition, type Target } from '../cluster/target.ts'
import { readablePosition } from '../position/readable-position.ts'
import { describeValue } from '../support/describe-value.ts'
import { ConfigurationError, TidemarkError } from '../support/errors.ts'
import { MAX_TIMER_MS, number, oneOf } from '../support/kinds.ts'
import { checkOptions, type Kinds, withDefaults } from '../support/options.ts'

declare const IS_WRITE_POLICY: unique symbol

/** When to acknowledge a write: `COMMITTED`, or the result of `appliedOn()` or `quorum()`. */
export interface WritePolicy {
  /** The name in events and errors. */
  readonly name: string
  /** The longest that the acknowledgement is delayed, in milliseconds. */
  readonly timeoutMs: number
  /** What happens on timeout: see {@link AcknowledgeOptions}. */
  readonly onTimeout: 'error' | 'return'
  readonly [IS_WRITE_POLICY]: true
}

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
 * Acknowledges a write once other servers have applied it.
 *
 * ```ts
 * import { appliedOn } from 'tidemark'
 *
 * const writePolicy = appliedOn('eu', { timeoutMs: 300, onTimeout: 'return' })
 * await session.query("UPDATE photos SET caption = 'high tide'", [], { writePolicy })
 * if (!session.lastWrite?.acknowledged) console.log('committed, but not yet in all of eu')
 * ```
 *
 * `where` is one of:
 *
 * - the name of a server
 * - the name of a region, for all of its servers
 * - `any`, for any one replica
 * - `all`, for all replicas of the primary that takes the write. Other regions with their own primary are not included
 *
 * An unreachable server counts as not having applied the write. With `all`, every write therefore waits until the timeout
 * while a server is down.
 */
export function appliedOn(where: string, options: AcknowledgeOptions = {}): WritePolicy {
  if (typeof where !== 'string' || where === '') {
    throw new ConfigurationError(
      `appliedOn(where) must be the name of a server or region, 'any' or 'all', not ${describeValue(where)}`,
    )
  }

  checkOptions('appliedOn()', options, ACKNOWLEDGE_OPTIONS)
  const { timeoutMs, onTimeout } = withDefaults(ACKNOWLEDGE_DEFAULTS, options)
  const name = `appliedOn(${where})`

  const acknowledgedBy = (nodeCount: number) => {
    if (where === 'all') return nodeCount
    // The named node, or the region's only node, may be the primary itself, now or after a failover. So one
    // node is all that is certain.
    return where === 'any' ? Math.min(2, nodeCount) : 1
  }

  return definePolicy({
    name,
    target: targetOf(where),
    timeoutMs,
    onTimeout,
    acknowledgedBy,
    check: cluster => checkNodesNamed(where, cluster),
  })
}

export function isAppliedOnAll({ name }: WritePolicy): boolean {
  return name === 'appliedOn(all)'
}

function targetOf(where: string): Target {
  if (where === 'any') return ANY_REPLICA
  return {
    key: `on ${where}`,
    reached(cluster, timeline, offset) {
      const nodes = nodesNamed(where, cluster)
      return nodes.length > 0 && nodes.every(node => hasPosition(node, cluster, timeline, offset))
    },
  }
}

/** The nodes that `where` names. */
function nodesNamed(where: string, cluster: Pick<Cluster, 'nodes'>) {
  if (where === 'all') return cluster.nodes
  const named = cluster.nodes.filter(node => node.id === where)
  return named.length > 0 ? named : cluster.nodes.filter(node => node.region === where)
}

/** Throws when `where` names no node, or an address that several servers share. */
function checkNodesNamed(where: string, cluster: Pick<Cluster, 'nodes'>): void {
  if (where === 'any') return
  const nodes = nodesNamed(where, cluster)
  if (nodes.length === 0) {
    const regions = [...new Set(cluster.nodes.flatMap(({ region }) => region ?? []))]
    throw new ConfigurationError(
      `appliedOn("${where}") names neither a server (${cluster.nodes.map(node => node.id).join(', ')}) nor a region (${regions.join(', ') || 'none is configured'}), nor 'any' or 'all'`,
    )
  }

  const hidden = nodes.find(node => node.balanced)
  if (hidden !== undefined) {
    throw new ConfigurationError(
      `appliedOn("${where}") waits for ${hidden.id}, but several servers share its address. So it cannot know when all of them have applied a write. List each server separately`,
    )
  }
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
