/** Takes a client's statement from its turn to the client's state: finds its session and options, waits, and classifies it. */

import { untilAborted } from '../../../../core/time/until-aborted.ts'
import type { Scope } from '../../../../modes/scope.ts'
import { needsEntry, withEntry } from '../../options/logged-options.ts'
import { NO_OPTIONS, type StatementOptions } from '../../options/query-options.ts'
import type { Input, SqlTypes, Values } from '../../statement/sql-types.ts'
import { ClientRules } from '../client-rules.ts'
import type { Client, Running } from '../client-states/client-state.ts'
import { runStream, type StreamWork } from '../client-states/run-stream.ts'
import type { ClientStatement, SqlHeldConnection } from '../held-connection.ts'
import { streamWithLeftState } from '../left-state.ts'

export class StatementStarter<T extends SqlTypes, C extends SqlHeldConnection<T>> {
  readonly #client: Client<T, C>
  readonly #rules: ClientRules<T>

  constructor(client: Client<T, C>) {
    this.#client = client
    this.#rules = new ClientRules(client.options)
  }

  /** See `SqlCheckout.runNow`. */
  run(input: Input<T>, values: Values<T>, own: StatementOptions, isRetry: boolean): Running<T> {
    const client = this.#client
    const { statements, heldConnection: connection } = client
    const text = statements.textOf(input)
    const scope = client.options.scope(text)
    const options = this.#rules.optionsFor(scope, text, own, connection)

    // On the primary, a statement that the catalog has settled waits only for commit wait.
    const isFree = connection?.onPrimary === true && connection.transaction.held === undefined
    const known = isFree ? statements.classify(text, options, connection.transaction.kept) : undefined
    const ready = known?.isSettled ? undefined : this.#whenReady(scope, text, options)

    const run = (classified = statements.classify(text, options, client.heldConnection?.transaction.kept)) => {
      this.#check(classified, text)
      return client.state.run({ input, values, classified, scope, options, isRetry })
    }
    return ready === undefined ? run(known) : ready.then(() => run())
  }

  /** As {@link run} up to the sending, for a statement that waits. `undefined`: that needs its turn. It may also throw. */
  prepareEarly(input: Input<T>, values: Values<T>, own: StatementOptions, connection?: C): ClientStatement<T> | undefined {
    const client = this.#client
    const { statements } = client
    const hasRegions = statements.executor.context.regions !== undefined
    if (!client.own.isSettled || client.unsent.length > 0 || client.isClosed || hasRegions) return undefined

    const text = statements.textOf(input)
    const scope = client.options.scope(text)
    const options = this.#rules.optionsFor(scope, text, own, client.heldConnection)
    if (client.readyFor(scope, text, options)?.catch(() => {})) return undefined

    const classified = statements.classify(text, options, connection?.transaction.kept)
    this.#check(classified, text)
    return { input, values, classified, scope, options }
  }

  /** See `SqlCheckout.stream`. `fail` gets an error that has kept the stream from being sent. */
  async stream(text: string | undefined, work: StreamWork<T, C>, fail: (error: unknown) => Promise<never>): Promise<unknown> {
    const client = this.#client
    const scope = client.options.scope(text)
    const entry = needsEntry(NO_OPTIONS) ? client.statements.reports.beginEntry(scope, text) : undefined
    const own = entry === undefined ? NO_OPTIONS : withEntry(NO_OPTIONS, entry)

    const streaming = streamWithLeftState(client, text, () => this.#stream(scope, text, own, work)).catch(fail)
    if (entry === undefined) return await streaming

    const noteFailure = (error: unknown) => {
      entry.hasFailed = error !== undefined
      return error
    }
    return await entry.endAfter(streaming.then(noteFailure))
  }

  async #stream(scope: Scope, text: string | undefined, own: StatementOptions, work: StreamWork<T, C>): Promise<unknown> {
    const client = this.#client
    const options = this.#rules.optionsFor(scope, text, own, client.heldConnection)
    const ready = this.#whenReady(scope, text, options)
    if (ready !== undefined) await ready

    this.#rules.refuseWrite(client.statements.classify(text), text)
    return await runStream(client, { scope, text, options }, work)
  }

  #check(classified: T['classified'], text: string | undefined): void {
    this.#client.queue.throwIfAborted()
    this.#rules.refuseWrite(classified, text)
  }

  /** Waits for the acknowledgement of the previous commit, and for the database. `undefined`: there is nothing to wait for. */
  #whenReady(scope: Scope, text: string | undefined, options: StatementOptions): Promise<void> | undefined {
    const client = this.#client
    const held = client.heldConnection?.transaction.held
    const ready = held?.then(() => client.readyFor(scope, text, options)) ?? client.readyFor(scope, text, options)
    return ready && client.queue.waitFor(wait => untilAborted(ready, options.signal ?? wait))
  }
}
