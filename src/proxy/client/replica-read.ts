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
import type { Outcome } from '../../core/events/outcome.js'
import type { ReadAnswer, ReadForm } from '../../core/execution/read-form.js'
import { countFurtherRead } from '../../core/execution/read-on-primary.js'
import type { RouteOptions } from '../../core/execution/read-options.js'
import type { Observation } from '../../core/position/lineage.js'
import type { Fence } from '../../core/routing/fence.js'
import { Reroute } from '../../core/routing/reroute.js'
import { type Source, sourceOf } from '../../core/session/bookmark.js'
import type { Ticket } from '../backend/engine.js'
import { ConnectionLostError, type Receiver, type ServerConnection } from '../backend/server-connection.js'
import { ownQuestion, Step } from '../backend/step.js'
import * as wire from '../wire/index.js'
import { type ErrorFields, FRONT, STATUS } from '../wire/index.js'
import type { Client } from './client.js'
import { because, tablesOf } from './obstacle.js'
import { onlyPrepares, withSync } from './preparation.js'
import { type Fallback, startsStatement } from './primary-request.js'
import { askedGuarantee, scopeOf } from './read-scope.js'
import { OtherSettingsError } from './replica-settings.js'
import type { Request } from './request-reader.js'
import type { Needs } from './servers.js'

