import type { Node } from '../../../core/node/node.ts'
import type { PoolSide } from './query-options.ts'

/** The pool that emits the events of a node's connections, and counts them. */
export function sideOfNode({ node }: { readonly node: Node }): PoolSide {
  const isPrimary = node.role === undefined ? node.definesCluster : node.role === 'primary'
  return isPrimary && !node.balanced ? 'primary' : 'replica'
}
