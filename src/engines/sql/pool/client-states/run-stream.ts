/** Runs a cursor or a stream of a checked-out client. It stays open across round trips, so it always holds a connection. */

import type { Reroute } from '../../../../core/routing/reroute.ts'
import type { Scope } from '../../../../modes/scope.ts'
import type { StatementOptions } from '../../options/query-options.ts'
import { asRefusedRead } from '../../statement/data-access.ts'
import type { SqlTypes } from '../../statement/sql-types.ts'
import type { SqlHeldConnection } from '../held-connection.ts'
import type { Client, StreamStatement } from './client-state.ts'
import { OnReplica } from './on-replica.ts'
import { logRetry, publishReroute, rerouteFor, staysOnReplica } from './retry-on-primary.ts'

/**
 * Sends a cursor or a stream, and resolves to its error, if any. After an error before the first row it may call `willRetry`. If
 * that returns true, it must hide the error from the application, and is called again with a connection to the primary.
 * Once it could not start again, it must call `keepIfSilent()` of the connection's transaction.
 */
export type StreamWork<T extends SqlTypes, C> = (
  connection: C,
  statement: StreamStatement<T>,
  willRetry: (error: unknown) => boolean,
) => Promise<unknown>

interface StreamRequest {
  readonly scope: Scope
  readonly text: string | undefined
  readonly options: StatementOptions
}

/** Resolves at the stream's end, to the error that it got, if any. */
export async function runStream<T extends SqlTypes, C extends SqlHeldConnection<T>>(
  client: Client<T, C>,
  request: StreamRequest,
  work: StreamWork<T, C>,
): Promise<unknown> {
  const statement = streamStatement(client, request)
  await client.state.prepareStream(statement)
  client.state.keepConnection?.()

  const { state } = client
  return state instanceof OnReplica ? runOnReplica(client, state, statement, work) : runOnPrimary(client, statement, work)
}

/**
 * Classifies the text once per connection. A classification expires with the catalog's last check, so a second one could
 * refuse the replica that the first has chosen.
 */
function streamStatement<T extends SqlTypes>(client: Client<T>, { scope, text, options }: StreamRequest): StreamStatement<T> {
  let last: { readonly on: SqlHeldConnection<T> | undefined; readonly classified: T['classified'] } | undefined

  return () => {
    const on = client.heldConnection
    if (last === undefined || last.on !== on) {
      last = { on, classified: client.statements.classify(text, undefined, on?.transaction.kept) }
    }
    return { input: text ?? '', values: undefined, classified: last.classified, scope, options }
  }
}

async function runOnPrimary<T extends SqlTypes, C extends SqlHeldConnection<T>>(
  client: Client<T, C>,
  statement: StreamStatement<T>,
  work: StreamWork<T, C>,
): Promise<unknown> {
  const primary = connectionOf(client)
  try {
    return await work(primary, statement, () => false)
  } finally {
    releaseIfDone(client, primary)
  }
}

/** Runs the stream once more on the primary if the replica fails or stops answering before the first row. */
async function runOnReplica<T extends SqlTypes, C extends SqlHeldConnection<T>>(
  client: Client<T, C>,
  state: OnReplica<T>,
  statement: StreamStatement<T>,
  work: StreamWork<T, C>,
): Promise<unknown> {
  const replica = connectionOf(client)
  const first = statement()
  const { inTransaction: wasInTransaction, hasFailed: hadFailed } = replica
  const mayRetry = (await state.openStream(first)) && !staysOnReplica(first, replica)

  let reroute: Reroute | undefined
  const willRetry = (error: unknown) => {
    const isWanted = !replica.isEnded && !client.queue.isCancelled
    reroute = mayRetry && isWanted ? rerouteFor(client, replica, first, error) : undefined
    return reroute !== undefined
  }

  // Without a primary, only this replica can still answer.
  if (mayRetry && client.statements.executor.cluster.primary?.usable) replica.transaction.cutIfSilent()
  try {
    const failure = await work(replica, statement, willRetry)
    if (reroute === undefined) return failure

    // Without a primary, the application gets the replica's error.
    const { cause } = reroute
    const moving = wasInTransaction
      ? state.reroute(first, reroute, { hadFailed })
      : reconnect(client, replica, first.scope, reroute)
    await moving.catch(() => Promise.reject(cause))
  } finally {
    replica.transaction.keepIfSilent()
    if (replica.transaction.isLost) state.streamLost(first)
    releaseIfDone(client, replica)
  }

  // A statement that a replica has refused may write.
  const reason = reroute.primaryReason ?? 'replica-failed'
  const moved = () => {
    const { classified } = statement()
    return {
      ...first,
      reason,
      classified: reason === 'primary-only' ? { ...asRefusedRead(classified), standby: false } : classified,
    }
  }

  const failure = await runOnPrimary(client, moved, work)
  if (failure === undefined) logRetry(client, reroute)
  return failure
}

/** Replaces a replica's connection that has no transaction with one to the primary. */
async function reconnect<T extends SqlTypes>(
  client: Client<T>,
  replica: SqlHeldConnection<T>,
  scope: Scope,
  reroute: Reroute,
): Promise<void> {
  client.releaseConnection()
  await client.holdConnection(scope)
  client.state.keepConnection?.()
  publishReroute(client, replica, reroute)
}

function releaseIfDone<T extends SqlTypes>(client: Client<T>, connection: SqlHeldConnection<T>): void {
  if (client.heldConnection === connection && !connection.isNeeded) client.releaseConnection()
}

function connectionOf<T extends SqlTypes, C extends SqlHeldConnection<T>>({ heldConnection }: Client<T, C>): C {
  if (heldConnection === undefined) throw new Error('Client holds no connection')
  return heldConnection
}
