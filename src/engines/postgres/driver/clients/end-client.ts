/** Makes `end()` of a client that Tidemark has pipelined act as that of a plain client. An application's deadline may rely on it. */
import type pg from 'pg'
import { destroy, isDestroyed } from '../driver.ts'
import { endedByApplication } from '../driver-errors.ts'

type DriverClient = pg.Client & {
  _getActiveQuery(): unknown
  _errorAllQueries(error: Error): void
}

const replacements = new WeakSet<object>()

/**
 * A pipelined client's `end()` waits for its statements. From now on it fails them instead, whenever `isInUse` says so.
 * Call it again after a reset, which removes an `end` that the application has wrapped.
 */
export function failStatementsAtEnd(client: pg.ClientBase, isInUse: () => boolean): void {
  const own = Object.getOwnPropertyDescriptor(client, 'end')?.value
  if (replacements.has(own)) return

  const value = (...args: unknown[]): unknown => {
    if (isInUse()) abortRunning(client as DriverClient)
    // The prototype may be patched later.
    return Reflect.apply(own ?? Object.getPrototypeOf(client).end, client, args)
  }
  replacements.add(value)
  Object.defineProperty(client, 'end', { value, writable: true, configurable: true })
}

/**
 * No statement runs inside the callback of the last one, so the position query behind a commit still gets its answer.
 * The statements of a socket that is closed already were lost, and may run elsewhere.
 */
function abortRunning(client: DriverClient): void {
  if (!client._getActiveQuery() || isDestroyed(client)) return

  client.connection.prependOnceListener('end', () => client._errorAllQueries(endedByApplication()))
  destroy(client)
}
