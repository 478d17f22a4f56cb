/** Whether two database objects of one process lead to the same servers. See `http/frameworks/two-databases.ts`. */

import type { Node } from '../../../core/node/node.ts'

export type Relation = 'same-database' | 'same-cluster' | 'other-cluster' | 'unknown'

interface Server {
  readonly node: Node
  readonly spec: { readonly database?: string | undefined }
}

/** Compares the servers that both have reached, whatever their addresses. */
export function relationOf(first: readonly Server[], second: readonly Server[]): Relation {
  const isReached = ({ node }: Server) => node.incarnation !== undefined
  const [own, others] = [first.filter(isReached), second.filter(isReached)]

  for (const { node, spec } of own) {
    const twin = others.find(each => each.node.incarnation === node.incarnation)
    if (twin !== undefined) return twin.spec.database === spec.database ? 'same-database' : 'same-cluster'
  }
  return own.length > 0 && others.length > 0 ? 'other-cluster' : 'unknown'
}
