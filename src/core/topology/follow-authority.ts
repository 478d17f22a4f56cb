/** Lets Tidemark follow an authority: a system that chooses the primary, such as Patroni. */
import { type Authority, AuthorityFollower } from '../cluster/authority.ts'
import type { Cluster } from '../cluster/cluster.ts'
import type { Monitor } from '../cluster/monitor.ts'
import type { EngineNode } from '../engine/engine.ts'
import type { Clock } from '../time/clock.ts'

interface FollowerParts {
  readonly cluster: Cluster
  readonly clock: Clock
  readonly monitor: Monitor
  readonly pollTimeoutMs: number
  readonly warn: (message: string) => void
}

export function followAuthority(
  authority: Authority,
  { cluster, clock, monitor, pollTimeoutMs: timeoutMs, warn }: FollowerParts,
  members: { readonly nodes: readonly EngineNode[] },
): AuthorityFollower {
  const refresh = () => {
    // The address of a server may lead to another one by now.
    for (const node of members.nodes) node.renewProbe?.()
    return monitor.refresh()
  }

  return new AuthorityFollower(authority, { cluster, clock, timeoutMs, refresh, warn, isIdle: () => monitor.isResting })
}
