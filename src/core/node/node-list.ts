/** Keeps the list of a cluster's nodes, and the reason why a node is not used. Tells listeners when a node changes. */

import { publish } from '../events/events.ts'
import { Node, type NodeConfig, type NodeProblem } from './node.ts'

export type Unsubscribe = () => void

export class NodeList {
  /** The cluster's name in events, which distinguishes the clusters of one process. */
  readonly name: string
  /** Always the same array. It changes as nodes join and leave. */
  readonly nodes: readonly Node[]
  readonly #nodes: Node[]
  readonly #listeners = new Set<(node: Node) => void>()

  constructor(name: string, nodes: readonly NodeConfig[]) {
    this.name = name
    this.#nodes = nodes.map(config => new Node(config))
    this.nodes = this.#nodes
  }

  node(id: string): Node {
    const found = this.#nodes.find(node => node.id === id)
    if (found === undefined)
      throw new RangeError(`there is no server "${id}"; the servers are ${this.#nodes.map(n => n.id).join(', ')}`)
    return found
  }

  /** Adds a node to the cluster. It is a member immediately, and is used as soon as it has responded. */
  add(config: NodeConfig): Node {
    const node = new Node(config)
    this.#nodes.push(node)
    return node
  }

  remove(node: Node): void {
    const at = this.#nodes.indexOf(node)
    if (at >= 0) this.#nodes.splice(at, 1)
  }

  /** Calls `listener` after every change of a node's position, role or health. Returns a function that unsubscribes. */
  onChange(listener: (node: Node) => void): Unsubscribe {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /** Records why the node must not be used. `undefined`: it may be used. */
  protected setProblem(node: Node, problem: NodeProblem | undefined): void {
    const usable = problem === undefined
    if (node.usable === usable && node.problem?.reason === problem?.reason) return
    node.setProblem(problem)
    publish('tidemark:node', () => ({ db: this.name, node: node.id, usable, ...problem }))
  }

  protected changed(node: Node): void {
    for (const listener of this.#listeners) listener(node)
  }
}
