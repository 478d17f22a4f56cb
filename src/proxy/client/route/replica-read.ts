/**
 * One request that a replica may serve. The core chooses the server and judges its answer (`core/read/reading.ts`).
 *
 * **The fast path.** As a rule nothing must be waited for: the fence is known, a replica has it, and the client's connection
 * there is ready. Then the request leaves in the call in which it has arrived, and so does the answer. No check is skipped,
 * and no promise is made. A read that must wait goes through the same steps, and pauses between them.
 */

import type { Outcome } from '../../../core/events/outcome.ts'
import { noteReadTime } from '../../../core/events/read-time.ts'
import type { Use } from '../../../core/execution/in-flight.ts'
import type { PrimaryRetry } from '../../../core/execution/replica-errors.ts'
import type { Node } from '../../../core/node/node.ts'
import type { Source } from '../../../core/node/source.ts'
import type { Observation } from '../../../core/position/timeline.ts'
import { countFurtherRead } from '../../../core/read/read-on-primary.ts'
import type { Pass, Reading } from '../../../core/read/reading.ts'
import { clockDiffers } from '../../../core/read/same-answer.ts'
import type { Fence } from '../../../core/routing/fence.ts'
import type { Run } from '../../../core/routing/read-cost.ts'
import { Reroute } from '../../../core/routing/reroute.ts'
import type { ReadAnswer } from '../../../core/seam/read-form.ts'
import type { RouteOptions } from '../../../core/seam/read-options.ts'
import { codeOf, isCatalogError } from '../../../engines/postgres/driver/driver-errors.ts'
import type { ReadScope } from '../../../modes/scope.ts'
import type { ProxyNode, SocketLease, Ticket } from '../../backend/engine.ts'
import { ConnectionLostError, type ServerConnection } from '../../backend/wire/server-connection.ts'
import type { Client } from '../state/client.ts'
import { OtherSettingsError } from '../state/replica-settings.ts'
import type { Request } from '../state/request-reader.ts'
import type { Needs } from '../state/servers.ts'
import { bindsTimeValue } from './binds-time-value.ts'
import { FollowingReads } from './following-reads.ts'
import { POSSIBLY_LOST } from './lost-writes.ts'
import { because, tablesOf } from './obstacle.ts'
import { onlyPrepares } from './preparation.ts'
import { type Fallback, startsStatement } from './primary-request.ts'
import { requestedGuarantee, scopeOf } from './read-scope.ts'
import { ReplicaAnswer } from './replica-answer.ts'
import { costOf, readCountOf } from './request-cost.ts'
import { statementKey } from './statement-key.ts'

const NOT_SERVED = Object.freeze({ result: undefined })

/** The replica whose answer the client has got, or else the reason why it has got none. */
export type ReadEnd = { readonly node: Node; readonly words: string; readonly hasError: boolean } | Fallback

export class ReplicaRead {
  readonly client: Client
  readonly request: Request
  readonly needs: Needs
  /** The reads that share this one's fence and round trip. */
  readonly followers: FollowingReads | undefined
  /** See `Classified.versionCheck`. */
  versionChecks: string[] | undefined
  isCancelled = false
  /** How long it has waited for replication. */
  waitedMs = 0
  readonly #scope: ReadScope
  readonly #onEnd: (end: ReadEnd) => void
  #sentAt = 0
  #reading!: Reading<SocketLease, ProxyNode>
  #opening: AbortController | undefined
  #answer: ReplicaAnswer | undefined
  /** The server that the core has judged last, and behind a balanced address its position. */
  #source: Source | undefined
  #checked: Observation | undefined
  /** Set while a long answer flows to the client. */
  #stream: Use<SocketLease> | undefined
  #onAnswered: (() => void) | undefined
  #run: Run | undefined
  #releaseSlot: (() => void) | undefined
  #failure: string | undefined
  /** To be logged if the primary succeeds. */
  #primaryRetry: PrimaryRetry | undefined
  /** Whether a replica has refused the request because it writes. */
  #writes = false
  #awaitsVerdict = false

