/** Sends a statement behind others that have no answer yet, as the driver does with `pipeline`. */
import type { ClientStatement } from '../../sql/pool/held-connection.ts'
import type { Lease } from '../connections/application/lease.ts'
import { settingsOf } from '../connections/application/transaction-settings.ts'
import { afterRequest, isPipelined } from '../driver/driver.ts'
import { isServerError } from '../driver/driver-errors.ts'
import type { Reply } from '../driver/steps.ts'
import type { PostgresTypes } from '../postgres-types.ts'
import { sendStatement } from '../send/send.ts'
import { isTimeValue } from '../statement/text/dependencies.ts'

/**
 * `driver/plan.ts` says why a pooler rules it out. Whether old values of sequences can be cleared depends on the answers so far.
 * A value such as `'now'` needs a check of the replica's clock.
 */
export function mayPipe(lease: Lease, { values, classified }: ClientStatement<PostgresTypes>): boolean {
  if (lease.writes === undefined && isTimeValue(values)) return false

  const { statement, readsSequences } = classified
  const isAboutRows = statement.kind === 'read' || statement.targets.length > 0
  return isAboutRows && !readsSequences && isDirect(lease) && isPipelined(lease.connection)
}

/** Whether the connection keeps its server and its settings, so that nothing of Tidemark's must travel with a statement. */
export function isDirect({ pooler, connection }: Lease): boolean {
  return pooler === undefined && settingsOf(connection).length === 0
}

/** Resolves when the transaction's status shows the answer. The driver applies `query_timeout`, and then closes the connection. */
export function sendPiped(lease: Lease, { input, values, classified }: ClientStatement<PostgresTypes>): Promise<Reply> {
  return new Promise(resolve => {
    sendStatement(lease, { input, values, statement: classified.statement, fetches: 'nothing' }, reply =>
      isServerError(reply.error) ? afterRequest(lease.connection, () => resolve(reply)) : resolve(reply),
    )
  })
}
