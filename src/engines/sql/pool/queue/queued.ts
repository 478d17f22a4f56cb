import { AsyncResource } from 'node:async_hooks'
import type { StatementOptions } from '../../options/query-options.ts'
import { isStream } from '../../send/pending-statement.ts'
import type { Input, SqlTypes, Values } from '../../statement/sql-types.ts'
import type { Client, Running } from '../client-states/client-state.ts'
import type { ClientStatement, SqlHeldConnection } from '../held-connection.ts'

/** A statement that waits behind another, and may be sent before its turn: see `pipeline.ts`. */
export class Queued<T extends SqlTypes> {
  readonly input: Input<T>
  readonly values: Values<T>
  readonly options: StatementOptions
  /** The statement directly behind it. */
  next: Queued<T> | undefined
  /** Set once it has been sent: does the rest at its turn. */
  finish: (() => Running<T>) | undefined
  /** A read joins only one group, so a failing replica cannot make it run again for each read before it. */
  hasFollowed = false
  /** That of its caller, which decides its session. */
  readonly #context = new AsyncResource('tidemark:pipeline')

  constructor(input: Input<T>, values: Values<T>, options: StatementOptions) {
    this.input = input
    this.values = values
    this.options = options
  }

  /** Classifies it for `connection`. `undefined`: it must wait for its turn. If it is to be refused, that happens then. */
  prepare(client: Client<T>, connection?: SqlHeldConnection<T>): ClientStatement<T> | undefined {
    try {
      const statement = this.#context.runInAsyncScope(() =>
        client.starter.prepareEarly(this.input, this.values, this.options, connection),
      )
      return statement !== undefined && isPlain(statement) ? statement : undefined
    } catch {
      return undefined
    }
  }

  /** As `SqlHeldConnection.sendEarly`. A tracer sees the statement in its caller's context. */
  sendOn(connection: SqlHeldConnection<T>, statement: ClientStatement<T>): (() => Running<T>) | undefined {
    return this.#context.runInAsyncScope(() => connection.sendEarly(statement))
  }
}

/**
 * A signal would cancel whichever statement the server is running, and the session cache must know of a write before it is sent.
 * A question about replication may need another server than the client's.
 */
function isPlain<T extends SqlTypes>({ input, classified, options }: ClientStatement<T>): boolean {
  const { kind, isMulti, transactionAfter, leavesState, changesCatalog, looksBack, showsReplication } = classified.statement
  const isSingle = (kind === 'read' || kind === 'write') && !isMulti && transactionAfter === 'unchanged'
  const isAboutRows = !leavesState && !changesCatalog && !looksBack && !showsReplication
  return isSingle && isAboutRows && !isStream(input) && options.signal === undefined && options.cache === undefined
}
