/** What a canary needs of one opening of a database. */

import type { Node } from '../../core/node/node.ts'
import type { Assembly } from './assemble.ts'
import type { DatabaseTypes } from './dialect.ts'
import type { CanaryHost } from './tables/canary.ts'

export function canaryHost<T extends DatabaseTypes>(
  { database, dialect }: Assembly<T>,
  session: CanaryHost['session'],
): CanaryHost {
  return {
    name: database.cluster.name,
    table: dialect.canaryTable,
    clock: database.clock,
    session,
    replicas: () =>
      database.executor.context.useReplicas === false ? [] : database.cluster.nodes.filter(isSingleReplica).map(({ id }) => id),
    hasRegions: dialect.hasRegions === true,
    // A reopened database joins its regions after the canaries have restarted.
    get lagMeters() {
      return database.executor.context.regions?.lagMeters ?? []
    },
    log: database.log,
  }
}

function isSingleReplica({ usable, role, balanced }: Node): boolean {
  return usable && role === 'replica' && !balanced
}
