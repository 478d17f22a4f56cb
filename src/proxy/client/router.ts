/**
 * Sends each request of one client to a server, or answers it.
 *
 * The client changes servers only while no answer is outstanding and no request is open. Everything else goes to the
 * primary at once, in its order, and exactly once.
 */
import type { Node } from '../../core/cluster/node.js'
import { noteRead } from '../../core/execution/read-on-primary.js'
import { NO_FENCE } from '../../core/routing/fence.js'
import type { ServerConnection } from '../backend/server-connection.js'
import { Step } from '../backend/step.js'
import { UNKNOWN } from '../sql/shape.js'
import * as wire from '../wire/index.js'
import { FRONT, STATUS } from '../wire/index.js'
import { answerTo, leadingStatement } from './local-answer.js'
import { obstacleTo, tablesOf } from './obstacle.js'
import { type Client, ReplicaRead } from './replica-read.js'
import type { Request } from './request-reader.js'

/** What is left to do for a request: nothing, to wait for the promise, or to route these steps when the primary is quiet. */
export type Routed = undefined | Promise<void> | Request

const CANCELLED = wire.errorResponse({ severity: 'ERROR', code: '57014', message: 'canceling statement due to user request' })
const NO_OPTIONS = Object.freeze({})

export class Router {
  readonly #client: Client
  /** Opens another connection to the primary, or ends the session. */
  readonly #reconnect: () => Promise<ServerConnection | undefined>
  #read: ReplicaRead | undefined
  /** Whether a request waits here, and is with no server. */
  #isHolding = false
  #isCancelled = false
  /** Whether later requests must wait for the answers so far, since those decide what the requests mean. */
  #isBarrier = false
  /** Whether the primary has got Sync in place of the client's Flush. */
  #hidesSync = false
  /** The client has seen an error in such a request, and expects that all is skipped up to its own Sync. */
  #isSkipping = false
  #lastNode: Node | undefined
  #lastReason = ''

  constructor(client: Client, reconnect: () => Promise<ServerConnection | undefined>) {
    this.#client = client
    this.#reconnect = reconnect
  }

  /** The status of the transaction, as the client knows it. */
  get status(): number {
    const { transaction, servers } = this.#client
    return transaction.isOpen ? transaction.status : (servers.primary?.status ?? STATUS.idle)
  }

  /** Whether the last statement ran on a replica. */
  get isAway(): boolean {
    return this.#lastNode?.role === 'replica'
  }

