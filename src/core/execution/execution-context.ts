/** The objects that every read and write needs, such as the cluster and the router. */

import type { Cluster } from '../cluster/cluster.ts'
import type { Monitor } from '../cluster/monitor.ts'
import type { Engine, EngineNode, FullServerRules, Lease, NodeSpec } from '../engine/engine.ts'
import type { AdmissionOptions } from '../fairness/admission.ts'
import type { Node } from '../node/node.ts'
import type { Ladder } from '../routing/ladder.ts'
import type { Router } from '../walk/router.ts'
import type { LostWriteDetector } from './lost-write-detector.ts'
import type { RetryRule } from './replica-errors.ts'

export interface ExecutionContext<L extends Lease, N extends EngineNode<L>> extends AdmissionOptions {
  readonly engine: Pick<Engine<NodeSpec, N>, 'rerouteReasonOf' | 'isLoginRefused' | 'readLog'> & FullServerRules & RetryRule
  readonly cluster: Cluster
  /** Tells the operator of a problem. */
  readonly warn: (message: string) => void
  readonly router: Router
  readonly monitor: Monitor
  readonly nodes: ReadonlyMap<Node, N>
  readonly lostWriteDetector: LostWriteDetector
  readonly ladder: Ladder
  /** The bound of commit wait, in milliseconds. Default: writes do not wait. */
  readonly commitWaitMs?: number | undefined
  /** Without commit wait: to be called for each statement that it would hold. */
  readonly onUnheldWrite?: (() => void) | undefined
  /** Gets the error of a caller for whom the primary had no free connection, before the caller does. */
  readonly onFullPool?: ((error: unknown) => void) | undefined
  /** `false`: no read may have another ladder than `ladder`, which has only the primary. Both may change. Default true. */
  readonly useReplicas?: boolean | undefined
  /** The ladder while replicas are on. */
  readonly configuredLadder: Ladder
  /** See the option of this name. Default 0. */
  readonly failoverWaitMs?: number | undefined
  /** How long a server may take to tell its position. Milliseconds. */
  readonly pollTimeoutMs: number
  /** See the option of this name. Default: on demand. */
  readonly latestByTable?: boolean | undefined
  /**
   * Makes sure that the known state of the servers is up to date. Call it before each request. `undefined`: the servers
   * are polled regularly, so there is nothing to wait for. Otherwise the promise settles when all servers have been
   * asked.
   */
  readonly watched: () => Promise<void> | undefined
  /** Returns a promise while the primary must not take writes in this timeline yet. Default: it always may. */
  readonly announceTimeline?: (timeline: string) => Promise<void> | undefined
}

/** A lease (a connection in use), and the node that it leads to. */
export interface NodeLease<L extends Lease> {
  readonly lease: L
  readonly node: Node
}
