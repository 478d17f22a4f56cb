/**
 * Enters one client's statements into the log of `NODE_DEBUG=tidemark` (`core/events/statement-log.ts`).
 *
 * The proxy routes one request at a time, but the primary may have many to answer. After an error it skips the rest of a
 * request, so a statement counts as run there only when a message has answered one of its steps.
 */

import type { PrimaryReason } from '../../../core/events/primary-reason.ts'
import { listedText } from '../../../core/events/primary-statements.ts'
import { LoggedStatement } from '../../../core/events/statement-log.ts'
import type { Node } from '../../../core/node/node.ts'
import type { ServerConnection } from '../../backend/wire/server-connection.ts'
import type { WireStep } from '../../backend/wire/step.ts'
import { TOKEN } from '../../sql/own-settings.ts'
import { UNKNOWN } from '../../sql/shape.ts'
import { BACK, FRONT } from '../../wire/index.ts'
import type { Client } from '../state/client.ts'
import type { Request } from '../state/request-reader.ts'
import { countsAsRead, startsStatement } from './primary-request.ts'

/** A statement that has been sent to the primary. */
interface Sent {
  readonly entry: LoggedStatement
  readonly steps: readonly WireStep[]
  readonly primary: ServerConnection
}

export class RequestLog {
  /** How long the current request has waited for a replica. */
  waitedMs = 0
  readonly #client: Client & { readonly processId: number }
  /** In the order of their answers. */
  readonly #sent = new Set<Sent>()
  readonly #sentByStep = new Map<WireStep | undefined, Sent>()
  #lastStep: WireStep | undefined
  #startedAt = 0

  constructor(client: Client & { readonly processId: number }) {
    this.#client = client
  }

  /** Call it whenever a request is routed. One that was postponed or split keeps its first time. */
  begin(request: Request): void {
    if (request.at(-1) === this.#lastStep) return

    this.#lastStep = request.at(-1)
    this.#startedAt = this.#client.context.database.clock.now()
    this.waitedMs = 0
  }

  /** The client has the answer to these steps. Without a `replica`, it is the proxy's own. */
  noteAnswered(steps: Request, { replica, hasFailed = false }: { replica?: Node; hasFailed?: boolean } = {}): void {
    for (const step of steps.filter(isLogged)) {
      const entry = this.#entryFor(step)
      if (replica !== undefined) entry.noteServer(replica)
      entry.hasFailed = hasFailed
      entry.end()
    }
  }

  noteSent(request: Request, primary: ServerConnection, reason: PrimaryReason): void {
    for (const { start, steps } of statementsIn(request)) {
      const sent = { entry: this.#entryFor(start), steps, primary }
      if (this.#isRead(start)) sent.entry.reason = reason

      this.#sent.add(sent)
      for (const step of steps) this.#sentByStep.set(step, sent)
    }
  }

  /** Call it for each message of the primary but rows, with the step that the message answers. */
  noteMessage(type: number | undefined, step: WireStep | undefined): void {
    const sent = this.#sentByStep.get(step)
    if (sent === undefined || type === BACK.readyForQuery) return

    sent.entry.noteServer(sent.primary.node)
    sent.entry.hasFailed ||= type === BACK.error
  }

  /** Ends the statements that the primary has answered or skipped. */
  onProgress(): void {
    for (const sent of this.#sent) {
      if (sent.steps.some(step => sent.primary.expected.includes(step))) return

      sent.entry.hasFailed ||= !sent.entry.hasReachedServer
      this.#end(sent)
    }
  }

  /** The session has ended. The primary may have run the remaining statements, but the client gets no answer. */
  close(): void {
    this.onProgress()
    for (const sent of this.#sent) {
      sent.entry.noteServer(sent.primary.node)
      sent.entry.hasFailed = true
      this.#end(sent)
    }
  }

  #end(sent: Sent): void {
    const { context, output } = this.#client
    this.#sent.delete(sent)
    for (const step of sent.steps) this.#sentByStep.delete(step)

    if (output.held === undefined) {
      sent.entry.end()
      return
    }

    // Without commit wait, an answer is held only for the position query.
    if (context.database.executor.commitWait !== undefined) sent.entry.noteHeld()
    void sent.entry.endAfter(output.held)
  }

  #entryFor({ shape = UNKNOWN }: WireStep): LoggedStatement {
    const { context, processId } = this.#client
    // A shape has no values, but a token in double quotes would pass as a name.
    const text = shape.misuses === TOKEN ? `(an invalid use of ${TOKEN})` : listedText(shape.text ?? shape.longRead)

    const entry = new LoggedStatement(context.database.clock, `pid ${processId}`, text, this.#startedAt)
    entry.noteWait(this.waitedMs)
    this.waitedMs = 0
    return entry
  }

  #isRead({ shape = UNKNOWN }: WireStep): boolean {
    return shape.longRead !== undefined || shape.statements.some(text => countsAsRead(this.#client.state.classify(text)))
  }
}

/** Pools check their connections with empty queries. */
function isLogged(step: WireStep): boolean {
  return startsStatement(step) && step.shape?.tag !== 'EMPTY'
}

/** Gives each statement the steps from its Parse to its Execute. The last one also gets the Sync, where its commit may fail. */
function statementsIn(request: Request): { start: WireStep; steps: WireStep[] }[] {
  const statements: { start: WireStep; steps: WireStep[] }[] = []
  const unassigned: WireStep[] = []

  for (const step of request) {
    unassigned.push(step)
    if (isLogged(step)) statements.push({ start: step, steps: unassigned.splice(0) })
    else if (step.type === FRONT.execute || step === request.at(-1)) statements.at(-1)?.steps.push(...unassigned.splice(0))
  }
  return statements
}
