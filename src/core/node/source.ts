import type { Node } from './node.ts'

/** A server whose state only moves forward. Without an `incarnation`, it cannot be recognised again. */
export interface Source {
  readonly node: Node
  readonly incarnation: string | undefined
}

/** The server of a connection. Behind a balanced address, the connection's next statement may reach another one. */
export function sourceOf(node: Node, connection: { readonly incarnation: string | undefined }): Source {
  return { node, incarnation: node.balanced ? undefined : connection.incarnation }
}