  /** `onEnd` is called once, and never before {@link start} has returned. It must not throw. */
  constructor(client: Client, request: Request, needs: Needs, onEnd: (end: ReadEnd) => void) {
    this.client = client
    this.request = request
    this.needs = needs
    this.followers = FollowingReads.behind(request, client, needs)
    this.#scope = scopeOf(client)
    this.#onEnd = onEnd
  }

  /** Returns whether the read has taken the fast path. `signal` takes it out of the core's queues. */
  start(signal: AbortSignal): boolean {
    const { client } = this
    const isUncounted = onlyPrepares(this.request)
    const { on, usesClock } = this.#noteStatements()
    const reading = client.context.database.executor.startRead(this.#scope, {
      signal,
      isUncounted,
      requester: client.requester,
      statement: isUncounted ? undefined : () => statementKey(this.request),
      cost: costOf(this.request),
      onMoved: releaseSlot => (this.#releaseSlot = releaseSlot),
      tables: client.state.catalog.hasMarks
        ? () => tablesOf(this.request.concat(this.followers?.steps ?? []), client)
        : undefined,
      bookmark: client.bookmarks.of(this.#scope),
      on,
      usesClock,
      serverBehind: client.servers.behind,
    })
    if (reading instanceof Promise) this.#chooseAfter(reading.then(started => (this.#reading = started)))
    else {
      this.#reading = reading
      this.#choose()
    }

    return this.#answer !== undefined
  }

  /** Collects the {@link versionChecks}. Returns what the statements mean for the choice of a server. */
  #noteStatements(): Pick<RouteOptions, 'on' | 'usesClock'> {
    let on: 'replica' | undefined
    let usesClock = false
    for (const step of this.request) {
      if (step.shape === undefined) continue
      const classified = this.client.state.classify(step.shape.text)
      const { statement, versionCheck } = classified
      usesClock ||= classified.usesClock === true || bindsTimeValue(step)
      if (statement.hint === 'replica') on = 'replica'
      if (versionCheck === undefined || !startsStatement(step)) continue
      this.versionChecks ??= []
      if (!this.versionChecks.includes(versionCheck)) this.versionChecks.push(versionCheck)
    }
    return { on, usesClock }
  }

  /** Ends the read here if the replica's process is one of these, which wait for a lock. */
  leaveIfAmong(processIds: readonly number[]): void {
    const answer = this.#answer
    if (!answer?.isHeld || !processIds.includes(answer.connection.server.processId)) return
    answer.failure = new Reroute('recovery-conflict', new Error('the read has waited for a lock there'))
    // A server that waits for a lock does not notice that its client has gone.
    void answer.connection.server.cancel()
    this.cut()
  }

  async cancel(): Promise<void> {
    this.isCancelled = true
    this.#opening?.abort()
    await this.#answer?.connection.server.cancel()
  }

  /** The replica has fallen silent, or the client has gone. */
  cut(): void {
    this.#opening?.abort()
    this.#answer?.cut()
  }

  onAnswer(answer: ReplicaAnswer): void {
    if (this.#awaitsVerdict) return
    try {
      if (answer.isHeld) this.#handleAnswer(answer)
      else this.#finish(answer)
    } catch (error) {
      this.client.fail(error)
    }
  }

  #choose(): void {
    this.#leave()
    this.followers?.drop()
    try {
      // The proxy's ladders have no cache.
      const pass = this.#reading.choose() as Pass<Ticket> | Promise<unknown>
      if (pass instanceof Promise) this.#chooseAfter(pass)
      else this.#try(pass)
    } catch {
      this.#giveUp()
    }
  }

