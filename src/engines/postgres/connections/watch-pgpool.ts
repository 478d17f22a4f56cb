/** Warns if the primary's address is a pgpool-II that balances reads: see `pgpool.ts`. */
import type { Cluster } from '../../../core/cluster/cluster.js'
import type { OperatorLog } from '../../../core/events/operator-log.js'
import type { Node } from '../../../core/node/node.js'
import { inBackground } from '../../../core/support/in-background.js'
import { isServerError } from '../driver/driver-errors.js'
import { BALANCING_PGPOOL, isBalancingPgpool } from './identify/pgpool.js'
import type { PostgresNode } from './postgres-node.js'

/** Bounded, because the probe itself may be what makes an unknown pooler close the connection. */
const MAX_ATTEMPTS = 3

/** Probes each address once, when it first leads to the primary. `targetOf` returns `undefined` for a removed node. */
export function watchPgpool(cluster: Cluster, targetOf: (node: Node) => PostgresNode | undefined, log: OperatorLog): void {
  const attemptsLeft = new WeakMap<Node, number>()

  function warnOf({ id }: Node): void {
    const { found, why, advice } = BALANCING_PGPOOL
    log.once({ kind: 'balancing-pgpool', subject: id }, `${id} ${found}: ${why}. To fix this, ${advice}`)
  }

  function checkIfNew(): void {
    const { primary } = cluster
    if (primary === undefined) return
    const left = attemptsLeft.get(primary) ?? MAX_ATTEMPTS
    const target = left > 0 ? targetOf(primary) : undefined
    if (target?.monitoredServer === undefined) return

    attemptsLeft.set(primary, 0)
    inBackground(() => target.runBehindMonitor(isBalancingPgpool)).then(
      isBalancing => isBalancing && warnOf(primary),
      error => isServerError(error) || attemptsLeft.set(primary, left - 1),
    )
  }

  checkIfNew()
  cluster.onChange(checkIfNew)
}
