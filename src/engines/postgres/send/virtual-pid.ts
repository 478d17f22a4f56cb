/**
 * Process ids for clients that keep no connection to the primary.
 *
 * Programs cancel a statement by `SELECT pg_cancel_backend($1)` with the client's `processID`. That runs on the primary.
 * A replica's process id would cancel nothing there, or a stranger's statement.
 *
 * So such a client shows a virtual PID, as a pooler does: a number that no server process has. Tidemark carries out a
 * request that names a virtual PID itself, on whichever server the client's statement runs.
 */
import { randomInt } from 'node:crypto'
import { type QueryInput, statementText } from '../driver/driver.ts'
import { withSettings } from '../driver/with-settings.ts'

/** Ends the running statement of a client. `terminate`: and its connection, if it keeps one. */
export type Cancel = (terminate: boolean) => Promise<void>

/** Above the process ids of Linux (2^22), and within PostgreSQL's `integer`. */
const FIRST_ID = 2 ** 30
const REQUEST =
  /^\s*select\s+(?:pg_catalog\.)?(pg_(cancel|terminate)_backend)\s*\(\s*(?:\$1|'?(\d+)'?)(?:::\w+)?\s*\)(\s+as\s+[\w"]+)?[\s;]*$/i

const clients = new Map<number, Cancel>()

/** Returns a new virtual PID. It must be given to {@link dropVirtualPid} when the client has been released. */
export function newVirtualPid(cancel: Cancel): number {
  const id = randomInt(FIRST_ID, 2 * FIRST_ID)
  if (clients.has(id)) return newVirtualPid(cancel)
  clients.set(id, cancel)
  return id
}

export function dropVirtualPid(id: number): void {
  clients.delete(id)
}

/** Whether {@link cancelByVirtualPid} may carry out this statement. */
export function mayNameVirtualPid(input: QueryInput): boolean {
  return clients.size > 0 && REQUEST.test(statementText(input) ?? '')
}

/**
 * Carries out a statement that cancels a client by its virtual PID. Resolves to a statement that gives the caller the
 * expected result. Returns `undefined` for any other statement.
 */
export function cancelByVirtualPid(input: QueryInput, values: readonly unknown[] | undefined): Promise<QueryInput> | undefined {
  if (clients.size === 0) return undefined
  const [, name, action, literal, alias] = REQUEST.exec(statementText(input) ?? '') ?? []
  if (name === undefined) return undefined
  const id = literal ?? (values ?? (input as { readonly values?: unknown[] }).values)?.[0]
  const cancel = typeof id === 'number' || typeof id === 'string' ? clients.get(Number(id)) : undefined
  const answer = withSettings(input, { text: `SELECT true${alias ?? ` AS ${name}`}`, values: undefined, name: undefined })
  return cancel?.(action!.toLowerCase() === 'terminate').then(() => answer)
}
