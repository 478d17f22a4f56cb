import type { ConnectionWait } from '../fairness/connection-wait.js'
import type { EngineNode, Lease } from './engine.js'

/** Waits for a connection of `target`. Other people's engines implement `acquired`, so its parameters must stay. */
export function acquireFrom<L extends Lease>(target: EngineNode<L>, wait: ConnectionWait): Promise<L> {
  return target.acquired(wait.share, wait.signal, wait.caller, wait.leftMs)
}
