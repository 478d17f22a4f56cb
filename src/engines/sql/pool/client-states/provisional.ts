import type { SqlTypes } from '../../statement/sql-types.ts'
import { type ClientStatement, type SqlHeldConnection, sessionOf } from '../held-connection.ts'
import type { LeadingStatements, PlainTransaction } from '../transactions/plain-transaction.ts'
import type { Client, ClientState, Running, StreamStatement } from './client-state.ts'
import { finishStatement, notePlainStatement } from './finish-statement.ts'
import { Pinned, sendOnPrimary, waitForOtherRegions } from './pinned.ts'
import { holdConnectionFor } from './unconnected.ts'

/** The state of a client that keeps this connection to the primary. `plain`: its transaction, if it lacks READ ONLY. */
export function stateOnPrimary<T extends SqlTypes>(
  client: Client<T>,
  connection: SqlHeldConnection<T>,
  plain: PlainTransaction<T> | undefined,
): ClientState<T> {
  return isProvisional(connection, plain) ? new Provisional(client, connection, plain) : new Pinned(client, connection)
}

function isProvisional<T extends SqlTypes>(connection: SqlHeldConnection<T>, plain: PlainTransaction<T> | undefined): boolean {
  return connection.standsIn || plain?.mayUseReplica === true
}

/**
 * The client is on the primary, but its transaction may still turn out not to need it:
 *
 * - It has only begun, so SET TRANSACTION READ ONLY would send it to a replica (`plain-transaction.ts`).
 * - It is read-only or deferred, and the primary runs it in place of a replica.
 */
class Provisional<T extends SqlTypes> implements ClientState<T> {
  readonly outlivesConnection = false
  readonly #client: Client<T>
  readonly #connection: SqlHeldConnection<T>
  readonly #plain: PlainTransaction<T> | undefined

  constructor(client: Client<T>, connection: SqlHeldConnection<T>, plain: PlainTransaction<T> | undefined) {
    this.#client = client
    this.#connection = connection
    this.#plain = plain
  }

  run(statement: ClientStatement<T>): Running<T> {
    const client = this.#client
    const connection = this.#connection

    if (connection.hasFailed) this.#plain?.stay()
    const leading = this.#plain?.add(statement)
    if (leading !== undefined && this.#mayLeavePrimary(leading, statement)) return this.#runAsReadOnly(leading, statement)
    if (this.#plain?.needsPrimaryFor(statement)) connection.pin()

    if (!isProvisional(connection, this.#plain)) {
      client.state = new Pinned(client, connection)
      return client.state.run(statement)
    }

    const arriving = waitForOtherRegions(client, connection, statement)
    return arriving === undefined ? this.send(statement) : arriving.then(() => this.send(statement))
  }

  send(statement: ClientStatement<T>): Running<T> {
    return finishStatement(this.#client, this.#plain, statement, sendOnPrimary(this.#client, this.#connection, statement))
  }

  async prepareStream(statement: StreamStatement<T>): Promise<void> {
    this.#plain?.stay()
    if (this.#plain?.isDeferred) this.#connection.pin()

    const { classified, scope } = statement()
    await this.#connection.waitForOtherRegions(classified, scope)
    notePlainStatement(this.#client, this.#plain, statement())
  }

  pin(): void {
    this.#plain?.stay()
    this.#connection.pin()
  }

  /** Whether the ladder has not routed this transaction yet, and could choose a replica. */
  #mayLeavePrimary([begin]: LeadingStatements<T>, { scope, options }: ClientStatement<T>): boolean {
    if (this.#client.needsPrimaryForSnapshot(begin, this.#plain?.modes)) return false
    return this.#connection.transaction.reads.outcome === undefined && sessionOf(scope)?.needsOf(options).primary !== 'only'
  }

  /**
   * Begins an empty transaction again as a read-only one, and then runs `statement`. The connection is released first: the
   * ladder may choose the primary again, and such transactions may hold its whole pool. If this fails, the client is like one
   * with a broken connection. Otherwise its next statements would run outside a transaction.
   */
  async #runAsReadOnly([first, ...others]: LeadingStatements<T>, statement: ClientStatement<T>): Running<T> {
    const client = this.#client
    const { classified } = first
    const begin = { ...first, classified: { ...classified, statement: { ...classified.statement, readOnly: true } } }

    try {
      await this.#connection.rollBack()
      client.releaseConnection()
      await holdConnectionFor(client, begin, this.#plain)
      for (const each of [begin, ...others]) await client.state.send({ ...each, isRetry: true })
    } catch (error) {
      client.queue.abort()
      throw error
    }

    client.queue.throwIfAborted()
    return await client.state.run(statement)
  }
}
