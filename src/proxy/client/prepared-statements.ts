/**
 * The statements that a client has prepared by the protocol. To the client there is one server, so each server gets a
 * statement when a request there first needs it.
 */
import type { ServerConnection } from '../backend/server-connection.js'
import { ownQuestion, type Prepared, Step } from '../backend/step.js'
import type { Shape } from '../sql/shape.js'
import * as wire from '../wire/index.js'
import { FRONT } from '../wire/index.js'
import type { Request } from './request-reader.js'

export class PreparedStatements {
  /** By the answers that the client has got. */
  readonly #known = new Map<string, Prepared>()
  readonly #connections: () => Iterable<ServerConnection>

  constructor(connections: () => Iterable<ServerConnection>) {
    this.#connections = connections
  }

  get(name: string): Prepared | undefined {
    return this.#known.get(name)
  }

  /** Enters a step that makes or ends a statement, when the client gets its answer. */
  change(step: Step, isDone: boolean): void {
    if (step.type === FRONT.close && isDone) this.forget(step.name)
    else step.applyTo(this.#known, isDone)
  }

  /** Ends one statement, or all that have a name. Servers that have it close it with their next request. */
  forget(name: string | undefined): void {
    for (const each of name === undefined ? [...this.#known.keys()].filter(Boolean) : [name]) {
      this.#known.delete(each)
      for (const { expected, unwanted } of this.#connections()) if (expected.prepared.has(each)) unwanted.push(each)
    }
  }

  /** Notes in each step which statement it uses. `primary` may not have answered earlier requests yet. */
  resolve(request: Request, primary: ServerConnection | undefined): void {
    for (let at = 0; at < request.length; at++) {
      const step = request[at]!
      if (step.isChange || step.type === FRONT.close) continue
      const { name, portal } = step
      let source: Step | undefined
      for (let before = at - 1; before >= 0 && source === undefined && (name ?? portal) !== undefined; before--) {
        const other = request[before]!
        const isSource =
          name === undefined ? other.type === FRONT.bind && other.portal === portal : other.isChange && other.name === name
        if (isSource) source = other
      }
      if (name !== undefined) source ??= clientsChange(primary, name)
      step.prepared = source !== undefined || name === undefined ? source?.prepared : this.#known.get(name)
      step.shape = step.prepared?.shape
    }
  }

  /** Whether the request ends a statement that later requests would still need here, if an error makes the server skip that. */
  mayOutlive(request: Request, { expected }: ServerConnection): boolean {
    return request.some(step => {
      const known = step.isChange ? this.#known.get(step.name!) : undefined
      return known !== undefined && (step.name !== '' || known !== expected.prepared.get(''))
    })
  }

  /** The steps to send to `connection`: the request, and hidden ones that give the server what the request needs. */
  stepsFor(connection: ServerConnection, request: Request): Request {
    if (request[0]!.isCopy) return request
    const steps: Step[] = []
    if (connection.unwanted.length > 0 && !connection.expected.isOpen) {
      for (const name of connection.unwanted.splice(0)) if (!this.#known.has(name)) this.#bring(steps, connection, name)
    }
    if (!connection.expected.isOpen) this.#bringForSql(steps, connection, request)
    let seen: string | Set<string> | undefined
    for (const step of request) {
      const { name, type } = step
      if (name !== undefined && type !== FRONT.query && name !== seen && !(seen instanceof Set && seen.has(name))) {
        // Nearly every request has one name.
        seen = seen === undefined ? name : seen instanceof Set ? seen.add(name) : new Set([seen, name])
        // A name that the client has used already must be refused. For that, the server needs only the name.
        if (type === FRONT.parse && name !== '') this.#bring(steps, connection, name, true)
        else if (!step.isChange && this.#bring(steps, connection, name)) this.#checkColumns(steps, name, request)
      }
      steps.push(step)
    }
    return steps
  }

  /**
   * Makes the server's statement of this name the client's. Returns whether that takes steps. `isEmpty`: without
   * its text, which a failed transaction would refuse.
   */
  #bring(steps: Step[], { expected }: ServerConnection, name: string, isEmpty = false): boolean {
    const prepared = this.#known.get(name)
    const changing = expected.changing.size === 0 ? undefined : expected.changing.get(name)
    // A hidden step that is under way may be skipped after an error. Then it must come again.
    if (changing === undefined ? expected.prepared.get(name) === prepared : !changing.isHidden) return false
    steps.push(Step.hidden(wire.close('S', name), name))
    const sent = prepared && isEmpty ? { ...prepared, bytes: wire.parse(name, '') } : prepared
    if (sent !== undefined) steps.push(Step.hidden(sent.bytes, name, sent))
    return true
  }

  /**
   * After a migration, PostgreSQL refuses a prepared statement whose columns have changed. A server that prepares it only
   * now would run it, and the client would decode the rows by the old columns.
   */
  #checkColumns(steps: Step[], name: string, request: Request): void {
    const prepared = this.#known.get(name)
    if (prepared?.columns === undefined || request.some(step => step.type === FRONT.describe && step.prepared === prepared))
      return
    steps.push(Step.hidden(wire.message(FRONT.describe, `S${name}\0`), name, prepared))
  }

  /** SQL can name and list these statements, too. Each gets a Sync: after an error, the server would skip a simple query. */
  #bringForSql(steps: Step[], connection: ServerConnection, request: Request): void {
    let last: Shape | undefined
    for (const { shape } of request) {
      if (shape === undefined || shape === last) continue
      last = shape
      for (const name of shape.usesPrepared ? this.#known.keys() : shape.deallocates) {
        const own: Step[] = []
        if (name === '' || !this.#bring(own, connection, name)) continue
        for (const step of [...own, Step.hidden(wire.SYNC)]) steps.push(Object.assign(step, { question: ownQuestion() }))
      }
    }
  }
}

function clientsChange(primary: ServerConnection | undefined, name: string): Step | undefined {
  const step = primary?.expected.changing.get(name)
  return step?.isHidden ? undefined : step
}
