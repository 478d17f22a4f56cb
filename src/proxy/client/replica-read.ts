/**
 * One request that a replica may serve. The core chooses the server, by the fence and the ladder.
 *
 * The answer is held back until it is whole, or long. Until then the replica may fail, die or turn out to be unfit, and
 * the client notices nothing: another server gets the request. An error is the primary's to tell, since a replica
 * refuses some reads that the primary can run.
 *
 * **A row limit in a transaction** leaves a portal that the client may go on with. The replica's portal ends with the
 * request, and a new one would have another snapshot. So the replica is asked for one more row, and serves only if it has none.
 */
import type { Node } from '../../core/cluster/node.js'
import type { RouteOptions } from '../../core/execution/reads.js'
import { isReadable } from '../../core/routing/pick-replica.js'
import { Reroute } from '../../core/routing/reroute.js'
import type { Context } from '../backend/context.js'
import type { Ticket } from '../backend/engine.js'
import { ConnectionLostError, type Receiver, type ServerConnection } from '../backend/server-connection.js'
import { ownQuestion, Step } from '../backend/step.js'
import * as wire from '../wire/index.js'
import { type ErrorFields, FRONT, type Refusal, STATUS } from '../wire/index.js'
import type { Output } from './output.js'
import type { PreparedStatements } from './prepared-statements.js'
import type { Request } from './request-reader.js'
import type { Servers } from './servers.js'
import type { SessionState } from './session-state.js'
import type { DeferredTransaction } from './transaction.js'

const HOLD_BYTES = 64 * 1024
const ONE_MORE_ROW = wire.message(FRONT.execute, '\0', wire.int32(1))

/** The parts of one client's session. */
export interface Client {
  readonly context: Context
  readonly servers: Servers
  readonly state: SessionState
  readonly statements: PreparedStatements
  readonly transaction: DeferredTransaction
  readonly output: Output
  /** Ends the session. */
  end(refusal?: Refusal): void
}

/** The part of an answer that has not been forwarded. */
interface Held {
  readonly chunks: Buffer[]
  readonly changes: [step: Step, isDone: boolean][]
  bytes: number
  failure: Reroute | undefined
}

const NOT_SERVED = Object.freeze({ result: undefined })

export class ReplicaRead implements Receiver {
  isCancelled = false
  /** Whether a replica has refused the request because it writes. */
  writes = false
  readonly #client: Client
  readonly #request: Request
  readonly #leavesPortal: boolean
  #connection: ServerConnection | undefined
  #opening: AbortController | undefined
  #held: Held | undefined
  #failure: string | undefined
  #hasError = false
  #isWhole = false
  #wake = () => {}

  constructor(client: Client, request: Request) {
    this.#client = client
    this.#request = request
    this.#leavesPortal = client.transaction.isOpen && request.at(-2)?.isPartial === true
  }

  /** Why no replica has served. */
  get fallback(): string {
    const hasReplica = this.#client.context.database.cluster.nodes.some(node => isReadable(node, undefined))
    return this.#failure ?? (hasReplica ? 'no replica was known to have every commit' : 'no replica is usable')
  }

  /** Resolves to the replica that has answered. `undefined`: the client has got nothing. Never rejects. */
  async run(scope: 'latest' | 'eventual', options: RouteOptions): Promise<Node | undefined> {
    const { executor } = this.#client.context.database
    const send = (ticket: unknown, node: Node) => this.#try(ticket as Ticket, node)
    const connection = await executor.read<ServerConnection | undefined>(scope, options, send).catch(() => undefined)
    if (connection !== undefined) {
      this.#forward()
      if (!this.#isWhole) await this.#stream(connection)
    }
    this.#leave()
    return connection?.node
  }

  async cancel(): Promise<void> {
    this.isCancelled = true
    this.#opening?.abort()
    await this.#connection?.server.cancel()
  }

  /** The replica has fallen silent, or the client has gone. */
  cut(): void {
    this.#opening?.abort()
    this.#connection?.cut()
    this.#wake()
  }

  /** A read on the primary takes the way of every other request. So a slow reader holds no place that others wait for. */
  async #try(ticket: Ticket, node: Node): Promise<{ readonly result: ServerConnection | undefined }> {
    const { context, servers, state, statements } = this.#client
    this.#leave()
    if (node === context.database.cluster.primary || this.isCancelled) return NOT_SERVED
    ticket.holder = this
    const connection = servers.readyOn(node, ticket.incarnation, state.settings.sql) ?? (await this.#connect(node, ticket))
    if (this.isCancelled) return NOT_SERVED
    const held: Held = { chunks: [], changes: [], bytes: 0, failure: undefined }
    this.#held = held
    this.#hasError = this.#isWhole = false
    this.#connection = connection
    connection.receiver = this
    const steps = statements.stepsFor(connection, this.#request)
    const more = this.#leavesPortal ? Object.assign(Step.hidden(ONE_MORE_ROW), { question: ownQuestion() }) : undefined
    connection.send(more === undefined ? steps : [...steps.slice(0, -1), more, steps.at(-1)!])
    await this.#woken()
    if (!this.#isWhole && connection.isClosed && this.isCancelled) return NOT_SERVED
    if (!this.#isWhole && connection.isClosed) held.failure = new Reroute('unreachable', new ConnectionLostError(node))
    if (held.failure !== undefined) throw this.#noted(node, held.failure)
    if (more === undefined || (more.question.rows.length === 0 && !more.question.error && held.bytes <= HOLD_BYTES))
      return { result: connection }
    this.#failure = 'its portal may stay open'
    throw new Reroute('needs-primary')
  }

  async #connect(node: Node, ticket: Ticket): Promise<ServerConnection> {
    const { servers, state } = this.#client
    this.#opening = new AbortController()
    // The fault may be this user's alone, so the node does not count as lost. The monitor finds that out.
    const connection = await servers.prepare(node, state.settings.sql, this.#opening.signal).catch(cause => {
      throw this.#noted(node, new Reroute('unreachable', cause))
    })
    if (connection.incarnation !== ticket.incarnation) throw new Reroute('new-incarnation')
    return connection
  }

  #noted({ id }: Node, failure: Reroute): Reroute {
    this.#failure = `${id} has failed (${(failure.cause as Error).message})`
    return failure
  }

  #woken(): Promise<void> {
    return new Promise(resolve => {
      this.#wake = resolve
    })
  }

