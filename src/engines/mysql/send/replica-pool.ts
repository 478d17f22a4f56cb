/**
 * Where `db.replica.pool` differs from `db.pool` on MySQL, so that it answers as a plain pool on a replica did.
 *
 * A lag check asks about a replica itself. The primary would answer that there is no lag, and reads move there precisely when
 * the replicas lag. So such a statement ignores its session, and fails if no replica can answer.
 */
import { replica } from '../../../core/routing/replica.js'
import { copyWith } from '../../../core/support/copy-with.js'
import type { StatementOptions } from '../../sql/options/query-options.js'
import type { Statement } from '../statement/index.js'

const ON_ANY_REPLICA: StatementOptions = {
  on: 'replica',
  ladder: [replica({ maxLagMs: Number.MAX_SAFE_INTEGER })],
  guarantee: undefined,
  bookmark: undefined,
}

/** Whether a statement that needs the primary through `db.pool` is an ordinary read with these options. */
export function isReadOfReplicaPool(
  { suitsReadPool, mayWrite, hint }: Statement,
  options: StatementOptions | undefined,
): boolean {
  return options?.side === 'replica' && suitsReadPool === true && !mayWrite && (options.on ?? hint) !== 'primary'
}

/** The options for a lag check, which must be sent without a session. `undefined`: the statement is none. */
export function lagCheckOptions(statement: Statement, options: StatementOptions): StatementOptions | undefined {
  return statement.showsReplication && isReadOfReplicaPool(statement, options) ? copyWith(options, ON_ANY_REPLICA) : undefined
}
