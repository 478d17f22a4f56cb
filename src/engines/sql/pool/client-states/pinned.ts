import { untilAborted } from '../../../../core/time/until-aborted.ts'
import type { SqlTypes } from '../../statement/sql-types.ts'
import type { ClientStatement, SqlHeldConnection } from '../held-connection.ts'
import type { Client, ClientState, Running, StreamStatement } from './client-state.ts'

/**
 * The client keeps one connection to the primary until its release, so there is nothing to route. The core's `Transaction`
 * notes each write, and takes the position at the commit.
 */
export class Pinned<T extends SqlTypes> implements ClientState<T> {
  readonly outlivesConnection = false
  readonly #client: Client<T>
  readonly #connection: SqlHeldConnection<T>

  constructor(client: Client<T>, connection: SqlHeldConnection<T>) {
    this.#client = client
    this.#connection = connection
  }

  run(statement: ClientStatement<T>): Running<T> {
    const arriving = waitForOtherRegions(this.#client, this.#connection, statement)
    return arriving === undefined ? this.send(statement) : arriving.then(() => this.send(statement))
  }

  send(statement: ClientStatement<T>): Running<T> {
    const running = sendOnPrimary(this.#client, this.#connection, statement)
    const isBegin = statement.classified.statement.transactionAfter === 'open'
    return isBegin ? running.catch(error => this.#client.beginAgain(statement, error)) : running
  }

  prepareStream(statement: StreamStatement<T>): Promise<void> | undefined {
    const { classified, scope } = statement()
    return this.#connection.waitForOtherRegions(classified, scope)
  }
}

/** A single read goes like any other read on the primary, so it settles the session and has an outcome. */
export function sendOnPrimary<T extends SqlTypes>(
  client: Client<T>,
  connection: SqlHeldConnection<T>,
  statement: ClientStatement<T>,
): Running<T> {
  if (!isSingleRead(statement, connection)) return connection.query(statement)
  return client.readPinned(statement).then(result => ({ result }))
}

/**
 * Waits for the session's writes from other regions, before a statement on a connection that the client held already.
 * Acquiring a connection includes this wait, and so does a single read. `undefined`: there is nothing to wait for.
 */
export function waitForOtherRegions<T extends SqlTypes>(
  client: Client<T>,
  connection: SqlHeldConnection<T>,
  statement: ClientStatement<T>,
): Promise<void> | undefined {
  if (client.statements.executor.context.regions === undefined || isSingleRead(statement, connection)) return undefined

  const { classified, scope, options } = statement
  const arriving = connection.waitForOtherRegions(classified, scope, options.signal)
  return arriving && client.queue.waitFor(wait => untilAborted(arriving, options.signal ?? wait))
}

function isSingleRead<T extends SqlTypes>({ classified }: ClientStatement<T>, connection: SqlHeldConnection<T>): boolean {
  const { kind, isMulti } = classified.statement
  return kind === 'read' && !isMulti && !connection.inTransaction
}
