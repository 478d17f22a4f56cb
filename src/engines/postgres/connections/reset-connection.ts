/** Resets a connection for its next user, except for the driver's prepared statements (`server/reset-statements.ts`). */
import { type Connection, destroy, forgetPrepared, send, sendAndWait } from '../driver/driver.js'
import { sendPlan } from '../driver/send-plan.js'
import type { Reply } from '../driver/steps.js'
import { RESET_ALONE } from '../send/plan.js'
import type { PreparedRow } from '../server/reset-statements.js'

/** Clears the values that `lastval()` and `currval()` would show from earlier users. If that fails, closes the connection. */
export function forgetSequences(connection: Connection): void {
  // A failed transaction takes no statement. Its caller is about to give the connection back.
  if (connection.getTransactionStatus?.() === 'E') return
  send(connection, 'DISCARD SEQUENCES', undefined, error => error && destroy(connection, error))
}

/** Resets the connection. If it rejects, the connection must be closed. */
export async function resetConnection(connection: Connection, plan = RESET_ALONE): Promise<void> {
  if (connection.getTransactionStatus?.() !== 'I') await sendAndWait(connection, 'ROLLBACK')
  const { cleanUp } = await new Promise<Reply>(resolve => sendPlan(connection, plan, undefined, resolve))
  if (cleanUp === undefined) throw new Error('the connection could not be reset')
  for (const name of noteReset(connection, cleanUp)) await sendAndWait(connection, `DEALLOCATE "${name.replaceAll('"', '""')}"`)
}

/**
 * Takes the rows of a reset. The driver prepares again what the application has dropped (`DEALLOCATE`, `DISCARD ALL`).
 * Returns the names that the application has made by SQL's PREPARE. The reset is complete only without those.
 */
export function noteReset(connection: Connection, rows: readonly unknown[]): readonly string[] {
  const [ofDriver, bySql] = [new Set<string>(), [] as string[]]
  for (const { name, from_sql } of rows as readonly PreparedRow[]) {
    if (from_sql) bySql.push(name)
    else ofDriver.add(name)
  }
  forgetPrepared(connection, ofDriver)
  return bySql
}
