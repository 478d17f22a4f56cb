/**
 * Refuses a statement of `pool.query()` or an adapter that only makes a setting, takes a lock or begins a transaction.
 *
 * Its state could stay with its caller (`state/left-states.ts`). But such a statement usually comes at startup or from a hook, and is
 * meant for the requests, which it would never reach. Only state that a script makes for itself is accepted, and a SET
 * that changes nothing (`unchanged-settings.ts`).
 */
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import { ConfigurationError } from '../../../core/support/errors.ts'
import { CHARACTER_SET, type Changes, isForScript } from '../state/names.ts'
import type { StateFacts } from '../state/state-change.ts'

const REMEDY = 'Send it and the statements that need it on one checked-out connection, or in one transaction of your ORM'
const BEGINS = `this statement begins a transaction on a connection that is released right after it, which would roll the transaction back. ${REMEDY}`
const LEAVES_STATE = `this statement leaves a setting, a lock or other state on a connection that is released and reset right after it. ${REMEDY}. For a setting of all connections, use the hook for new connections, and send the statement on the connection that the hook is given`

export function isLoneState(
  statement: StateFacts,
  text: string | undefined,
  reader: { changesBy(text: string): Changes },
): boolean {
  return (
    statement.transactionAfter === 'open' || (statement.onlyLeavesState === true && !isOfScript(reader.changesBy(text ?? '')))
  )
}

/** Returns the error for the caller. It is logged too, because startup code often ignores the errors of such statements. */
export function loneStateRefusal(statement: StateFacts, text: string | undefined, log: OperatorLog): Error {
  const error = new ConfigurationError(statement.transactionAfter === 'open' ? BEGINS : LEAVES_STATE)
  const verb = /[a-z]+/i.exec(text ?? '')?.[0].toUpperCase() ?? ''
  log.once({ kind: 'lone-state', subject: verb }, `"${verb} …" was refused: ${error.message}`, error)
  return error
}

function isOfScript({ makes, ends }: Changes): boolean {
  const isNamed = makes.length + ends.length > 0
  return isNamed && makes.every(isForScript) && ends.every(name => isForScript(name) || name === CHARACTER_SET)
}
