/**
 * The reads that a client has pipelined behind one that a replica may serve. `engines/sql/send/shared-fence.ts` has the rule.
 *
 * They are sent early, but stay in the client's queue. At its turn each takes the answer that is already on its way. That
 * answer is held like any other, so the read can still be routed by itself if the replica fails.
 */
import type { Outcome } from '../../../core/events/outcome.ts'
import { noteReadTime } from '../../../core/events/read-time.ts'
import type { Use } from '../../../core/execution/in-flight.ts'
import type { Node } from '../../../core/node/node.ts'
import type { Source } from '../../../core/node/source.ts'
import { countFurtherRead } from '../../../core/read/read-on-primary.ts'
import { MAX_FOLLOWERS, needsOnlyFence, takesFollowers } from '../../../engines/sql/send/shared-fence.ts'
import { type SocketLease, Ticket } from '../../backend/engine.ts'
import type { WireStep } from '../../backend/wire/step.ts'
import { FRONT, STATUS } from '../../wire/index.ts'
import type { Client } from '../state/client.ts'
import type { Request } from '../state/request-reader.ts'
import type { Needs } from '../state/servers.ts'
import { bindsTimeValue } from './binds-time-value.ts'
import { leadingStatement } from './local-answer.ts'
import { chooseDestination, type Obstacle } from './obstacle.ts'
import { onlyPrepares } from './preparation.ts'
import { ReplicaAnswer } from './replica-answer.ts'
import { costOf, readCountOf } from './request-cost.ts'

/** The replica that has served the leader, and the primary whose position it has reached. */
interface Served {
  readonly outcome: Outcome
  readonly source: Source
  readonly primary: Node | undefined
  readonly timeline: string | undefined
}

/** A request follows only once, so a failing replica cannot make it run again for each read before it. */
const sentEarly = new WeakSet<Request>()

export class FollowingReads {
  readonly #client: Client
  readonly #needs: Needs
  /** Those that have not had their turn. */
  #requests: Request[]
  /** Their answers, if they have been sent to a replica. */
  #answers: ReplicaAnswer[] = []
  #use: Use<SocketLease> | undefined
  #served: Served | undefined
  #onPrimary: Obstacle | undefined
  /** Set while the first request has its turn. */
  #onAnswer: (() => void) | undefined
  /** Tells the answers whether the client still wants them. */
  readonly #readers: { isCancelled: boolean }[] = []

  private constructor(client: Client, needs: Needs, requests: Request[]) {
    this.#client = client
    this.#needs = needs
    this.#requests = requests
  }

  /** Call it before the leader's fence is computed. `undefined`: no read follows. */
  static behind(leader: Request, client: Client, needs: Needs): FollowingReads | undefined {
    if (client.requests.peek(0) === undefined || !isSelfContained(leader) || !needsOnlyPosition(leader, client)) return undefined

    const requests: Request[] = []
    while (requests.length < MAX_FOLLOWERS) {
      const request = client.requests.peek(requests.length)
      if (request === undefined || !mayFollow(request, client)) break
      requests.push(request)
    }
    return requests.length === 0 ? undefined : new FollowingReads(client, needs, requests)
  }

  get steps(): readonly WireStep[] {
    return this.#requests.flat()
  }

  /** Whether a replica has reads that have not had their turn. */
  get isRunning(): boolean {
    return this.#answers.length > 0
  }

