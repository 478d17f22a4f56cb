/** Tells the operator of replicas that serve nothing because they differ, and of settings that may fail a read on only one server. */
import type { Cluster } from '../../../../core/cluster/cluster.ts'
import type { Node } from '../../../../core/node/node.ts'
import type { NodeView } from '../../../../core/node/node-view.ts'
import { ConnectionView } from './connection-view.ts'

/**
 * Warns once for each difference of a replica, now or later. As in `node-view.ts`, only views of one kind are compared.
 * Nodes change with every write, so two views are compared only once.
 */
export function logDifferences(cluster: Cluster, warn: (message: string) => void): void {
  const logged = new WeakMap<Node, ReadonlySet<string>>()
  const compared = new WeakMap<NodeView, NodeView>()

  const compare = (node: Node) => {
    const { primary } = cluster
    if (primary === undefined || node.role !== 'replica' || !node.usable) return
    const kind = node.views.application && primary.views.application ? 'application' : 'monitor'
    const own = node.views[kind]
    const other = primary.views[kind]
    if (!(own instanceof ConnectionView && other instanceof ConnectionView) || compared.get(own) === other) return
    compared.set(own, other)
    const differences = own.otherDifferencesFrom(other).filter(each => !logged.get(node)?.has(each))
    if (differences.length === 0) return
    logged.set(node, new Set([...(logged.get(node) ?? []), ...differences]))
    warn(
      `${node.id} may fail a read that the primary runs, or the reverse: its connections have ${differences.join('; ')}. Give both the same settings`,
    )
  }

  for (const node of cluster.nodes) compare(node)
  cluster.onChange(compare)
  logRefusals(cluster, warn)
}

/** Warns at once when a replica that has served begins to differ. An outage is otherwise told after half a minute. */
export function logRefusals(cluster: Cluster, warn: (message: string) => void): void {
  const serving = new WeakSet(cluster.nodes.filter(node => node.usable))
  cluster.onChange(node => {
    if (node.usable) serving.add(node)
    const difference = !node.usable && node.role === 'replica' && serving.has(node) ? cluster.differenceOf(node) : undefined
    if (difference === undefined) return

    serving.delete(node)
    warn(`${node.id} serves no reads while ${difference.reason}`)
  })
}
