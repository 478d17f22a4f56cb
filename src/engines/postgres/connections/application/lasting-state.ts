/**
 * Keeps the channels and advisory locks of a connection's setup through each reset and guarded read.
 *
 * **The race.** Repeating the setup is enough for a setting, which only the connection's next user can see. Other sessions would
 * notice a gap in these two: a notification is sent only to those who listen at that moment, and a waiting migration gets the lock.
 *
 * **Why there is no gap.** Each list of statements below shares one transaction. UNLISTEN and LISTEN take effect together at its
 * commit. A lock is first taken for that transaction, so the session holds it while `pg_advisory_unlock_all()` runs. PostgreSQL
 * grants a session a lock that it already holds even if others wait for it (manual, "Advisory Locks").
 */
import { type Connection, OWN_TYPES, sendAndWait } from '../../driver/driver.ts'
import { breaksConnection } from '../../driver/driver-errors.ts'
import { type LastingState, UNLOCK } from '../../server/reset-statements.ts'

interface Made {
  /** A quoted channel, or the arguments of a lock function. */
  readonly name: string
  /** `null` for a channel. */
  readonly mode: string | null
}

/** `pg_locks` shows a key of 64 bits in two halves, and both halves without a sign. */
const MADE = `SELECT pg_catalog.quote_ident(channel) AS name, NULL AS mode FROM pg_catalog.pg_listening_channels() AS channel
UNION ALL SELECT CASE WHEN objsubid OPERATOR(pg_catalog.=) 1
    THEN pg_catalog.format('''%s''::pg_catalog.int8', classid::pg_catalog.int8 OPERATOR(pg_catalog.<<) 32 OPERATOR(pg_catalog.|) objid::pg_catalog.int8)
    ELSE pg_catalog.format('''%s''::pg_catalog.int4, ''%s''::pg_catalog.int4', classid::pg_catalog.int4, objid::pg_catalog.int4) END, mode
  FROM pg_catalog.pg_locks WHERE locktype OPERATOR(pg_catalog.=) 'advisory' AND pid OPERATOR(pg_catalog.=) pg_catalog.pg_backend_pid()`

const STATES = new WeakMap<Connection, LastingState>()

/** `undefined`: the setup has made nothing of this kind, as far as is known. */
export function lastingStateOf(connection: Connection): LastingState | undefined {
  return STATES.get(connection)
}

/** Call it while the connection has no state but that of its setup. Rejects only if the connection has broken. */
export async function queryLastingState(connection: Connection): Promise<LastingState | undefined> {
  // The user may lack the privilege to read the view.
  const result = await sendAndWait(connection, { text: MADE, types: OWN_TYPES }).catch(error =>
    breaksConnection(error) ? Promise.reject(error) : undefined,
  )
  const made: readonly Made[] = result?.rows ?? []
  if (made.length === 0) return undefined

  const locks = made.filter(({ mode }) => mode !== null)
  return {
    listen: made.filter(({ mode }) => mode === null).map(({ name }) => `LISTEN ${name}`),
    unlock: locks.length === 0 ? [UNLOCK] : [takeAll(locks, 'xact_lock'), UNLOCK, takeAll(locks, 'lock')],
  }
}

export function keepLastingState(connection: Connection, state: LastingState): void {
  STATES.set(connection, state)
}

/** A repeated setup has taken its locks twice, so one unlock would not release them. Empty if it has none. */
export function holdLocksOnce(connection: Connection): string {
  const unlock = STATES.get(connection)?.unlock ?? []
  return unlock.length > 1 ? unlock.join('; ') : ''
}

/** It only tries, because the application may have given a lock up, and a reset must not wait for it. */
function takeAll(locks: readonly Made[], kind: 'lock' | 'xact_lock'): string {
  const calls = locks.map(
    ({ name, mode }) => `pg_catalog.pg_try_advisory_${kind}${mode === 'ShareLock' ? '_shared' : ''}(${name})`,
  )
  return `SELECT ${calls.join(', ')}`
}

/** Holds back the connection's notifications during `setUp`, which replaces the listeners that get them. */
export async function withNotificationsHeld(connection: Connection, setUp: () => Promise<void>): Promise<void> {
  if (!STATES.get(connection)?.listen.length) return setUp()

  const held: unknown[] = []
  const { emit } = connection
  const holdOrEmit = (event: string, ...args: unknown[]) =>
    event === 'notification' ? held.push(args[0]) > 0 : Reflect.apply(emit, connection, [event, ...args])

  Reflect.set(connection, 'emit', holdOrEmit)
  try {
    await setUp()
  } finally {
    Reflect.set(connection, 'emit', emit)
    for (const notification of held) connection.emit('notification', notification)
  }
}