  /** Call it directly after the leader was sent. */
  sendBehind(leader: ReplicaAnswer): void {
    const { connection } = leader
    const { cluster, executor } = this.#client.context.database
    if (this.#requests.length === 0 || !takesFollowers(connection.node, cluster)) return

    this.#use = executor.inFlight.enter(connection.node, Object.assign(new Ticket(connection.node), { holder: this }), true)
    connection.server.socket.cork()
    for (const request of this.#requests) {
      const onAnswer = (answer: ReplicaAnswer) => this.#onProgress(answer)
      const reader = { client: this.#client, request, needs: this.#needs, isCancelled: false, versionChecks: undefined, onAnswer }
      const answer = new ReplicaAnswer(reader, connection)
      answer.send(this.#answers.at(-1) ?? leader)
      this.#answers.push(answer)
      this.#readers.push(reader)
      sentEarly.add(request)
    }
    connection.server.socket.uncork()
  }

  /** The client has got the leader's answer from the replica. */
  noteServed(outcome: Outcome, source: Source): void {
    const { primary, timeline } = this.#client.context.database.cluster
    if (!outcome.possiblyLost) this.#served = { outcome, source, primary, timeline }
  }

  /** The ladder has chosen the primary for the leader. Returns whether reads follow it there. A costly one may wait instead. */
  followToPrimary({ reason, words }: Obstacle): boolean {
    const costlyAt = this.#requests.findIndex(request => (costOf(request)?.waitMs ?? 0) > 0)
    if (costlyAt >= 0) this.#requests.length = costlyAt
    this.#onPrimary = { reason, words }
    return this.#requests.length > 0
  }

  /** If `request` is next, and follows the leader to the primary: takes it, and returns the reason. */
  takeForPrimary(request: Request): Obstacle | undefined {
    if (this.#onPrimary === undefined || this.#requests[0] !== request) return undefined

    this.#requests.shift()
    return this.#onPrimary
  }

  /** Whether `request` is next, and the replica has it. */
  hasSent(request: Request): boolean {
    return this.isRunning && this.#requests[0] === request
  }

  /**
   * Gives the client the next answer, and resolves to it when it has ended. `undefined`: the answer does not count, and all
   * remaining reads must be routed by themselves.
   */
  async serveNext(): Promise<ReplicaAnswer | undefined> {
    const { context, bookmarks } = this.#client
    const { clock, cluster } = context.database
    const answer = this.#answers[0]!
    const request = this.#requests[0]!
    const startedAt = clock.now()

    await this.#untilProgress(answer)
    const served = this.#served
    if (served === undefined || !this.#counts(answer, served)) return void this.drop()

    for (let reads = readCountOf(request); reads > 0; reads--) countFurtherRead(cluster, served.outcome)
    answer.forward()
    if (!answer.isWhole) await this.#stream(answer)
    noteReadTime(cluster.name, undefined, clock.now() - startedAt)
    bookmarks.saw(served.source)

    answer.leave()
    this.#answers.shift()
    this.#requests.shift()
    if (!this.isRunning) this.#endUse()
    return answer
  }

  /** Takes back the reads that have been sent to the replica, if any. */
  drop(): void {
    if (!this.isRunning) return

    for (const reader of this.#readers) reader.isCancelled = true
    for (const answer of this.#answers.splice(0)) answer.leave()
    this.#requests = []
    this.#served = undefined
    this.#endUse()
    this.#onAnswer?.()
  }

  /** As on a direct connection, this ends the read that the server is running. */
  async cancel(): Promise<void> {
    for (const reader of this.#readers) reader.isCancelled = true
    await this.#answers[0]?.connection.server.cancel()
  }

  /** The replica has fallen silent. */
  cut(): void {
    this.#answers[0]?.cut()
  }

  /** As `ReplicaRead.leaveIfAmong`, for the read that has its turn. */
  leaveIfAmong(processIds: readonly number[]): void {
    const [answer] = this.#answers
    if (this.#onAnswer === undefined || !answer?.isHeld || !processIds.includes(answer.connection.server.processId)) return

    void answer.connection.server.cancel()
    this.cut()
  }

  /** The core has judged the leader's answer by the primary of that moment. A failed transaction must refuse its next read. */
  #counts(answer: ReplicaAnswer, { primary, timeline }: Served): boolean {
    const { cluster } = this.#client.context.database
    const { connection } = answer
    const isAnswered = answer.failure === undefined && (answer.isWhole || !connection.isClosed)
    const isSameCluster = cluster.primary === primary && cluster.timeline === timeline && takesFollowers(connection.node, cluster)
    return isAnswered && isSameCluster && this.#client.status !== STATUS.failed
  }

  async #stream(answer: ReplicaAnswer): Promise<void> {
    const { output } = this.#client
    const ending = this.#untilProgress(answer)
    output.streamFrom(answer.connection)
    await ending

    if (!answer.isWhole) answer.breakOff()
    output.streamFrom(undefined)
  }

  /** Resolves when a held answer can be judged, or a forwarded one has ended. */
  #untilProgress(answer: ReplicaAnswer): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#onAnswer = resolve
    answer.connection.setPaused(false)
    answer.onProgress()
    return promise
  }

  /** An answer that is ready before its turn stops the replica, so a client that does not read cannot fill the proxy's memory. */
  #onProgress(answer: ReplicaAnswer): void {
    if (answer !== this.#answers[0]) return

    const onAnswer = this.#onAnswer
    this.#onAnswer = undefined
    if (onAnswer === undefined) answer.connection.setPaused(true)
    else onAnswer()
  }

  #endUse(): void {
    if (this.#use !== undefined) this.#client.context.database.executor.inFlight.leave(this.#use)
    this.#use = undefined
  }
}

function mayFollow(request: Request, client: Client): boolean {
  if (sentEarly.has(request) || !isSelfContained(request)) return false

  client.statements.resolve(request, client.servers.primary!, client.state.dialect)
  const isRead = leadingStatement(request) === undefined && needsOnlyPosition(request, client)
  return isRead && chooseDestination(request, client).kind === 'replica'
}

/** Whether the request means the same whatever the reads before it do, and leaves them no prepared statement but the unnamed one. */
function isSelfContained(request: Request): boolean {
  const hasOwnUnnamed = request[0]!.isChange
  const standsAlone = ({ type, name, isPartial }: WireStep) =>
    type !== FRONT.close && !isPartial && (name !== '' || hasOwnUnnamed)
  return request.at(-1)!.isFinal && request.every(standsAlone) && !onlyPrepares(request)
}

/** A read of a setting by its name needs a check of that setting on the replica. */
function needsOnlyPosition(request: Request, { state }: Client): boolean {
  return request.every(step => {
    if (step.shape === undefined) return true

    const classified = state.classify(step.shape.text)
    const { readsSettings } = classified
    return needsOnlyFence(classified) && readsSettings !== 'any' && readsSettings.length === 0 && !bindsTimeValue(step)
  })
}
