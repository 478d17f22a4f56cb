/** The error of a read that no rung of its ladder could serve. */
import type { Cluster } from '../cluster/cluster.js'
import { Position } from '../position/position.js'
import { TidemarkError } from '../support/errors.js'
import { entriesOf, type Fence } from './fence.js'
import type { Walk } from './walk.js'

/** No rung of the ladder could serve the read. The message says what the read needed and why each node could not serve it. */
export class NotServedError extends TidemarkError {
  declare readonly code: 'TIDEMARK_NOT_SERVED'
  /** What a node must have applied to serve the read, in words. */
  readonly required: string
  /** For each node, its role and position, or the reason why it is not used, in words. */
  readonly nodes: readonly string[]
  readonly waitedMs: number
  constructor(required: string, nodes: readonly string[], waitedMs: number, options?: ErrorOptions) {
    super(
      'TIDEMARK_NOT_SERVED',
      `no rung of the ladder could serve this read; it needs ${required}. ${nodes.join('; ')}. ` +
        'Repair the nodes, raise the budget of a rung, or add a rung that accepts less (stale, notReady).',
      options,
    )
    this.required = required
    this.nodes = nodes
    this.waitedMs = waitedMs
  }
}

/** The error for a read that has reached the end of its ladder. */
export function notServed(walk: Walk, cluster: Cluster): NotServedError {
  const required = requiredBy(walk.request.fence)
  const nodes = cluster.nodes.map(node => {
    const where = node.lineage === undefined ? 'position not known' : `at ${node.lineage}@${node.applied}`
    return `${node.id}: ${node.usable ? `${node.role}, ${where}` : node.problem?.reason}`
  })
  return new NotServedError(required, nodes, walk.waitedMs, { cause: walk.lastCause })
}

function requiredBy(fence: Fence): string {
  if (fence.kind === 'none') return 'any healthy node'
  if (fence.kind === 'primary' && fence.isLatest) return 'the primary, which alone knows the latest commit'
  return fence.kind === 'at' ? Position.of(entriesOf(fence)).toString() : 'the primary'
}