  #chooseAfter(wait: Promise<unknown>): void {
    wait.then(
      () => this.#choose(),
      () => this.#giveUp(),
    )
  }

  #try(pass: Pass<Ticket>): void {
    const { node, lease: ticket } = pass
    const { context, servers } = this.client
    try {
      if (node === context.database.cluster.primary || this.isCancelled) {
        this.#decline(pass).catch(error => this.#fail(error))
        return
      }
      ticket.holder = this
      this.#source = pass.source
      const ready = servers.readyOn(node, ticket.incarnation, this.needs)
      if (ready !== undefined && !node.balanced) this.#send(ready, undefined)
      else this.#sendWhenReady(pass, ready).catch(error => this.#fail(error))
    } catch (error) {
      this.#fail(error)
    }
  }

  /** A read on the primary takes the way of every other request. So a slow reader holds no place that others wait for. */
  async #decline({ form }: Pass<Ticket>): Promise<void> {
    // This position includes every write of the tokens that is not lost.
    const captured = await (form === 'settling' ? this.client.context.database.executor.positions.latest() : undefined)
    await this.#reading.untilVerdict(NOT_SERVED)
    this.#startTiming()
    this.#accept({ result: undefined, captured })
  }

  async #sendWhenReady({ node, lease, fence, source }: Pass<Ticket>, ready: ServerConnection | undefined): Promise<void> {
    const connection = ready ?? (await this.#connect(node, lease))
    const checked = node.balanced ? await this.#admit(connection, fence) : undefined
    const isOnTime = checked === undefined || (await this.#reading.untilOnTime(node, checked))
    if (this.isCancelled) return this.#accept(NOT_SERVED)
    if (node.balanced && this.client.servers.behind(node).incarnation !== source.incarnation) throw new Reroute('new-incarnation')
    if (checked !== undefined) {
      const release = (discard = false) => (discard ? connection.cut() : undefined)
      this.#reading.leaveIfUnfit(node, { incarnation: checked.incarnation, release })
    }
    if (!isOnTime) throw clockDiffers()
    this.#send(connection, checked)
  }

  async #connect(node: Node, ticket: Ticket): Promise<ServerConnection> {
    this.#opening = new AbortController()
    // The fault may be this user's alone, so the node does not count as lost. The monitor finds that out.
    const connection = await this.client.servers.prepare(node, this.needs, this.#opening.signal).catch(cause => {
      const reason = cause instanceof OtherSettingsError ? 'connection-state' : 'replica-failed'
      throw this.#noted(node, new Reroute('unreachable', cause, reason))
    })
    if (connection.incarnation !== ticket.incarnation) throw new Reroute('new-incarnation')
    return connection
  }

  #admit(connection: ServerConnection, fence: Fence): Promise<Observation> {
    return this.client.context.connector.admit(connection, fence).catch(failure => {
      throw failure instanceof Reroute && failure.cause instanceof Error ? this.#noted(connection.node, failure) : failure
    })
  }

  #noted({ id }: Node, failure: Reroute): Reroute {
    this.#failure = `${id} has failed (${(failure.cause as Error).message})`
    return failure
  }

  #send(connection: ServerConnection, checked: Observation | undefined): void {
    this.client.context.lockWaits.watch(connection.node)
    this.#checked = checked
    this.#sentAt = this.client.context.database.clock.now()
    this.#startTiming()
    this.#answer = new ReplicaAnswer(this, connection)
    this.#answer.send()
    this.followers?.sendBehind(this.#answer)
  }

  #startTiming(): void {
    this.#run?.end(false)
    this.#run = this.#reading.beginRun()
    this.#onAnswered = this.#reading.time()
  }

  #handleAnswer(answer: ReplicaAnswer): void {
    const { node } = answer.connection
    const isLost = !answer.isWhole && answer.connection.isClosed
    this.#writes ||= answer.writes
    // A replica that lacks a migration is only behind.
    const error = answer.failure?.cause
    const retry = isCatalogError(error) ? undefined : this.client.context.database.executor.replicaErrors.retryFor(error, node)
    if (retry !== undefined) answer.failure = this.#primaryRetry = retry
    if (answer.isWhole && this.#reading.isFinalConflict(error)) {
      this.client.context.countFailure(codeOf(error))
      answer.failure = undefined
    }

    if (isLost) answer.failure ??= new Reroute('unreachable', new ConnectionLostError(node))
    if (isLost && this.isCancelled) this.#accept(NOT_SERVED)
    else if (answer.failure !== undefined) this.#fail(this.#noted(node, answer.failure))
    else if (answer.isCutShort) {
      this.#failure = 'its portal may stay open'
      this.#fail(new Reroute('needs-primary', undefined, 'not-understood'))
    } else this.#acceptAfterVerdict(answer)
  }

  /** After a wait the answer is handled again, because more of it may have arrived, or its connection may have closed. */
  #acceptAfterVerdict(answer: ReplicaAnswer): void {
    const read = { result: answer, checked: this.#checked }
    const verdict = this.#reading.untilVerdict(read)
    if (verdict === undefined) {
      this.#accept(read)
      return
    }

    const setWaiting = (isWaiting: boolean) => {
      this.#awaitsVerdict = isWaiting
      answer.connection.setPaused(isWaiting)
    }
    setWaiting(true)
    void verdict.then(() => {
      setWaiting(false)
      this.onAnswer(answer)
    })
  }

  #fail(error: unknown): void {
    try {
      this.#reading.fail(error)
      this.#choose()
    } catch {
      this.#giveUp()
    }
  }

  #accept(answer: ReadAnswer<ReplicaAnswer | undefined>): void {
    let outcome: Outcome | undefined
    try {
      outcome = this.#reading.accept(answer)
    } catch {
      this.#giveUp()
      return
    }
    this.waitedMs = outcome?.waitedMs ?? 0
    if (outcome?.possiblyLost) this.client.output.write(POSSIBLY_LOST)
    if (outcome === undefined) this.#choose()
    else if (answer.result === undefined) this.#giveUp(outcome)
    else this.#forward(answer.result, outcome)
  }

  #forward(answer: ReplicaAnswer, outcome: Outcome): void {
    const { cluster, executor } = this.client.context.database
    for (let reads = readCountOf(this.request); reads > 1; reads--) countFurtherRead(cluster, outcome)
    // The rest of a long answer depends on how fast the client reads.
    this.#run?.end(!answer.hasError)
    this.followers?.noteServed(outcome, this.#source!)
    answer.forward()
    if (answer.isWhole) this.#finish(answer)
    else {
      this.#stream = executor.inFlight.enter(answer.connection.node, answer.connection, true)
      this.client.output.streamFrom(answer.connection)
    }
  }

  #finish(answer: ReplicaAnswer): void {
    const { context, bookmarks, output } = this.client
    if (this.#stream !== undefined) {
      context.database.executor.inFlight.leave(this.#stream)
      if (!answer.isWhole) answer.breakOff()
      output.streamFrom(undefined)
    }
    noteReadTime(context.database.cluster.name, undefined, context.database.clock.now() - this.#sentAt)
    bookmarks.saw(this.#source!)
    this.#releaseSlot?.()
    this.#leave()
    const words = this.#scope === 'eventual' ? 'the guarantee is eventual' : 'it had every commit that the read must see'
    this.#onEnd({ node: answer.connection.node, words, hasError: answer.hasError })
  }

  /** Leaves the request to the primary. Without an `outcome`, the core has found no server. */
  #giveUp(outcome?: Outcome): void {
    this.#leave()
    this.followers?.drop()
    void Promise.resolve(this.#fallback(outcome)).then(this.#onEnd)
  }

  #fallback(outcome: Outcome | undefined): Fallback {
    const isStricter = this.#scope !== requestedGuarantee(this.client)
    const { reason, words } = because(outcome?.reason ?? 'no-replica')
    const note = isStricter && reason === 'behind' ? ', since its transaction needs a stronger guarantee than the client' : ''
    const isCounted = outcome !== undefined
    const isChosen = isCounted && this.#failure === undefined && (costOf(this.request)?.waitMs ?? 0) === 0
    // The primary is quiet only after the last follower, which says nothing about this read's cost.
    if (isChosen && this.followers?.followToPrimary({ reason, words })) this.#run?.end(false)

    const { replicaErrors } = this.client.context.database.executor
    const onEnd = (isAnswered: boolean, hasError = true) => {
      this.#run?.end(isAnswered && !hasError)
      if (isAnswered) this.#onAnswered?.()
      if (isAnswered && !hasError && this.#primaryRetry) replicaErrors.logSuccess(this.#primaryRetry)
      this.#releaseSlot?.()
      this.#onAnswered = this.#releaseSlot = undefined
    }
    return { reason, words: this.#failure ?? words + note, isCounted, writes: this.#writes, onEnd }
  }

  #leave(): void {
    if (this.#answer === undefined) return
    this.#run?.end(false)
    this.#onAnswered?.()
    this.#answer.leave()
    this.#answer = this.#onAnswered = undefined
  }
}
