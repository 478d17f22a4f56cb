/**
 * Finds two addresses that lead to one server. That happens for a time when a writer's and a reader's name change places.
 * The server must count once: not as two replicas of a quorum, and not as its own rival for the primary's role.
 */
import type { Node, NodeProblem } from '../node/node.ts'
import { SILENT_AFTER } from './choose-primary.ts'

/**
 * The declared primary's address, if it leads to the same writable server as `chosen`. It is the better one, because a
 * replica's address may have a read-only user or a smaller pool. One missed poll does not change that, nor do late polls
 * of an address that still answers.
 */
export function declaredAddressOf(chosen: Node, nodes: readonly Node[]): Node | undefined {
  const declared = nodes.find(node => node.declaredPrimary && node.incarnation === chosen.incarnation)
  return declared?.role === 'primary' && (declared.health.unanswered < SILENT_AFTER || declared.health.isOnlySlow)
    ? declared
    : undefined
}

/**
 * Decides through which node to use the server that has just answered at `node`, and sets `twinOf` on the duplicate. The
 * primary's address, `preferred`, wins. Otherwise the node that reached the server first wins. Returns the other node if
 * that has just become the duplicate.
 */
export function resolveDuplicates(node: Node, nodes: readonly Node[], preferred: Node | undefined): Node | undefined {
  const declared = preferred && declaredAddressOf(preferred, nodes)
  const standsFor = (other: Node) =>
    (other.health.reachable || other === declared) && !other.balanced && other.twinOf === undefined
  const isSame = (other: Node) => other !== node && other.incarnation === node.incarnation && standsFor(other)
  const other = node.balanced ? undefined : nodes.find(isSame)
  node.setTwinOf(node === preferred ? undefined : other)
  if (other === undefined || node !== preferred) return undefined
  other.setTwinOf(node)
  return other
}

export function duplicateProblemOf({ twinOf }: Node): NodeProblem | undefined {
  return twinOf && { reason: `leads to the same server as ${twinOf.id}, and is not used as long as it does` }
}
