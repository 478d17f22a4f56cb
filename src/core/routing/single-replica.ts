/** A ladder that reads from one given replica only. */
import { hasPosition, type Target } from '../cluster/target.ts'
import { defineRung, type Ladder, type Rung, rulesOf, type Step } from './ladder.ts'
import { replica } from './replica.ts'
import { wait } from './wait.ts'

/**
 * A ladder on which only the replica `node` may serve, at once or after waiting up to `budgetMs` for it to
 * catch up. For tests of a single replica, such as the canary (a regular test in production).
 */
export function singleReplica(node: string, budgetMs: number): Ladder {
  return [restrictTo(node, replica()), restrictTo(node, wait({ budgetMs }))]
}

/** A copy of `rung` that uses only the node `id`. Every other node counts as failed. */
function restrictTo(id: string, rung: Rung): Rung {
  return defineRung({
    ...rulesOf(rung),
    step(situation): Step {
      const others = situation.cluster.nodes.filter(node => node.id !== id)
      const step = rulesOf(rung).step({ ...situation, excluded: new Set([...(situation.excluded ?? []), ...others]) })
      return step?.kind === 'wait' ? { ...step, target: replicaTarget(id) } : step
    },
  })
}

/** Ends a wait when the replica `id` has applied the position. */
export function replicaTarget(id: string): Target {
  return {
    key: `on ${id}`,
    reached: (cluster, timeline, offset) =>
      cluster.nodes.some(node => node.id === id && hasPosition(node, cluster, timeline, offset)),
  }
}
