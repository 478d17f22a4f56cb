import type { EngineNode, Lease } from '../../core/engine/engine.ts'
import type { NodeLease } from '../../core/execution/execution-context.ts'
import type { Node } from '../../core/node/node.ts'
import type { ConnectingStep } from '../../core/read/own-connection.ts'
import type { ReadingParts } from '../../core/read/read-request.ts'
import type { Fence } from '../../core/routing/fence.ts'
import type { ReadRequest } from '../../core/walk/walk.ts'
import { gatherFreshest } from './gather.ts'
import { QuorumConnections } from './quorum-connections.ts'

/**
 * A quorum's decision: ask `size` of the candidates for their positions, and read from the freshest. Candidates are asked in
 * the given order, and one that does not answer is replaced by the next.
 */
export class QuorumStep implements ConnectingStep {
  readonly kind = 'gather'
  readonly candidates: readonly Node[]
  readonly size: number
  readonly timeoutMs: number
  readonly fence: Fence

  constructor(candidates: readonly Node[], size: number, timeoutMs: number, fence: Fence) {
    this.candidates = candidates
    this.size = size
    this.timeoutMs = timeoutMs
    this.fence = fence
  }

  connect<L extends Lease, N extends EngineNode<L>>(request: ReadRequest, parts: ReadingParts<L, N>): Promise<NodeLease<L>> {
    const { cluster, nodes, clock } = parts.context
    const connections = new QuorumConnections(parts, request, request.share)
    return gatherFreshest(this, { cluster, nodes, clock, connections }, request.signal)
  }
}