  #forward(): void {
    const { chunks, changes } = this.#held!
    this.#held = undefined
    for (const [step, isDone] of changes) this.onChange(step, isDone)
    const { transaction, output } = this.#client
    if (this.#hasError) transaction.fail()
    transaction.noteRead(this.#request)
    output.write(chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks))
  }

  /** Rows have left, so no other server can take over. */
  async #stream(connection: ServerConnection): Promise<void> {
    const { context, output, transaction } = this.#client
    const { inFlight } = context.database.executor
    const use = inFlight.enter(connection.node, connection, true)
    output.streamFrom(connection)
    while (!this.#isWhole && !connection.isClosed) await this.#woken()
    inFlight.leave(use)
    if (connection.isInMessage) this.#client.end()
    else if (!this.#isWhole) {
      transaction.fail()
      const message = wire.wireText(`the connection to the replica ${connection.node.id} was lost during the read`)
      // The code of a conflict with recovery: the connection is well, and another try may succeed.
      if (!this.#hasError) output.write(wire.errorResponse({ severity: 'ERROR', code: '40001', message, hint: 'Try again.' }))
      output.write(wire.readyForQuery(transaction.status))
    }
    output.streamFrom(undefined)
  }

  #leave(): void {
    const connection = this.#connection
    if (connection === undefined) return
    connection.receiver = this.#connection = undefined
    if (!this.#isWhole) connection.cut()
  }

  write(bytes: Buffer): void {
    if (this.#held === undefined) this.#client.output.write(bytes)
    else if (!this.#leavesPortal || this.#held.bytes <= HOLD_BYTES) {
      this.#held.chunks.push(bytes)
      this.#held.bytes += bytes.length
    }
  }

  onChange(step: Step, isDone: boolean): void {
    if (this.#held === undefined) this.#client.statements.change(step, isDone)
    else this.#held.changes.push([step, isDone])
  }

  /**
   * Two errors are final. After a time-out or a cancel request the read must not run again. And if the columns of a prepared
   * statement have changed, the primary might prepare it anew and tell nobody.
   */
  onError({ code, message }: ErrorFields, bytes: Buffer): void {
    const isOutdated = bytes.includes('\0RRevalidateCachedQuery\0')
    if (isOutdated) this.#dropStatements()
    this.#hasError = true
    this.writes ||= code === '25006'
    if (this.#held === undefined) this.#client.transaction.fail()
    else if (code !== '57014' && !isOutdated) {
      this.#held.failure ??= new Reroute(
        code.startsWith('40') ? 'recovery-conflict' : 'needs-primary',
        new Error(`${code}: ${message}`),
      )
    }
  }

  onOtherColumns(): void {
    this.#dropStatements()
    if (this.#held === undefined) this.cut()
    else this.#held.failure ??= new Reroute('needs-primary', new Error('the prepared statement has other columns there'))
  }

  /** The server's own copies of the request's statements are of no more use. */
  #dropStatements(): void {
    const { prepared } = this.#connection!.expected
    for (const { name } of this.#request) {
      const known = name === undefined ? undefined : prepared.get(name)
      if (known !== undefined) prepared.set(name!, { ...known })
    }
  }

  onReady(): number {
    this.#isWhole = true
    const { isOpen, status } = this.#client.transaction
    return isOpen && this.#hasError ? STATUS.failed : status
  }

  onProgress(): void {
    const held = this.#held
    const isLong = held !== undefined && held.bytes > HOLD_BYTES
    if (this.#isWhole || (isLong && !this.#hasError && !this.#leavesPortal)) this.#wake()
  }

  onClose(): void {
    this.#client.context.database.executor.context.monitor.nudge()
    this.#wake()
  }
}
