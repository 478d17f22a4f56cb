/** Decides whether the primary retries a client's statement that has failed on a replica, and reports such a retry. */
import { publish } from '../../../../core/events/events.ts'
import { PrimaryRetry } from '../../../../core/execution/replica-errors.ts'
import { Reroute } from '../../../../core/routing/reroute.ts'
import type { SqlTypes } from '../../statement/sql-types.ts'
import type { ClientStatement, SqlHeldConnection } from '../held-connection.ts'
import type { Client } from './client-state.ts'

/** Why the primary should run the statement. `undefined`: the application gets the error. */
export function rerouteFor<T extends SqlTypes>(
  client: Client<T>,
  replica: SqlHeldConnection<T>,
  statement: ClientStatement<T>,
  error: unknown,
  wasAborted = false,
): Reroute | undefined {
  const { executor } = client.statements
  if (hasDeliveredRows(statement.input)) return undefined
  if (staysOnReplica(statement, replica) && executor.replicaErrors.isConflict(error)) return undefined

  // Without a reason of the engine's, the replica lacks a migration.
  if (client.mayWorkOnPrimary(statement.classified, error)) {
    return new Reroute(executor.context.engine.rerouteReasonOf(error, true) ?? 'not-caught-up', error)
  }

  // In an aborted transaction the error only repeats an earlier one.
  if (wasAborted || staysOnReplica(statement, replica)) return undefined
  return executor.replicaErrors.retryFor(error, replica.transaction.node)
}

/** Whether the application wants to keep the statement, or its whole transaction, off the primary. */
export function staysOnReplica<T extends SqlTypes>(statement: ClientStatement<T>, replica: SqlHeldConnection<T>): boolean {
  const { classified, options } = statement
  return replica.transaction.route?.isForReplicasOnly || (options.on ?? classified.statement.hint) === 'replica'
}

export function publishReroute<T extends SqlTypes>(client: Client<T>, replica: SqlHeldConnection<T>, reroute: Reroute): void {
  const { reason, cause, isTentative } = reroute
  const db = client.statements.executor.cluster.name
  if (!isTentative) publish('tidemark:reroute', () => ({ db, node: replica.transaction.node.id, reason, cause }))
}

/** To be called when the primary has run the statement without an error. */
export function logRetry<T extends SqlTypes>(client: Client<T>, reroute: Reroute): void {
  if (reroute instanceof PrimaryRetry) client.statements.executor.replicaErrors.logSuccess(reroute)
}

/** A stream of mysql2 is sent like any other statement, and cannot be repeated after its first row. */
function hasDeliveredRows(input: unknown): boolean {
  return (input as { readonly isSpent?: boolean }).isSpent === true
}
