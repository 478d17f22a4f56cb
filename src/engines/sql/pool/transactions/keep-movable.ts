/**
 * With the default guarantee, a read-only transaction that keeps its first snapshot runs on the primary.
 *
 * Such a transaction cannot leave a replica after its first read, so a later statement that needs the primary would fail, and so
 * would all of them if the replica stopped. A plain pool runs them. Only an application that has asked for replicas takes that risk.
 *
 * The isolation level is learned in three places:
 *
 * 1. At BEGIN, from its text or the primary's default (`client-states/unconnected.ts`).
 * 2. From a later SET TRANSACTION, which moves the transaction (`SqlHeldConnection.effectOf`).
 * 3. From the replica, if a hook or a setting has changed the level. The primary then repeats the first statement, whose answer
 *    the application has not seen yet (`MovableTransaction.hasWrongIsolation`).
 */
import type { Scope } from '../../../../modes/scope.ts'
import type { StatementOptions } from '../../options/query-options.ts'
import type { SqlStatements } from '../../send/statements.ts'
import { asksForReplica, type SqlClassified } from '../../statement/classified.ts'
import type { SqlTypes } from '../../statement/sql-types.ts'

interface Begin {
  readonly classified: SqlClassified
  readonly scope: Scope
  readonly options: StatementOptions
}

/** Whether the transaction that `begin` opens may use a replica only as long as it can still move to the primary. */
export function mustStayMovable<T extends SqlTypes>(begin: Begin, statements: SqlStatements<T>): boolean {
  if (!statements.hasDefaultGuarantee) return false

  const { scope, options, classified } = begin
  if (asksForReplica(classified, options) || options.ladder !== undefined || (options.guarantee ?? 'latest') !== 'latest')
    return false

  return typeof scope === 'object' ? scope.needs.guarantee === 'latest' && scope.ladder === undefined : scope === 'latest'
}

/** Whether all reads at this isolation level, in lower case, use one snapshot. An unknown level may do so. */
export function keepsSnapshot(isolation: string | undefined): boolean {
  return isolation?.startsWith('read ') !== true
}
