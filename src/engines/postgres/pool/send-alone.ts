/** Sends a client's statement as the driver would, with no query of Tidemark's around it. */
import type { ClientStatement } from '../../sql/pool/held-connection.ts'
import type { Lease } from '../connections/application/lease.ts'
import { settingsOf } from '../connections/application/transaction-settings.ts'
import { afterRequest, type Connection, isPipelined, type QueryCallback, send } from '../driver/driver.ts'
import { isServerError } from '../driver/driver-errors.ts'
import type { Reply } from '../driver/steps.ts'
import type { PostgresTypes } from '../postgres-types.ts'
import { mayNameVirtualPid } from '../send/virtual-pid.ts'
import { isTimeValue } from '../statement/text/dependencies.ts'
import type { StatementTimer } from './timed-statement.ts'

export type Answer = Partial<Pick<Reply, 'result' | 'error' | 'positionError'>>

/**
 * Whether the statement may be sent behind others that have no answer yet. `driver/plan.ts` says why a pooler rules that out.
 * Old values of sequences can be cleared only if the transaction has not failed, which depends on those answers.
 * A value such as `'now'` needs a check of the replica's clock. No server knows a virtual PID.
 */
export function mayPipe(lease: Lease, { input, values, classified }: ClientStatement<PostgresTypes>): boolean {
  if ((lease.writes === undefined && isTimeValue(values)) || mayNameVirtualPid(input)) return false

  const { statement, readsSequences } = classified
  const isAboutRows = statement.kind === 'read' || statement.targets.length > 0
  return isAboutRows && !readsSequences && isDirect(lease) && isPipelined(lease.connection)
}

/** Whether the connection keeps its server and its settings, so that nothing of Tidemark's must travel with a statement. */
export function isDirect({ pooler, connection }: Lease): boolean {
  return pooler === undefined && settingsOf(connection).length === 0
}

/**
 * Calls back once the transaction's status shows the answer. Without a `timer`, the driver applies `query_timeout`, and then
 * closes the connection.
 */
export function sendAlone(
  connection: Connection,
  { input, values }: ClientStatement<PostgresTypes>,
  timer: StatementTimer | undefined,
  done: (answer: Answer) => void,
): void {
  const onAnswer: QueryCallback = (error, result) => {
    timer?.noteAnswer()
    if (!error) done({ result })
    else if (isServerError(error)) afterRequest(connection, () => done({ error }))
    else done({ error })
  }

  send(connection, input, values, onAnswer, timer?.timeoutMs)
}
