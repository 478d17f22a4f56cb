/** Resets a connection for its next user, except for the driver's prepared statements (`server/reset-statements.ts`). */
import { type Connection, destroy, forgetPrepared, send, sendAndWait } from '../../driver/driver.ts'
import { PREPARED_RESET_ALONE, planReset } from '../../driver/plan.ts'
import { sendPlan } from '../../driver/send-plan.ts'
import type { Plan, Reply } from '../../driver/steps.ts'
import { isCleanUpIntact, type PreparedRow } from '../../server/reset-statements.ts'
import { lastingStateOf } from './lasting-state.ts'

/** Clears the values that `lastval()` and `currval()` would show from earlier users. If that fails, closes the connection. */
export function forgetSequences(connection: Connection): void {
  // A failed transaction takes no statement. Its caller is about to give the connection back.
  if (connection.getTransactionStatus?.() === 'E') return
  send(connection, 'DISCARD SEQUENCES', undefined, error => error && destroy(connection, error))
}

/** As {@link resetConnection}, with prepared queries for as long as the application leaves them alone. */
export async function resetDirect(connection: Connection, tag: { preparesCleanUp: boolean }): Promise<void> {
  if (tag.preparesCleanUp) {
    const rows = await sendReset(connection, PREPARED_RESET_ALONE)
    if (rows !== undefined && isCleanUpIntact(rows)) return finishReset(connection, rows)
    tag.preparesCleanUp = false
  }

  await resetConnection(connection)
}

/** Resets the connection, and then restores settings. If it rejects, the connection must be closed. */
export async function resetConnection(
  connection: Connection,
  restoring: readonly string[] = [],
  lasting = lastingStateOf(connection),
): Promise<void> {
  const rows = await sendReset(connection, planReset(restoring, lasting))
  if (rows === undefined) throw new Error('the connection could not be reset')
  await finishReset(connection, rows)
}

/** As {@link resetConnection}, but all advisory locks stay. */
export function resetExceptLocks(connection: Connection): Promise<void> {
  return resetConnection(connection, [], { listen: lastingStateOf(connection)?.listen ?? [], unlock: [] })
}

/** Resolves to the list of prepared statements, or to `undefined` if the reset has failed. */
async function sendReset(connection: Connection, plan: Plan): Promise<readonly unknown[] | undefined> {
  if (connection.getTransactionStatus?.() !== 'I') await sendAndWait(connection, 'ROLLBACK')
  const { cleanUp } = await new Promise<Reply>(resolve => sendPlan(connection, plan, undefined, resolve))
  return cleanUp
}

async function finishReset(connection: Connection, rows: readonly unknown[]): Promise<void> {
  for (const name of noteReset(connection, rows)) await sendAndWait(connection, `DEALLOCATE "${name.replaceAll('"', '""')}"`)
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
