import type { Lease } from '../../../core/engine/engine.ts'
import { systemClock } from '../../../core/time/clock.ts'
import { settleWithin } from '../../../core/time/settle-within.ts'
import type { AttachedNode } from '../contract/orm-engine.ts'

/**
 * Runs an internal query on one of the application's connections to `node`, without routing it or touching a session. Resolves to
 * `undefined` if the checkout or `work` fails, or takes longer than `waitMs`.
 */
export async function onNode<T>(node: AttachedNode, waitMs: number, work: (lease: Lease) => Promise<T>): Promise<T | undefined> {
  const lease = await node.acquired(undefined, AbortSignal.timeout(waitMs)).catch(() => undefined)
  if (lease === undefined) return undefined

  const answer = await settleWithin(systemClock, waitMs, () => work(lease))
  lease.release('cause' in answer)
  return 'cause' in answer ? undefined : answer.value
}
