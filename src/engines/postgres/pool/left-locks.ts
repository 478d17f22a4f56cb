/** Tells the operator when a client is released while it holds an advisory lock. The reset of its connection ends the lock. */
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import { type Connection, OWN_TYPES, send } from '../driver/driver.ts'
import type { Statement } from '../statement/index.ts'

const TAKES_LOCK = /^pg_(try_)?advisory_lock(_shared)?$/
const HELD = "SELECT FROM pg_catalog.pg_locks WHERE locktype = 'advisory' AND pid = pg_catalog.pg_backend_pid() LIMIT 1"
const LEFT_LOCK =
  'a client was released while it held an advisory lock. Tidemark has released the lock, so that the next user of the connection does not get it. Keep the client checked out for as long as you need the lock.'

/** Whether the text takes a lock that outlasts its transaction. Does not look into the application's functions. */
export function takesLock({ functions }: Statement): boolean {
  return functions.some(({ name }) => TAKES_LOCK.test(name))
}

/** Asks the server whether a lock is still held. To be called before the release: the reset follows this internal query. */
export function warnOfLeftLock(connection: Connection, log: OperatorLog): void {
  send(connection, { text: HELD, types: OWN_TYPES }, undefined, (error, result) => {
    if (!error && result.rowCount === 1) log.once('left-lock', LEFT_LOCK)
  })
}
