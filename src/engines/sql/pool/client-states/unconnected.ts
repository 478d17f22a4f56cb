import { NotServedError } from '../../../../core/walk/not-served-error.ts'
import { NotReadyError } from '../../../../modes/strategies/degrade.ts'
import { runsAnywhere } from '../../statement/classified.ts'
import type { SqlTypes } from '../../statement/sql-types.ts'
import type { ClientStatement } from '../held-connection.ts'
import { PlainTransaction, requestsPrimary } from '../transactions/plain-transaction.ts'
import type { Client, ClientState, Running, StreamStatement } from './client-state.ts'

/** The client holds no connection. A read that runs anywhere is routed like `pool.query`, and any other statement connects. */
export class Unconnected<T extends SqlTypes> implements ClientState<T> {
  readonly outlivesConnection = false
  readonly #client: Client<T>

  constructor(client: Client<T>) {
    this.#client = client
  }

  run(given: ClientStatement<T>): Running<T> {
    const statement = withBookmark(this.#client, given)
    const reading = this.#client.runWithoutConnection(statement)
    return reading === undefined ? this.send(statement) : reading.then(result => ({ result }))
  }

  async send(given: ClientStatement<T>): Running<T> {
    const client = this.#client
    const isForSnapshot = beginsReadOnly(given) && client.needsPrimaryForSnapshot(given)
    const statement: ClientStatement<T> = isForSnapshot ? { ...given, reason: 'isolation' } : given
    try {
      await holdConnectionFor(client, statement)
    } catch (error) {
      client.connectFailed()
      throw error
    }

    client.queue.throwIfAborted()
    return await client.state.send(statement)
  }

  async prepareStream(statement: StreamStatement<T>): Promise<void> {
    const client = this.#client
    const { classified, scope, options } = statement()
    if (runsAnywhere(classified) && classified.standby && options.side !== 'primary') {
      const scopes = options.scope === undefined ? undefined : client.statements.scopesOf(classified, options)
      await client.holdConnection(scope, { ...options, scopes, readOnly: true, isCursor: true, on: classified.statement.hint })
    }

    // On this connection a name may mean another object than expected.
    if (client.heldConnection?.takes(statement().classified) === true) return
    client.releaseConnection()
    await client.holdConnection(scope)
  }
}

/** Takes the connection for a client's first statement that needs one. No ladder refuses a `plain` transaction the primary. */
export function holdConnectionFor<T extends SqlTypes>(
  client: Client<T>,
  statement: ClientStatement<T>,
  plain = PlainTransaction.of(statement, client.statements.deferralFor(statement.options)),
): Promise<unknown> {
  const { scope, options, classified, reason } = statement
  const { hint } = classified.statement
  // A primary that is read-only for a backup or a switchover can still keep a snapshot.
  if (reason === 'isolation') return client.holdConnection(scope, { ...options, readOnly: false, need: 'read' }, plain)

  const readOnly = plain?.isDeferred || beginsReadOnly(statement)
  // The options of `session.transaction()` may say `readOnly` although its isolation level needs the primary.
  if (!readOnly) return client.holdConnection(scope, { ...options, readOnly }, plain)

  return client.holdConnection(scope, { ...options, on: options.on ?? hint, readOnly }, plain).catch(error => {
    const isRefusedByLadder = error instanceof NotServedError || error instanceof NotReadyError
    if (plain === undefined || !isRefusedByLadder) throw error
    return client.holdConnection(scope, options, plain)
  })
}

/** Whether the statement begins a read-only transaction that the application has not sent to the primary. */
function beginsReadOnly(statement: ClientStatement<SqlTypes>): boolean {
  const { kind, readOnly } = statement.classified.statement
  return kind === 'begin' && readOnly && !requestsPrimary(statement)
}

/** Adds the client's bookmark to a statement that may run on a replica. */
export function withBookmark<T extends SqlTypes>(client: Client<T>, statement: ClientStatement<T>): ClientStatement<T> {
  const options = client.withBookmark(statement.scope, statement.options)
  return options === statement.options ? statement : { ...statement, options }
}
