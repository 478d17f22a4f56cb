/** Logs why a pool does without a replica (`core/node/node-view.ts`), and finds out when that difference has ended. */
import type { Cluster } from '../../../core/cluster/cluster.ts'
import { inBackground } from '../../../core/context/in-background.ts'
import { acquireFrom } from '../../../core/engine/acquire-from.ts'
import type { EngineNode } from '../../../core/engine/engine.ts'
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import { READ_POOL, type Share } from '../../../core/fairness/pool-shares.ts'
import type { Node } from '../../../core/node/node.ts'
import type { Clock } from '../../../core/time/clock.ts'

const REVIEW_MS = 5_000

interface Watched {
  readonly cluster: Cluster
  readonly clock: Clock
  readonly log: OperatorLog
  readonly nodes: readonly EngineNode[]
}

/**
 * Only a new connection shows a new user or setup, and a skipped replica would get none. So while reads skip it, one
 * connection on each side is replaced now and then.
 */
export function watchSkippedReplicas(database: Watched): void {
  const { cluster, clock, log } = database
  const reviewedAt = new WeakMap<Node, number>()

  function closeOneConnection(node: Node | undefined, share?: Share): void {
    const target = database.nodes.find(each => each.node === node)
    if (target === undefined) return

    inBackground(() => acquireFrom(target, { share, signal: AbortSignal.timeout(REVIEW_MS) })).then(
      lease => lease.release(true),
      () => {},
    )
  }

  cluster.differing.onSkipped = (node, reason, isReadPool) => {
    const now = clock.now()
    if (now - (reviewedAt.get(node) ?? Number.NEGATIVE_INFINITY) < REVIEW_MS) return
    reviewedAt.set(node, now)

    const message = `${node.id} serves no reads of ${isReadPool ? 'db.replica.pool' : 'db.pool'} while ${reason}`
    log.once({ kind: 'skipped-replica', subject: message }, message)
    closeOneConnection(node)
    closeOneConnection(cluster.primary, isReadPool ? READ_POOL : undefined)
  }
}
