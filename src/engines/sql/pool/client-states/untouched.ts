import { FailoverRetry } from '../../../../core/execution/failover-retry.ts'
import type { SqlTypes } from '../../statement/sql-types.ts'
import { ClientRetry, primaryNeedOf } from '../client-retry.ts'
import type { ClientStatement, SqlHeldConnection } from '../held-connection.ts'
import type { PlainTransaction } from '../transactions/plain-transaction.ts'
import type { Client, ClientState, Running, StreamStatement } from './client-state.ts'
import { finishStatement } from './finish-statement.ts'
import { sendOnPrimary, waitForOtherRegions } from './pinned.ts'
import { stateOnPrimary } from './provisional.ts'
import { holdConnectionFor } from './unconnected.ts'

/** How a statement gets its next connection. */
type Connect = () => Promise<unknown>

/**
 * With `failoverWaitMs`, the client is on a connection to the primary that has no state yet, so a new one would serve it just
 * as well. `../client-retry.ts` decides which statements are retried there, and why that is safe.
 */
export class Untouched<T extends SqlTypes> implements ClientState<T> {
  readonly #client: Client<T>
  readonly #connection: SqlHeldConnection<T>
  readonly #plain: PlainTransaction<T> | undefined

  /** `plain`: the transaction that the first statement begins, if it lacks READ ONLY. */
  constructor(client: Client<T>, connection: SqlHeldConnection<T>, plain: PlainTransaction<T> | undefined) {
    this.#client = client
    this.#connection = connection
    this.#plain = plain
  }

  get outlivesConnection(): boolean {
    return !this.#client.isDiscarded
  }

  async run(statement: ClientStatement<T>): Running<T> {
    const client = this.#client
    if (this.#keepIfLooksBack(statement)) return await client.state.run(statement)

    const connect = () => client.holdConnection(statement.scope, { signal: statement.options.signal })
    const replacing = this.#replaceIfLost(statement, connect)
    if (replacing !== undefined) await replacing

    const arriving = client.state === this ? waitForOtherRegions(client, this.#connection, statement) : undefined
    if (arriving !== undefined) await arriving

    client.queue.throwIfAborted()
    return await this.#sendInCurrentState(statement, new ClientRetry(client.statements, statement), connect)
  }

  send(statement: ClientStatement<T>): Running<T> {
    const client = this.#client
    if (this.#keepIfLooksBack(statement)) return client.state.send(statement)

    const connect = () => holdConnectionFor(client, statement)
    return this.#sendInCurrentState(statement, new ClientRetry(client.statements, statement), connect)
  }

  async prepareStream(statement: StreamStatement<T>): Promise<void> {
    const client = this.#client
    const { scope } = statement()

    if (!this.#keepIfLooksBack(statement())) await this.#replaceIfLost(statement(), () => client.holdConnection(scope))
    await client.heldConnection?.waitForOtherRegions(statement().classified, scope)
  }

  keepConnection(error?: unknown): void {
    const client = this.#client
    if (client.state !== this) return

    client.state = stateOnPrimary(client, this.#connection, this.#plain)
    // The connection's own events were hidden from the application.
    if (this.outlivesConnection && client.isClosed) client.reportLoss(error ?? new Error('Connection terminated unexpectedly'))
  }

  /** A statement such as SHOW WARNINGS refers to the previous one, so only this connection can answer it. */
  #keepIfLooksBack({ classified }: ClientStatement<T>): boolean {
    if (classified.statement.looksBack) this.keepConnection()
    return classified.statement.looksBack === true
  }

  /** Returns a promise if the connection has closed, or its server is down. */
  #replaceIfLost({ classified, options }: ClientStatement<T>, connect: Connect): Promise<void> | undefined {
    const client = this.#client
    if (client.isClosed) return this.#reconnect(connect)

    const { failover } = client.statements.executor
    const need = primaryNeedOf(classified)
    if (!failover.holds(need)) return undefined

    const waiting = client.queue.waitFor(wait => new FailoverRetry(failover).hold(need, options.signal ?? wait))
    return waiting.then(hasPrimary => (hasPrimary || client.isClosed ? this.#reconnect(connect) : undefined))
  }

  /** A new connection brings a new state. If that is untouched too, the statement keeps its `retry`, and so its deadline. */
  #sendInCurrentState(statement: ClientStatement<T>, retry: ClientRetry<T>, connect: Connect): Running<T> {
    const { state } = this.#client
    return state instanceof Untouched ? state.#sendWithRetry(statement, retry, connect) : state.send(statement)
  }

  /** Sends a statement, and again on the next primary if it has failed and changed nothing. */
  async #sendWithRetry(statement: ClientStatement<T>, retry: ClientRetry<T>, connect: Connect): Running<T> {
    const client = this.#client
    const connection = this.#connection

    try {
      client.queue.throwIfAborted()
      const running = sendOnPrimary(client, connection, statement)
      const answer = await finishStatement(client, this.#plain, { ...statement, isRetry: true }, running)
      if (!retry.leavesNoState || connection.inTransaction) this.keepConnection()
      return answer
    } catch (error) {
      await this.#waitToRetry(statement, retry, error)
    }

    await this.#reconnect(connect)
    return await this.#sendInCurrentState(statement, retry, connect)
  }

  /** Resolves when the statement may be retried. Otherwise it rejects, and the client keeps its connection, broken or not. */
  async #waitToRetry({ options }: ClientStatement<T>, retry: ClientRetry<T>, error: unknown): Promise<void> {
    const { state, heldConnection, queue } = this.#client
    // In a dry run, a read-only BEGIN that has failed has released its connection already.
    const mayReconnect = (state === this || heldConnection === undefined) && this.outlivesConnection && !queue.isCancelled

    try {
      if (!mayReconnect || !(await queue.waitFor(wait => retry.afterError(error, options.signal ?? wait)))) throw error
    } catch (final) {
      this.keepConnection(error)
      throw final
    }
  }

  /**
   * Closes the client's connection, and takes another. If that fails, the client is like one with a broken connection.
   * Otherwise the statements behind a failed BEGIN would run outside a transaction.
   */
  async #reconnect(connect: Connect): Promise<void> {
    const client = this.#client
    this.#connection.transaction.kept.isSpoiled = true
    client.releaseConnection()

    try {
      client.queue.throwIfAborted()
      await connect()
    } catch (error) {
      client.queue.abort()
      client.reportLoss(error)
      client.connectFailed()
      throw error
    }
  }
}
