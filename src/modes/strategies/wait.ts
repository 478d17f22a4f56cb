/** The rung `wait()`: waits for a replica to apply the session's writes. */

import { defineRung, type Rung, type Vain } from '../../core/routing/ladder.ts'
import { isReadable } from '../../core/routing/pick-replica.ts'
import { MAX_TIMER_MS, number } from '../../core/support/kinds.ts'
import { checkOptions } from '../../core/support/options.ts'

/** No replica is expected to catch up in time. */
const VAIN: Vain = Object.freeze({ kind: 'vain' })

export interface WaitOptions {
  /** The longest wait, in milliseconds. Default 50. */
  readonly budgetMs?: number
}

/**
 * Waits for the first replica to reach the position that the read needs. The read moves to the next rung immediately if no
 * replica is expected to get there within the budget, based on each replica's lag and how fast it catches up.
 */
export function wait(options: WaitOptions = {}): Rung {
  checkOptions('wait()', options, { budgetMs: number({ min: 0 }) })
  const budgetMs = Math.min(MAX_TIMER_MS, options.budgetMs ?? 50)

  return defineRung({
    name: 'wait',
    fenced: true,
    step({ cluster, fence, excluded, now }) {
      if (fence.kind !== 'at') return undefined
      const readable = cluster.nodes.filter(node => isReadable(node, excluded))
      if (readable.length === 0) return undefined
      const isInTime = readable.some(
        node => cluster.expectedWaitMs(node, fence.lineage, fence.offset, now, fence.others) <= budgetMs,
      )
      return isInTime ? { kind: 'wait', budgetMs } : VAIN
    },
  })
}
