import type { Scope } from '../../../../modes/scope.ts'
import type { StatementOptions } from '../../options/query-options.ts'
import type { SqlStatement } from '../../statement/classified.ts'

/**
 * Whether a read asks for the role of the server behind `db.pool`, as a script's `SELECT pg_is_in_recovery()` does before it
 * writes. Writes go to the primary, so only its answer is right, however fresh a replica is.
 */
export function isHealthCheck({ showsReplication, hint }: SqlStatement, options: StatementOptions, scope: Scope): boolean {
  return showsReplication === true && scope === 'latest' && options.side === undefined && (options.on ?? hint) !== 'replica'
}
