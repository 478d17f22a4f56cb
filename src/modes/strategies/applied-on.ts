/** The write policy `appliedOn()`: a write is acknowledged once the named servers have applied it. */
import type { Cluster } from '../../core/cluster/cluster.ts'
import { ANY_REPLICA, hasPosition, type Target } from '../../core/cluster/target.ts'
import type { WritePolicy } from '../../core/seam/write-policy.ts'
import { describeValue } from '../../core/support/describe-value.ts'
import { ConfigurationError } from '../../core/support/errors.ts'
import { checkOptions, withDefaults } from '../../core/support/options.ts'
import { ACKNOWLEDGE_DEFAULTS, ACKNOWLEDGE_OPTIONS, type AcknowledgeOptions, definePolicy } from './policy-terms.ts'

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
