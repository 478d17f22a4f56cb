import type { ConnectionWait } from '../fairness/connection-wait.ts'
import type { EngineNode, Lease } from './engine.ts'

/** Waits for a connection of `target`. Other people's engines implement `acquired`, so its parameters must stay. */
export function acquireFrom<L extends Lease>(target: EngineNode<L>, wait: ConnectionWait): Promise<L> {
  return target.acquired(wait.share, wait.signal, wait.caller, wait.leftMs)
}
