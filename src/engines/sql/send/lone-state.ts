/**
 * Refuses a statement that exists only for later statements on its connection, if that connection is released right after it.
 *
 * A plain pool keeps such state, and a script's next statement usually gets the same connection. Tidemark resets the connection,
 * because its next user may be another tenant. The script would then go on without its transaction, role or lock.
 */
import type { OperatorLog } from '../../../core/events/operator-log.js'
import { ConfigurationError } from '../../../core/support/errors.js'
import type { SqlStatement } from '../statement/classified.js'

export type StateFacts = Pick<SqlStatement, 'transactionAfter' | 'onlyLeavesState'>

const REMEDY = 'Send it and the statements that need it on one checked-out connection, or in one transaction of your ORM'
const BEGINS = `this statement begins a transaction on a connection that is released right after it, which would roll the transaction back. ${REMEDY}`
const LEAVES_STATE = `this statement leaves a setting, a lock or other state on a connection that is released and reset right after it. ${REMEDY}. For a setting of all connections, use the hook for new connections, and send the statement on the connection that the hook is given`

/** The reset has the same effect, and cleanup code sends it even if the statement that turned the checks off has failed. */
const RESTORES_CHECKS = /^\s*set\s+(?:session\s+|@@(?:session\.)?)?foreign_key_checks\s*=\s*(?:1|on)[\s;]*$/i

/** Returns the error for the caller. It is logged too, because startup code often ignores the errors of such statements. */
export function loneStateRefusal(statement: StateFacts, text: string | undefined, log: OperatorLog): Error | undefined {
  const begins = statement.transactionAfter === 'open'
  if (!begins && (!statement.onlyLeavesState || RESTORES_CHECKS.test(text ?? ''))) return undefined

  const error = new ConfigurationError(begins ? BEGINS : LEAVES_STATE)
  const verb = /[a-z]+/i.exec(text ?? '')?.[0].toUpperCase() ?? ''
  log.once({ kind: 'lone-state', subject: verb }, `"${verb} …" was refused: ${error.message}`, error)
  return error
}