  route(request: Request): Routed {
    const { servers, statements, transaction } = this.#client
    const { primary } = servers
    const isQuiet = primary?.isQuiet ?? true
    if (isQuiet) this.#isBarrier = this.#hidesSync = false
    const isOpen = primary?.expected.isOpen === true
    if (this.#isBarrier && !isOpen && !request[0]!.isCopy) return request
    const last = request.at(-1)!
    if (this.#isSkipping && last.type !== FRONT.terminate) {
      this.#isSkipping = last.type !== FRONT.sync
      return this.#isSkipping ? undefined : this.#answer([])
    }
    statements.resolve(request, primary)
    if (isOpen || last.isCopy) return this.#toPrimary(request, 'an earlier part of the request ran there')
    if (isQuiet && request.length === 1 && last.type === FRONT.flush) return undefined
    const leading = leadingStatement(request, name => statements.get(name) !== undefined)
    if (leading?.shape.tag === 'SHOW' && !isQuiet) return request
    if (leading !== undefined && isQuiet && this.#takesOver(request[leading.length - 1]!))
      return this.#answerPart(request, leading.length)
    if (isQuiet && this.status !== STATUS.failed && onlyPrepares(request)) return this.#toPrimary(request, undefined)
    const isInTransaction = transaction.status === STATUS.failed || (primary !== undefined && primary.status !== STATUS.idle)
    const obstacle = isInTransaction ? 'its transaction is open there' : obstacleTo(request, this.#client)
    if (obstacle !== undefined && !this.#waitsForCatalog(request, isInTransaction)) return this.#toPrimary(request, obstacle)
    return isQuiet ? this.#toReplica(request, obstacle !== undefined) : request
  }

  /** The client is about to see an error of the primary. */
  onError(): void {
    this.#client.transaction.fail()
    this.#isSkipping = this.#hidesSync
  }

  async cancel(): Promise<void> {
    const { primary } = this.#client.servers
    this.#isCancelled = this.#isHolding
    if (this.#read !== undefined) await this.#read.cancel()
    else if (!this.#isHolding && primary !== undefined && (!primary.isQuiet || primary.expected.isOpen))
      await primary.server.cancel()
  }

  /** The client has gone. */
  close(): void {
    this.#isCancelled = true
    if (this.#read !== undefined) this.#read.isCancelled = true
    this.#read?.cut()
  }

  /** Does what the statement of `step` asks for, if the proxy can do that alone. */
  #takesOver({ shape }: Step): boolean {
    const { context, transaction, statements } = this.#client
    const { tag, text, deallocates } = shape!
    if (tag === 'SHOW') return this.status !== STATUS.failed
    if (tag === 'DEALLOCATE') {
      if (this.status === STATUS.failed || statements.get(deallocates[0]!) === undefined) return false
      statements.forget(deallocates[0]!)
    } else if (tag === 'COMMIT' || tag === 'ROLLBACK') {
      if (transaction.status !== STATUS.inTransaction) return false
      transaction.end()
    } else {
      if (!context.deferBegin || this.status !== STATUS.idle) return false
      transaction.begin(text!)
    }
    return true
  }

  #answerPart(request: Request, length: number): Routed {
    const { output, servers, state, statements } = this.#client
    const steps = request.slice(0, length)
    const { shape, isFinal } = steps.at(-1)!
    const shown = shape!.tag === 'SHOW' ? this.#describeLast() : undefined
    for (const step of steps) if (step.isChange) statements.change(step, true)
    const answers = steps.flatMap(step => answerTo(step, shown))
    const rest = request.slice(length)
    const isWhole = isFinal || rest[0]?.type === FRONT.sync
    // Only the primary knows whether the session, with its locks, has lived to the end of the transaction. A Sync is the
    // cheapest way to ask. With `eventual`, reads do not wait for the primary, and neither does their end.
    const isEnd = shape!.tag === 'COMMIT' || shape!.tag === 'ROLLBACK'
    const confirmer = isEnd && state.settings.guarantee !== 'eventual' ? servers.primary : undefined
    if (isWhole && confirmer === undefined) return this.#answer(answers)
    output.write(Buffer.concat(answers))
    if (isWhole) confirmer!.send([new Step(wire.SYNC)])
    return isWhole || rest.length === 0 ? undefined : this.route(rest)
  }

  #answer(messages: readonly Buffer[]): undefined {
    this.#client.output.write(Buffer.concat([...messages, wire.readyForQuery(this.status)]))
  }

  #describeLast(): string {
    const node = this.#lastNode
    return node === undefined
      ? 'none: no statement has run yet'
      : `${this.isAway ? 'replica' : 'primary'} ${node.id}: ${this.#lastReason}`
  }

  #waitsForCatalog(request: Request, isInTransaction: boolean): boolean {
    const { context, state } = this.#client
    return (
      context.waitForCatalog && !isInTransaction && request.some(({ shape }) => shape && state.classify(shape.text).isPending)
    )
  }

  async #toReplica(request: Request, mustLookUp: boolean): Promise<void> {
    const client = this.#client
    const { state, transaction } = client
    this.#isHolding = true
    let obstacle = mustLookUp || state.mustAsk ? await this.#learn(request) : undefined
    const isCounted = obstacle === undefined && !this.#isCancelled
    if (isCounted) {
      const read = new ReplicaRead(client, request)
      // A transaction must not write by what it has read from an old state.
      const scope = state.settings.guarantee === 'eventual' && !transaction.mayWrite ? 'eventual' : 'latest'
      this.#read = read
      const node = await read.run(scope, state.catalog.hasMarks ? { tables: () => tablesOf(request, client) } : NO_OPTIONS)
      this.#read = undefined
      if (node !== undefined) {
        this.#lastNode = node
        this.#lastReason = scope === 'latest' ? 'it had every commit that the read must see' : 'the guarantee is eventual'
        this.#isHolding = this.#isCancelled = false
        return
      }
      if (read.writes) state.hide()
      obstacle = read.fallback
    }
    const isCancelled = this.#isCancelled
    this.#isHolding = this.#isCancelled = false
    if (!isCancelled) return this.#toPrimary(request, obstacle!, isCounted)
    transaction.fail()
    this.#answer([CANCELLED])
  }

  /** Finds out what is missing to judge the request. Resolves to the obstacle, if it has one after all. */
  async #learn(request: Request): Promise<string | undefined> {
    const { context, servers, state } = this.#client
    if (context.waitForCatalog) for (const { shape } of request) await state.catalog.classifier.ready(shape?.text, () => true)
    const primary = state.mustAsk && (servers.primary ?? (await this.#reconnect()))
    if (primary) {
      await state.ask(primary).catch(() => {})
      servers.forgetSettings()
    }
    return state.mustAsk ? "the connection's settings could not be read" : obstacleTo(request, this.#client)
  }

  /** `reason`: `undefined` for a request that only prepares and describes. That needs no transaction. */
  #toPrimary(request: Request, reason: string | undefined, isCounted = false): undefined | Promise<void> {
    const { servers, statements, transaction } = this.#client
    const { primary } = servers
    if (primary === undefined) {
      return this.#reconnect().then(opened => opened && this.#toPrimary(request, reason, isCounted))
    }
    const { socket } = primary.server
    socket.cork()
    if (transaction.isOpen && reason !== undefined) primary.send(transaction.handOver(request))
    let steps = statements.stepsFor(primary, request)
    if (reason !== undefined) this.#note(request, primary, reason, isCounted)
    else if (request.at(-1)!.type === FRONT.flush && primary.status === STATUS.idle) {
      // asyncpg and postgres.js describe a statement in this way. Without a Sync, its Bind would have to follow it here.
      steps = [...steps.slice(0, -1), Step.hidden(wire.SYNC)]
      this.#isBarrier = this.#hidesSync = true
    }
    // After an error, a deferred transaction has failed.
    this.#isBarrier ||= transaction.isOpen || statements.mayOutlive(request, primary)
    // A simple query ends a request only if no earlier step of that request fails.
    this.#isBarrier ||= request.at(-1)!.type === FRONT.query && (request.length > 1 || primary.expected.isOpen)
    primary.send(steps)
    socket.uncork()
    return undefined
  }

  #note(request: Request, { node, status }: ServerConnection, reason: string, isCounted: boolean): void {
    const { state, context } = this.#client
    for (const { type, shape = UNKNOWN } of request) {
      if (type === FRONT.execute) state.resets = shape.resets
      if (type !== FRONT.bind && type !== FRONT.query && type !== FRONT.functionCall) continue
      const isRead = state.note(shape)
      if (type === FRONT.query) state.resets = shape.resets
      this.#isBarrier ||= shape.endsPrepared
      if (shape.tag !== undefined) continue
      this.#lastNode = node
      this.#lastReason = reason
      if (!isRead || isCounted || status !== STATUS.idle) continue
      noteRead(
        { session: undefined, node, fence: NO_FENCE, doubts: 0, fallback: undefined, isLatest: true },
        undefined,
        context.database.cluster,
      )
    }
  }
}

function onlyPrepares(request: Request): boolean {
  const { type: end } = request.at(-1)!
  if (end !== FRONT.sync && end !== FRONT.flush) return false
  return request.every(({ type, name }) => type === end || (name !== undefined && type !== FRONT.bind))
}
