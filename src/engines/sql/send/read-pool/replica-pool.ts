/**
 * Where `db.replica.pool` differs from `db.pool`, so that it answers as a plain pool on a replica did.
 *
 * A lag check asks about a replica itself. The primary would answer that there is no lag, and reads move there precisely when
 * the replicas lag. So such a statement ignores its session, and stays with the read pool's addresses (`lag-check.ts`).
 */

import type { Scope } from '../../../../modes/scope.ts'
import { replica } from '../../../../modes/strategies/replica.ts'
import type { StatementOptions } from '../../options/query-options.ts'
import type { SqlStatement } from '../../statement/classified.ts'

const ON_ANY_REPLICA: StatementOptions = {
  on: 'replica',
  ladder: [replica({ maxLagMs: Number.MAX_SAFE_INTEGER })],
  guarantee: undefined,
  bookmark: undefined,
}

/** Whether a statement that needs the primary through `db.pool` is an ordinary read with these options. */
export function isReadOfReplicaPool({ suitsReadPool, hint }: SqlStatement, options: StatementOptions | undefined): boolean {
  return options?.side === 'replica' && suitsReadPool === true && (options.on ?? hint) !== 'primary'
}

/** The options with which a lag check must be sent, without a session. `undefined`: it runs with those that it has. */
export function lagCheckOptions(statement: SqlStatement, options: StatementOptions, scope: Scope): StatementOptions | undefined {
  const hasThem = options.ladder === ON_ANY_REPLICA.ladder
  const lagCheckOf = typeof scope === 'object' ? scope : undefined
  return !hasThem && isReadOfReplicaPool(statement, options) ? { ...options, ...ON_ANY_REPLICA, lagCheckOf } : undefined
}
