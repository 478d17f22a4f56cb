/** A ladder that reads from one given replica only. */
import { replicaTarget } from '../../core/cluster/target.ts'
import { defineRung, type Ladder, type Rung, rulesOf, type Step } from '../../core/routing/ladder.ts'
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
