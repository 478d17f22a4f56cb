/** The objects that every read and write needs, such as the cluster and the router. */

import type { SessionCaches } from '../../modes/caches/session-cache.ts'
import type { InSync } from '../../modes/commit-wait/in-sync.ts'
import type { SampledLag } from '../../modes/dry-run/replicas-off.ts'
import type { Regions } from '../../modes/regions/regions.ts'
import type { PendingShares } from '../../modes/sessions/fences/pending-shares.ts'
import type { Session } from '../../modes/sessions/session/session.ts'
import type { Cluster } from '../cluster/cluster.ts'
import type { Monitor } from '../cluster/monitor.ts'
import type { AdmissionOptions } from '../fairness/admission.ts'
import type { Node } from '../node/node.ts'
import type { Guarantee } from '../position/guarantee.ts'
import type { Position } from '../position/position.ts'
import type { Ladder } from '../routing/ladder.ts'
import { COMMITTED, termsOf, type WritePolicy } from '../routing/write-policy.ts'
import type { Router } from '../walk/router.ts'
import type { Engine, EngineNode, FullServerRules, Lease, NodeSpec } from './engine.ts'
import type { LostWrites } from './errors.ts'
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
  readonly caches: SessionCaches
  readonly ladder: Ladder
  readonly writePolicy: WritePolicy | undefined
  /** See the option of this name. */
  readonly guarantee?: Guarantee | undefined
  /** The bound of commit wait, in milliseconds. Default: writes do not wait. */
  readonly commitWaitMs?: number | undefined
  /** Set together with `commitWaitMs`. */
  readonly inSync?: InSync | undefined
  /** Without commit wait: to be called for each statement that it would hold. */
  readonly onUnheldWrite?: (() => void) | undefined
  /** Gets the error of a caller for whom the primary had no free connection, before the caller does. */
  readonly onFullPool?: ((error: unknown) => void) | undefined
  /** `false`: no read may have another ladder than `ladder`, which has only the primary. Both may change. Default true. */
  readonly useReplicas?: boolean | undefined
  /** In a dry run: the last samples of the replicas' lag. */
  readonly sampledLag?: () => SampledLag | undefined
  /** The ladder while replicas are on. */
  readonly configuredLadder: Ladder
  readonly lostWrites: LostWrites
  /** See the option of this name. Default 0. */
  readonly failoverWaitMs?: number | undefined
  /** How long a server may take to tell its position. Milliseconds. */
  readonly pollTimeoutMs: number
  /** See the option of this name. Default: on demand. */
  readonly latestByTable?: boolean | undefined
  /** Called when a session has been told that its write at `position` is lost, or possibly lost. */
  readonly onLostWrite: (session: Session, position: Position) => void
  /**
   * Makes sure that the known state of the servers is up to date. Call it before each request. `undefined`: the servers
   * are polled regularly, so there is nothing to wait for. Otherwise the promise settles when all servers have been
   * asked.
   */
  readonly watched: () => Promise<void> | undefined
  /** The other regions that take writes. Default: there are none. */
  readonly regions?: Regions | undefined
  /** Default: `db.shareWrites()` stores nothing. */
  readonly pendingShares?: PendingShares | undefined
}

/** A lease (a connection in use), and the node that it leads to. */
export interface NodeLease<L extends Lease> {
  readonly lease: L
  readonly node: Node
}

/**
 * Returns the write policy for one write: its own, or the database's. `undefined`: the write is done when the primary
 * has committed it. Throws `ConfigurationError`, before anything is sent, when the write's own policy cannot work.
 */
export function policyOf(
  own: WritePolicy | undefined,
  { cluster, writePolicy }: { readonly cluster: Cluster; readonly writePolicy: WritePolicy | undefined },
): WritePolicy | undefined {
  if (own !== undefined) termsOf(own).check?.(cluster)
  const policy = own ?? writePolicy
  return policy === COMMITTED ? undefined : policy
}
