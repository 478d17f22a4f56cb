/** The steps after a statement of a client that is not pinned. */

import type { SqlTypes } from '../../statement/sql-types.ts'
import type { ClientStatement } from '../held-connection.ts'
import type { PlainTransaction } from '../transactions/plain-transaction.ts'
import type { Client, Running } from './client-state.ts'

/** Waits for a statement that has been sent, and then releases the connection if the client does not need it any more. */
export async function finishStatement<T extends SqlTypes>(
  client: Client<T>,
  plain: PlainTransaction<T> | undefined,
  statement: ClientStatement<T>,
  running: Running<T>,
): Running<T> {
  try {
    const answer = await running
    notePlainStatement(client, plain, statement)
    return answer
  } catch (error) {
    plain?.stay()
    return await client.beginAgain(statement, error)
  } finally {
    // A move may have replaced the connection.
    const connection = client.heldConnection
    if (statement.classified.statement.kind === 'end' || connection?.inTransaction !== true) plain?.end()
    if (connection?.isNeeded === false) client.releaseConnection()
  }
}

/** Lets a deferred transaction warn of a write that follows a read from a replica. */
export function notePlainStatement<T extends SqlTypes>(
  { statements, heldConnection }: Client<T>,
  plain: PlainTransaction<T> | undefined,
  statement: ClientStatement<T>,
): void {
  if (plain?.isDeferred) plain.ran(statement, statements.textOf(statement.input), heldConnection?.transaction.reads.outcome)
}
