/** Decides after an error whether its node counts as unreachable, and whether another node may serve the read. */
import type { Cluster } from '../cluster/cluster.ts'
import type { Monitor } from '../cluster/monitor.ts'
import type { Engine } from '../engine/engine.ts'
import type { Node } from '../node/node.ts'
import { Reroute } from '../routing/reroute.ts'
import { untilAborted } from '../time/until-aborted.ts'
import { explainConnectError, markConnectError } from './connect-errors.ts'

export interface NodeErrorsContext {
  readonly engine: Pick<Engine, 'rerouteReasonOf'>
  readonly cluster: Cluster
  readonly monitor: Monitor
  readonly onFullPool?: ((error: unknown) => void) | undefined
}

/**
 * Checks whether an error means that a node cannot be reached. If no connection could be opened (`connecting`), the
 * node counts as unreachable at once. If an open connection broke, that is no proof. Then all nodes are asked soon.
 */
export function noteError(
  error: unknown,
  node: Node,
  connecting: boolean,
  { engine, cluster, monitor, onFullPool }: NodeErrorsContext,
): void {
  if (connecting) markConnectError(error)
  const reason = engine.rerouteReasonOf(error, false)
  if (reason === 'busy' && connecting && node === cluster.primary) onFullPool?.(error)
  if (reason !== 'unreachable') return
  if (connecting) {
    cluster.lose(node, { reason: error instanceof Error ? error.message : String(error), cause: error })
    explainConnectError(error, cluster.whyNotReplaced(node))
  }
  monitor.nudge()
}

/** Returns a `Reroute` if another node may serve the failed read. Otherwise returns the error itself. */
export function rerouted(error: unknown, node: Node, connecting: boolean, context: NodeErrorsContext): unknown {
  // After `close()` no other node has a connection either.
  if (error instanceof Reroute || (connecting && context.monitor.isStopped)) return error
  noteError(error, node, connecting, context)
  // The error of a connection hook says nothing about the read: a hook that writes does not make the read a write.
  const reason = context.engine.rerouteReasonOf(error, node.role === 'replica' && !connecting)
  if (reason !== undefined) return new Reroute(reason, error)
  // No connection could be had here, for whatever reason. Another node may have one.
  return connecting ? new Reroute('unreachable', error) : error
}

/** Brings `cluster.writable` up to date, after a failure that does not prove that the primary is down. */
export async function checkPrimary(
  { cluster, monitor }: Pick<NodeErrorsContext, 'cluster' | 'monitor'>,
  signal: AbortSignal | undefined,
): Promise<void> {
  if (cluster.writable) await untilAborted(monitor.poll(cluster.primary!), signal)
}
