/** Decides what a replica has, and whether it serves a read, independently of the machine's speed. */
import type { Outcome } from '../../src/index.ts'
import type { Cluster } from '../../src/testing/index.ts'
import { collect } from './failover.ts'
import { until } from './until.ts'

/** Runs `work` while the replicas apply nothing. Afterwards they have caught up, even if `work` has failed. */
export async function whilePaused<T>(cluster: Cluster, work: () => Promise<T>, replicas = cluster.replicas): Promise<T> {
  try {
    for (const replica of replicas) await cluster.pause(replica)
    return await work()
  } finally {
    for (const replica of replicas) await cluster.resume(replica)
    for (const replica of replicas) await cluster.caughtUp(replica)
  }
}

/**
 * Runs `read`, and repeats it only if the primary has served it because a check of the catalog or the settings was late.
 * It observes all reads of this process, so no unrelated read may run meanwhile.
 */
export async function afterChecks<T>(read: () => PromiseLike<T>): Promise<{ result: T; outcomes: readonly Outcome[] }> {
  using reads = collect('tidemark:read')
  let result!: T

  await until(async () => {
    reads.messages.length = 0
    result = await read()
    return reads.messages.every(({ reason }) => reason !== 'catalog-pending')
  }, 'the catalog and the settings are checked')

  return { result, outcomes: reads.messages }
}

/** Like {@link afterChecks}, and rejects if the primary has served `read` for any other reason. */
export async function onReplica<T>(read: () => PromiseLike<T>): Promise<T> {
  const { result, outcomes } = await afterChecks(read)
  if (outcomes.length === 0) throw new Error('Tidemark has routed no read')

  const reasons = outcomes.flatMap(({ reason }) => reason ?? [])
  if (reasons.length > 0) throw new Error(`the primary has served the read: ${reasons.join(', ')}`)
  return result
}