const HOLD_BYTES = 64 * 1024
const ONE_MORE_ROW = wire.message(FRONT.execute, '\0', wire.int32(1))
const POSSIBLY_LOST = wire.errorResponse({
  severity: 'WARNING',
  code: '01000',
  message: 'a write that tidemark.token names may have been lost in a failover',
})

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
  readonly #client: Client
  readonly #request: Request
  readonly #needs: Needs
  readonly #leavesPortal: boolean
  /** Whether the client expects no ReadyForQuery. */
  readonly #isFlushed: boolean
  #connection: ServerConnection | undefined
  #opening: AbortController | undefined
  #held: Held | undefined
  #failure: string | undefined
  /** Whether a replica has refused the request because it writes. */
  #writes = false
  /** The server that the core has judged last. */
  #source: Source | undefined
  #hasError = false
  #isWhole = false
  #wake = () => {}

  constructor(client: Client, request: Request, needs: Needs) {
    this.#client = client
    this.#request = request
    this.#needs = needs
    this.#isFlushed = request.at(-1)!.type === FRONT.flush
    this.#leavesPortal = client.transaction.canMove && request.at(-2)?.isPartial === true
  }

  /** Whether the answer that the client has got has an error. */
  get hasError(): boolean {
    return this.#hasError
  }

  /** Resolves to the replica that has answered, or else to the reason. Then the client has got no answer. Never rejects. */
  async run(): Promise<{ readonly node: Node; readonly words: string } | Fallback> {
    const client = this.#client
    const { cluster, executor } = client.context.database
    const scope = scopeOf(client)
    let outcome: Outcome | undefined
    const options: RouteOptions = {
      onServed: served => {
        outcome = served
      },
      isUncounted: onlyPrepares(this.#request),
      tables: client.state.catalog.hasMarks ? () => tablesOf(this.#request, client) : undefined,
      bookmark: client.bookmarks.of(scope),
      serverBehind: client.servers.behind,
    }
    const send = (ticket: unknown, node: Node, form: ReadForm, fence?: Fence) => this.#try(ticket as Ticket, node, form, fence)
    const connection = await executor.read<ServerConnection | undefined>(scope, options, send).catch(() => undefined)
    if (outcome?.possiblyLost) client.output.write(POSSIBLY_LOST)
    if (connection === undefined) {
      this.#leave()
      return this.#fallback(outcome, scope !== askedGuarantee(client))
    }
    let reads = 0
    for (const step of this.#request) if (startsStatement(step)) reads += step.shape!.statements.length
    for (; reads > 1; reads--) countFurtherRead(cluster, outcome!)
    this.#forward()
    if (!this.#isWhole) await this.#stream(connection)
    client.bookmarks.saw(this.#source!)
    this.#leave()
    const words = scope === 'eventual' ? 'the guarantee is eventual' : 'it had every commit that the read must see'
    return { node: connection.node, words }
  }

  /** Ends the read here if the replica's process is one of these, which wait for a lock. */
  leaveIfAmong(processIds: readonly number[]): void {
    const connection = this.#connection
    if (this.#held === undefined || connection === undefined || !processIds.includes(connection.server.processId)) return
    this.#held.failure = new Reroute('recovery-conflict', new Error('the read has waited for a lock there'))
    // A server that waits for a lock does not notice that its client has gone.
    void connection.server.cancel()
    this.cut()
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

  #fallback(outcome: Outcome | undefined, isStricter: boolean): Fallback {
    const { reason, words } = because(outcome?.reason ?? 'no-replica')
    const note = isStricter && reason === 'behind' ? ', since its transaction needs a stronger guarantee than the client' : ''
    return { reason, words: this.#failure ?? words + note, isCounted: outcome !== undefined, writes: this.#writes }
  }

  /** A read on the primary takes the way of every other request. So a slow reader holds no place that others wait for. */
  async #try(ticket: Ticket, node: Node, form: ReadForm, fence?: Fence): Promise<ReadAnswer<ServerConnection | undefined>> {
    const { context, servers, statements } = this.#client
    this.#leave()
    // This position includes every write of the tokens that is not lost.
    if (form === 'settling') return { result: undefined, captured: await context.database.executor.latestPosition() }
    if (node === context.database.cluster.primary || this.isCancelled) return NOT_SERVED
    ticket.holder = this
    this.#source = node.balanced ? servers.behind(node) : sourceOf(node, ticket)
    const connection = servers.readyOn(node, ticket.incarnation, this.#needs) ?? (await this.#connect(node, ticket))
    const checked = node.balanced ? await this.#admit(connection, fence) : undefined
    if (this.isCancelled) return NOT_SERVED
    if (node.balanced && servers.behind(node).incarnation !== this.#source.incarnation) throw new Reroute('new-incarnation')
    context.lockWaits.watch(node)
    const held: Held = { chunks: [], changes: [], bytes: 0, failure: undefined }
    this.#held = held
    this.#hasError = this.#isWhole = false
    this.#connection = connection
    connection.receiver = this
    const copied = statements.stepsFor(connection, this.#request)
    const steps = this.#isFlushed ? withSync(copied) : copied
    if (this.#isFlushed) steps.at(-1)!.question = { ...ownQuestion(), settle: () => connection.isClosed || this.onReady() }
    const more = this.#leavesPortal ? Object.assign(Step.hidden(ONE_MORE_ROW), { question: ownQuestion() }) : undefined
    connection.send(more === undefined ? steps : [...steps.slice(0, -1), more, steps.at(-1)!])
    await this.#woken()
    if (!this.#isWhole && connection.isClosed && this.isCancelled) return NOT_SERVED
    if (!this.#isWhole && connection.isClosed) held.failure ??= new Reroute('unreachable', new ConnectionLostError(node))
    if (held.failure !== undefined) throw this.#noted(node, held.failure)
    if (more === undefined || (more.question.rows.length === 0 && !more.question.error && held.bytes <= HOLD_BYTES))
      return { result: connection, checked }
    this.#failure = 'its portal may stay open'
    throw new Reroute('needs-primary', undefined, 'not-understood')
  }

  async #connect(node: Node, ticket: Ticket): Promise<ServerConnection> {
    this.#opening = new AbortController()
    // The fault may be this user's alone, so the node does not count as lost. The monitor finds that out.
    const connection = await this.#client.servers.prepare(node, this.#needs, this.#opening.signal).catch(cause => {
      const reason = cause instanceof OtherSettingsError ? 'connection-state' : 'replica-failed'
      throw this.#noted(node, new Reroute('unreachable', cause, reason))
    })
    if (connection.incarnation !== ticket.incarnation) throw new Reroute('new-incarnation')
    return connection
  }

  #admit(connection: ServerConnection, fence: Fence | undefined): Promise<Observation> {
    return this.#client.context.connector.admit(connection, fence).catch(failure => {
      throw failure instanceof Reroute && failure.cause instanceof Error ? this.#noted(connection.node, failure) : failure
    })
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
    transaction.noteRead(this.#request)
    if (this.#hasError) this.#fail()
    output.write(chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks))
  }

  /** Rows have left, so no other server can take over. */
  async #stream(connection: ServerConnection): Promise<void> {
    const { context, output } = this.#client
    const { inFlight } = context.database.executor
    const use = inFlight.enter(connection.node, connection, true)
    output.streamFrom(connection)
    while (!this.#isWhole && !connection.isClosed) await this.#woken()
    inFlight.leave(use)
    if (connection.isInMessage) this.#client.end()
    else if (!this.#isWhole) {
      this.#fail()
      const message = wire.wireText(`the connection to the replica ${connection.node.id} was lost during the read`)
      // The code of a conflict with recovery: the connection is well, and another try may succeed.
      if (!this.#hasError) output.write(wire.errorResponse({ severity: 'ERROR', code: '40001', message, hint: 'Try again.' }))
      this.#hasError = true
      if (!this.#isFlushed) output.write(wire.readyForQuery(this.#client.status))
    }
    output.streamFrom(undefined)
  }

  #fail(): void {
    this.#client.transaction.fail(this.#client.servers.primary?.status)
  }

  #leave(): void {
    const connection = this.#connection
    if (connection === undefined) return
    connection.receiver = this.#connection = undefined
    if (this.#held !== undefined) this.#client.statements.retract(connection, this.#request)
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
    if (this.#held === undefined) this.#client.statements.change(step, isDone, this.#needs.settings.values)
    else this.#held.changes.push([step, isDone])
  }

  /** One error is final: after a time-out or a cancel request, the read must not run again. */
  onError({ code, message }: ErrorFields): void {
    // The server's own copy may have other columns by now.
    if (code === '0A000') this.#dropStatements()
    this.#hasError = true
    this.#writes ||= code === '25006'
    if (this.#held === undefined) this.#fail()
    else if (code !== '57014') {
      const reason = code.startsWith('40') ? 'recovery-conflict' : 'needs-primary'
      this.#held.failure ??= new Reroute(
        reason,
        new Error(`${code}: ${message}`),
        this.#writes ? 'primary-only' : 'replica-failed',
      )
    }
  }

  onOtherColumns(): void {
    if (this.#held === undefined) this.cut()
    else
      this.#held.failure ??= new Reroute(
        'needs-primary',
        new Error('the prepared statement has other columns there'),
        'replica-failed',
      )
  }

  /** The server's own copies of the request's statements are of no more use. */
  #dropStatements(): void {
    for (const { name } of this.#request) if (name !== undefined) this.#connection!.expected.disown(name)
  }

  onReady(): number {
    this.#isWhole = true
    const { status } = this.#client
    return status !== STATUS.idle && this.#hasError ? STATUS.failed : status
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
