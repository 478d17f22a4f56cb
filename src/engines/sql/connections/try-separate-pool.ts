/** Tries at the start whether a pool can open its own connections to the primary, because a read may first move days later. */
import type { Cluster } from '../../../core/cluster/cluster.ts'
import { acquireFrom } from '../../../core/engine/acquire-from.ts'
import type { EngineNode } from '../../../core/engine/engine.ts'
import type { SeparatePool } from '../../../core/fairness/pool-shares.ts'
import { ConfigurationError } from '../../../core/support/errors.ts'

const WAIT_MS = 5_000

interface Servers {
  readonly cluster: Cluster
  readonly nodes: readonly EngineNode[]
}

/** Resolves to the problem, whose `cause` is the driver's error. `undefined`: there is none, or the primary does not answer. */
export async function trySeparatePool({ cluster, nodes }: Servers, pool: SeparatePool): Promise<ConfigurationError | undefined> {
  const primary = nodes.find(({ node }) => node === cluster.primary && node.usable)
  if (primary === undefined) return undefined

  const signal = AbortSignal.timeout(WAIT_MS)
  try {
    const lease = await acquireFrom(primary, { share: pool, signal })
    // The application may still add listeners, which this connection would lack.
    lease.release(true)
    return undefined
  } catch (cause) {
    if (signal.aborted) return undefined
    return new ConfigurationError(
      `the read pool cannot connect to the primary ${primary.node.id}, so a read that moves there would fail: ${(cause as Error)?.message}. Let the reader's user log in there, with the options and hooks that it has on the replica`,
      { cause },
    )
  }
}
