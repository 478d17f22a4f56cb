/**
 * Runs the statements of a client whose connection state may come from its caller's last client, or pass to the next one.
 * `../state/checkout-state.ts` decides which state does.
 */
import { untilAborted } from '../../../core/time/until-aborted.ts'
import { NO_OPTIONS, type StatementOptions } from '../options/query-options.ts'
import type { Repeated } from '../state/left-states.ts'
import type { Input, SqlTypes, Values } from '../statement/sql-types.ts'
import type { Client, Running } from './client-states/client-state.ts'

/** Runs the statement at the head of the client's queue. It may also throw. */
export function runWithLeftState<T extends SqlTypes>(
  client: Client<T>,
  input: Input<T>,
  values: Values<T>,
  options: StatementOptions,
): Running<T> {
  const run = () => runAndNote(client, input, values, options)
  return prepare(client, client.statements.textOf(input), options.signal)?.then(run) ?? run()
}

/** As {@link runWithLeftState}, for a cursor or a stream. `run` resolves to the error that the application gets, if any. */
export async function streamWithLeftState<T extends SqlTypes>(
  client: Client<T>,
  text: string | undefined,
  run: () => Promise<unknown>,
): Promise<unknown> {
  const { own } = client
  const preparing = prepare(client, text)
  if (preparing !== undefined) await preparing

  const change = own.isSettled ? undefined : own.before(text, undefined, client.inTransaction)
  const error = await run()

  if (change === undefined || text === undefined || error !== undefined) own.noteUse(change?.makes)
  else await own.after({ text, values: undefined }, change, undefined, client.heldConnection?.lease)
  return error
}

function runAndNote<T extends SqlTypes>(
  client: Client<T>,
  input: Input<T>,
  values: Values<T>,
  options: StatementOptions,
): Running<T> {
  const { own, statements } = client
  const text = statements.textOf(input)
  const change = own.before(text, values, client.inTransaction)
  if (change === undefined || text === undefined) return client.runNow(input, values, options)

  if (own.unlocksElsewhere({ text, values }, change)) {
    const { share, side } = client.options
    const scope = client.options.scope(text)
    return statements.runOnClient(scope, input, values, { ...options, share, side }, true).then(result => ({ result }))
  }

  return client.runNow(input, values, options).then(done => {
    const lookingUp = own.after({ text, values }, change, done.result, client.heldConnection?.lease)
    return lookingUp?.then(() => done) ?? done
  })
}

/** Returns a promise if the statement must wait, for its caller's state or for the catalog. */
function prepare<T extends SqlTypes>(
  client: Client<T>,
  text: string | undefined,
  signal?: AbortSignal,
): Promise<unknown> | undefined {
  const waitForCatalog = () => {
    const judged = client.own.whenJudged(text, client.inTransaction)
    return judged && client.queue.waitFor(wait => untilAborted(judged, signal ?? wait))
  }
  return takeOver(client)?.then(waitForCatalog) ?? waitForCatalog()
}

/** Takes over all state that the caller has left. Returns a promise if statements must make a part of it again. */
function takeOver<T extends SqlTypes>(client: Client<T>): Promise<void> | undefined {
  const resetting = client.own.resetConnection()
  if (resetting !== undefined) return resetting.then(() => takeOver(client))

  client.continueOnConnection()
  const repeated = client.own.takeRepeated()
  return repeated === undefined ? undefined : repeat(client, repeated)
}

/** A transaction begins on the primary now, because only a connection to the primary can pass to the next client. */
async function repeat<T extends SqlTypes>(client: Client<T>, statements: readonly Repeated[]): Promise<void> {
  for (const { text, values } of statements) {
    const begins = client.statements.classify(text).statement.kind === 'begin'
    await client.runNow(text, values as Values<T>, begins ? { on: 'primary' } : NO_OPTIONS)
  }
}
