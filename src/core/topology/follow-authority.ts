/** Lets Tidemark follow an authority: a system that chooses the primary, such as Patroni. */
import { type Authority, AuthorityFollower } from '../cluster/authority.ts'
import type { Cluster } from '../cluster/cluster.ts'
import type { Monitor } from '../cluster/monitor.ts'
import type { EngineNode } from '../execution/engine.ts'
import type { Clock } from '../time/clock.ts'

interface Followed {
  readonly cluster: Cluster
  readonly clock: Clock
  readonly nodes: readonly EngineNode[]
  warn(message: string): void
}

export function followAuthority(
  authority: Authority,
  database: Followed,
  monitor: Monitor,
  timeoutMs: number,
): AuthorityFollower {
  const { cluster, clock } = database
  const refresh = () => {
    // The address of a server may lead to another one by now.
    for (const node of database.nodes) node.renewProbe?.()
    return monitor.refresh()
  }

  const warn = (message: string) => database.warn(message)
  return new AuthorityFollower(authority, { cluster, clock, timeoutMs, refresh, warn, isIdle: () => monitor.isResting })
}
