/**
 * Sends each request of one client to a server, or answers it.
 *
 * The client changes servers only while no answer is outstanding and no request is open. Reads that are already queued follow
 * the first of them to its server (`following-reads.ts`). Everything else goes to the
 * primary at once, in its order, and exactly once. Without a live session on the primary, nothing is served: an
 * operator locks a user out there.
 *
 * **A pooled server gets each request as it came, and nothing else.** At each Sync outside a transaction, a pooler may give
 * the connection another session. After a Sync of ours between Parse and Bind, the client would run another client's unnamed
 * statement. A setting that we read there may be another client's, and one that we make stays for the next. So the proxy
 * defers, splits, asks and restores nothing there. It only answers the statements about its own settings.
 *
 * A *request* is a series of protocol messages (*steps*). It is *open* while the primary waits for its rest. The primary is
 * *quiet* when it has answered every step. A transaction that cannot move is *pinned* to the primary. Begin at `route`.
 */

import type { Node } from '../../../core/node/node.ts'
import { CHECK_WAIT_MS } from '../../../engines/postgres/statement/catalog-classifier.ts'
import type { ServerConnection } from '../../backend/wire/server-connection.ts'
import { WireStep } from '../../backend/wire/step.ts'
import { COMMIT_WAIT } from '../../sql/own-settings.ts'
import type { Shape } from '../../sql/shape.ts'
import * as wire from '../../wire/index.ts'
import { FRONT, Refusal, STATUS } from '../../wire/index.ts'
import { type Client, type Left, type Routed, UNDER_WAY } from '../state/client.ts'
import type { Request } from '../state/request-reader.ts'
import type { FollowingReads } from './following-reads.ts'
import { answerTo, leadingStatement, type Result, runLocally } from './local-answer.ts'
import { mayMissLostWrite, warnOfLostWrite } from './lost-writes.ts'
import { because, chooseDestination, type Destination, type Obstacle, type Pending, type ToReplica } from './obstacle.ts'
import { awaitsSettings, cursorQueryOf } from './plain-cursor.ts'
import { onlyCloses, onlyPrepares, preparingSteps, withSync } from './preparation.ts'
import { type Fallback, noteOnPrimary, startsStatement } from './primary-request.ts'
import { needsStartTime, requestedGuarantee, scopeOf } from './read-scope.ts'
import { type ReadEnd, ReplicaRead } from './replica-read.ts'
import type { RequestLog } from './request-log.ts'

/**
 * What becomes of the next request while the primary has yet to answer:
 *
 * - `pipelined`: it may follow at once.
 * - `barrier`: it waits, since the answers decide what it means.
 * - `own-sync`: it waits. The primary has got a Sync that the client has not sent.
 * - `discarding`: the client has seen an error, and expects that all is skipped up to its own Sync.
 */
type Flow = 'pipelined' | 'barrier' | 'own-sync' | 'discarding'

/** Sends the request to the primary after all. */
type OnPrimary = (why: Fallback) => Routed

const CANCELLED = wire.errorResponse({ severity: 'ERROR', code: '57014', message: 'canceling statement due to user request' })
const OPEN_REQUEST = because('not-understood', 'an earlier part of the request ran there')
const IN_TRANSACTION = because('transaction', 'its transaction is open there')
const NO_SETTINGS = because('connection-state', "the connection's settings could not be read")

export class Router {
  readonly #client: Client
  readonly #log: RequestLog | undefined
  #flow: Flow = 'pipelined'
  /** The request that the proxy is working on, and that the primary does not have. */
  #current: 'none' | 'waiting' | 'cancelled' = 'none'
  #read: ReplicaRead | undefined
  /** The followers of the last read. */
  #followers: FollowingReads | undefined
  /** Ends a read's waits in the core. One serves all reads until it aborts, so the fast path allocates none. */
  #wait = new AbortController()
  #lastNode: Node | undefined
  #lastWords = ''

  constructor(client: Client, log: RequestLog | undefined) {
    this.#client = client
    this.#log = log
  }

  /**
   * Takes a request through four stages. Each stage deals with the request, or passes it to the next.
   *
   * 1. **Keep the order** (here): wait for earlier answers, skip steps after an error, continue an open request or a COPY.
   * 2. **Answer locally** (`#answerLocally`): statements that need no server, such as a deferred BEGIN.
   * 3. **Split off preparation** (`#splitPreparation`): leading steps that only prepare, describe or close statements.
   * 4. **Choose the server** (`#chooseServer`): a replica, unless an obstacle keeps the request on the primary.
   *
   * A stage that returns `request` postpones it: the client's session routes it again when the primary is quiet.
   */
  route(request: Request): Routed {
    this.#log?.begin(request)

    const client = this.#client
    const { primary } = client.servers
    if (primary !== undefined && this.#followers?.hasSent(request)) return this.#follow(request, primary, this.#followers)
    this.#followers?.drop()
    if (primary === undefined) return this.#flow === 'discarding' ? this.#discard(request) : this.#reconnect(request)

    const isQuiet = primary.isQuiet && client.output.held === undefined
    const { isOpen } = primary.expected
    if (isQuiet && this.#flow !== 'discarding') this.#flow = 'pipelined'
    const waitsForAnswers = this.#flow !== 'pipelined' && !isQuiet && !isOpen && !request[0]!.isCopy
    if (waitsForAnswers) return request

    const last = request.at(-1)!
    if (this.#flow === 'discarding') return this.#discard(request)

    client.statements.resolve(request, primary, client.state.dialect)
    if (isOpen || last.isCopy) return this.#toPrimary(request, OPEN_REQUEST)

    const flushesNothing = isQuiet && request.length === 1 && last.type === FRONT.flush
    return flushesNothing ? undefined : this.#answerLocally(request, primary, isQuiet)
  }

  /** Serves a read that a replica has already. If that fails, the read is routed again. */
  async #follow(request: Request, primary: ServerConnection, followers: FollowingReads): Promise<Left> {
    this.#current = 'waiting'
    const answer = await followers.serveNext()
    if (answer === undefined) return await this.#afterWait(request, primary, undefined, () => request)

    this.#current = 'none'
    this.#log?.noteAnswered(request, { replica: answer.connection.node, hasFailed: answer.hasError })
    return undefined
  }

  /** After an error, a server skips everything up to the next Sync. */
  #discard(request: Request): undefined {
    return request.at(-1)!.type === FRONT.sync ? this.#finish([]) : undefined
  }

  /** Waits for the next primary. A cancel request ends that wait, and the client's next request begins another. */
  async #reconnect(request: Request): Promise<Left> {
    this.#current = 'waiting'
    const { signal } = this.#wait
    await this.#client.reconnect(signal)

    this.#current = 'none'
    return signal.aborted ? this.#refuse(request, CANCELLED) : request
  }

  #answerLocally(request: Request, primary: ServerConnection, isQuiet: boolean): Routed {
    const leading = leadingStatement(request)
    if (leading === undefined) return this.#splitPreparation(request, primary, isQuiet)

    // The proxy's answer must not overtake the primary's.
    if (!isQuiet)
      return this.#needsLocalAnswer(leading.shape, primary) ? request : this.#splitPreparation(request, primary, isQuiet)

    const { length } = leading
    const result = runLocally(request[length - 1]!, this.#client, this.#describeLast)
    if (result instanceof Promise) return result.then(known => this.#answerPart(request, length, known))
    if (result !== undefined) return this.#answerPart(request, length, result)
    return this.#splitPreparation(request, primary, isQuiet)
  }

  /** Only the proxy knows its own settings, and the prepared statements that the primary lacks. */
  #needsLocalAnswer({ isOwn, deallocates }: Shape, { expected }: ServerConnection): boolean {
    return isOwn || deallocates.some(name => this.#client.statements.get(name) && !expected.prepared.has(name))
  }

  #splitPreparation(request: Request, primary: ServerConnection, isQuiet: boolean): Routed {
    const client = this.#client
    const { status, transaction } = client
    const canMove = status === STATUS.idle || (status === STATUS.inTransaction && transaction.canMove)

    const prepares = isQuiet ? preparingSteps(request, client, canMove) : 0
    if (prepares > 0 && prepares < request.length) return this.#prepare(request, prepares, primary)
    if (prepares > 0 && onlyCloses(request, client)) return this.#close(request)

    const onPrimary = (why: Fallback) =>
      prepares > 0 ? this.#prepare(request, prepares, primary) : this.#toPrimary(request, why)
    return this.#chooseServer(request, primary, isQuiet, canMove, onPrimary)
  }

  #chooseServer(request: Request, primary: ServerConnection, isQuiet: boolean, canMove: boolean, onPrimary: OnPrimary): Routed {
    const client = this.#client
    const destination = canMove ? chooseDestination(request, client) : IN_TRANSACTION
    if (destination.kind === 'primary') return onPrimary(destination)
    if (isQuiet) return this.#toReplica(request, primary, destination, onPrimary)

    const ofLeader = this.#followers?.takeForPrimary(request)
    if (ofLeader !== undefined) return onPrimary(ofLeader)

    const waitsUntilQuiet = destination.kind === 'replica' || client.context.waitForCatalog
    return waitsUntilQuiet ? request : onPrimary(destination)
  }

  /** The client is about to see an error of the primary. */
  onError(): void {
    this.#client.state.earlier.loseTrack()
    if (this.#client.transaction.phase === 'deferred') this.#client.transaction.fail()
    if (this.#flow === 'own-sync') this.#flow = 'discarding'
  }

  async cancel(): Promise<void> {
    const { primary } = this.#client.servers
    if (this.#current !== 'none') {
      this.#current = 'cancelled'
      this.#wait.abort()
      this.#wait = new AbortController()
      await (this.#read ?? this.#followers)?.cancel()
    } else if (this.#followers?.isRunning) await this.#followers.cancel()
    else if (primary !== undefined && (!primary.isQuiet || primary.expected.isOpen)) await primary.server.cancel()
  }

  /** The client has gone. */
  close(): void {
    this.#current = 'cancelled'
    if (this.#read !== undefined) this.#read.isCancelled = true
    this.#wait.abort()
    this.#read?.cut()
    this.#followers?.drop()
  }

  readonly #describeLast = (): string => {
    const node = this.#lastNode
    if (node === undefined) return 'none: no statement has run yet'
    return `${node.role === 'replica' ? 'replica' : 'primary'} ${node.id}: ${this.#lastWords}`
  }

  #answerPart(request: Request, length: number, result: Result): Routed {
    const client = this.#client
    const { output, servers, state, statements, tokens } = client
    const steps = request.slice(0, length)
    for (const step of steps) if (step.isChange) statements.change(step, true)

    const answers = steps.flatMap(step => answerTo(step, result))
    if ('error' in result) return this.#refuse(request, Buffer.concat([...answers, result.error]))
    this.#log?.noteAnswered(steps)
    client.transaction.noteAnswered(steps)

    const report = tokens.report()
    if (report !== undefined) answers.push(report)

    const rest = request.slice(length)
    const isWhole = steps.at(-1)!.isFinal || rest[0]?.type === FRONT.sync
    // Only the primary knows whether the session, with its locks, has lived to the end of the transaction. A Sync is the
    // cheapest way to ask. Except with `latest`, the proxy asks only for a session that may have locks.
    const isEnd = result.tag === 'COMMIT' || result.tag === 'ROLLBACK'
    const isConfirmed = isEnd && (requestedGuarantee(client) === 'latest' || state.hasUnlisted)
    if (isWhole && !isConfirmed) return this.#finish(answers)

    output.write(Buffer.concat(answers))
    if (isWhole) servers.primary!.send([new WireStep(wire.SYNC)])
    return isWhole || rest.length === 0 ? undefined : this.route(rest)
  }

  #finish(messages: readonly Buffer[]): undefined {
    this.#flow = 'pipelined'
    this.#client.output.write(Buffer.concat([...messages, wire.readyForQuery(this.#client.status)]))
  }

  /** Fails a request that no server is running. The client sees the same messages as after a server's error. */
  #refuse(request: Request, error: Buffer): undefined {
    const { output, servers, transaction } = this.#client
    transaction.fail(servers.primary?.status)
    this.#log?.noteAnswered(request, { hasFailed: true })

    const last = request.at(-1)!
    if (last.type === FRONT.sync || (last.isFinal && request.length === 1)) return this.#finish([error])
    output.write(error)
    this.#flow = 'discarding'
  }

  /** Answers a request that only closes prepared statements. Each server closes its copies with its next request. */
  #close(request: Request): undefined {
    const closes = request.slice(0, -1)
    for (const step of closes) this.#client.statements.change(step, true)
    const answers = closes.map(() => wire.message(wire.BACK.closeComplete))
    if (request.at(-1)!.isFinal) this.#finish(answers)
    else this.#client.output.write(Buffer.concat(answers))
  }

  /** Sends the first `length` steps to the primary. They only prepare statements, so a deferred BEGIN stays deferred. */
  #prepare(request: Request, length: number, primary: ServerConnection): Left {
    const { statements, transaction } = this.#client
    const head = request.slice(0, length)
    const steps = withSync(statements.stepsFor(primary, head))
    if (head.at(-1)!.type !== FRONT.sync) this.#flow = 'own-sync'
    else if (transaction.canMove || statements.mayOutlive(head, primary)) this.#flow = 'barrier'
    primary.send(steps)
    return length === request.length ? undefined : request.slice(length)
  }

  #toReplica(request: Request, primary: ServerConnection, destination: ToReplica | Pending, onPrimary: OnPrimary): Routed {
    const { context, state } = this.#client
    this.#current = 'waiting'
    const isDecided = destination.kind === 'replica'
    const refreshing = isDecided ? context.serverSettings.refresh(primary.node) : undefined
    state.noteReloads(context.serverSettings.reloadsOf(primary.node))

    const canStart = isDecided && refreshing === undefined && state.settings !== undefined && !primary.isClosed
    if (canStart) {
      if (this.#mustBeginFirst(request)) return this.#begin(request, primary)
      if (this.#startRead(request, primary, destination.settings, onPrimary)) context.fastPath.reads++
      return UNDER_WAY
    }

    const resume = (found: Destination | Error) => this.#afterLearning(request, primary, found, onPrimary)
    return this.#learn(request, primary).then(resume, resume)
  }

  #afterLearning(request: Request, primary: ServerConnection, found: Destination | Error, onPrimary: OnPrimary): Routed {
    const { heartbeat, state } = this.#client
    if (found instanceof Error || found.kind !== 'replica') {
      // After an error, `#afterWait` does not call back.
      return this.#afterWait(request, primary, found, () => onPrimary(found as Obstacle))
    }

    const canStart = state.settings !== undefined && this.#current === 'waiting' && !primary.isClosed
    if (!canStart) return this.#afterWait(request, primary, NO_SETTINGS, () => onPrimary(NO_SETTINGS))
    if (this.#mustBeginFirst(request)) return this.#begin(request, primary)

    heartbeat.noteActivity()
    this.#startRead(request, primary, found.settings, onPrimary)
    return UNDER_WAY
  }

  #mustBeginFirst(request: Request): boolean {
    return needsStartTime(this.#client) && !onlyPrepares(request)
  }

  /** Fixes the transaction's `now()` on the primary, and then has the read routed again. */
  #begin(request: Request, primary: ServerConnection): Routed {
    const resume = (error: unknown) => this.#afterWait(request, primary, error, () => request)
    const waits = scopeOf(this.#client) !== 'commit-wait'
    return this.#client.transaction.start(primary, { waits }).then(resume, resume)
  }

  /** Returns as {@link ReplicaRead.start} does. `names`: the settings that the request reads. */
  #startRead(request: Request, primary: ServerConnection, names: readonly string[], onPrimary: OnPrimary): boolean {
    const client = this.#client
    const needs = { settings: client.state.settings!, names, codeChanges: client.state.catalog.codeChanges }
    this.#read = new ReplicaRead(client, request, needs, end => {
      try {
        client.resume(this.#afterRead(request, primary, end, onPrimary))
      } catch (error) {
        client.fail(error)
      }
    })
    this.#followers = this.#read.followers
    return this.#read.start(this.#wait.signal)
  }

  #afterRead(request: Request, primary: ServerConnection, end: ReadEnd, onPrimary: OnPrimary): Routed {
    if (this.#log !== undefined) this.#log.waitedMs = this.#read?.waitedMs ?? 0
    this.#read = undefined
    if (!('node' in end)) return this.#fallBack(request, primary, end, onPrimary)

    this.#current = 'none'
    if (end.hasError && !request.at(-1)!.isFinal) this.#flow = 'discarding'
    if (onlyPrepares(request)) return undefined

    this.#lastNode = end.node
    this.#lastWords = end.words
    this.#log?.noteAnswered(request, { replica: end.node, hasFailed: end.hasError })
    return undefined
  }

  /** Leaves a read to the primary. If it is not sent after all, as after a cancel, no answer will free its slot. */
  #fallBack(request: Request, primary: ServerConnection, why: Fallback, onPrimary: OnPrimary): Routed {
    const endIfUnsent = () => {
      if (primary.onRequestEnd !== why.onEnd || primary.isClosed) why.onEnd?.(false)
    }

    let routed: Routed
    try {
      routed = this.#afterWait(request, primary, why, () => onPrimary(why))
      return routed
    } finally {
      if (routed instanceof Promise) routed.then(endIfUnsent, endIfUnsent)
      else endIfUnsent()
    }
  }

  /** Waits for the catalog and the session's settings, and chooses the destination again. Rejects as `loadSettings` does. */
  async #learn(request: Request, primary: ServerConnection): Promise<Destination> {
    const { context, state } = this.#client
    for (const { shape } of request) {
      // A read that replicas have served waits for a check of the catalog, as after an idle time.
      const text = cursorQueryOf(shape?.statements[0]) ?? shape?.text
      const limitMs = () => (state.classify(text).standby ? CHECK_WAIT_MS : 0)
      await state.catalog.classifier.ready(text, () => context.waitForCatalog, limitMs)
      if (awaitsSettings(shape?.statements[0], this.#client)) await state.loadSettings(primary)
    }

    let found = chooseDestination(request, this.#client)
    if (found.kind !== 'replica') return found

    await context.serverSettings.refresh(primary.node)
    state.noteReloads(context.serverSettings.reloadsOf(primary.node))

    // With the search path, a name may turn out to read further settings.
    for (let round = 0; round < 2 && found.kind === 'replica' && state.settings === undefined; round++) {
      await state.loadSettings(primary)
      found = chooseDestination(request, this.#client)
    }
    return found
  }

  /** After a wait, calls `next`, unless the request was cancelled or a statement of the proxy has failed in its place. */
  #afterWait(request: Request, primary: ServerConnection, outcome: unknown, next: () => Routed): Routed {
    const isCancelled = this.#current === 'cancelled'
    this.#current = 'none'

    if (isCancelled) return this.#refuse(request, CANCELLED)
    if (primary.isClosed || primary !== this.#client.servers.primary) return request
    if (outcome instanceof Refusal) return this.#refuse(request, outcome.bytes)
    if (outcome instanceof Error) throw outcome
    return next()
  }

  #toPrimary(request: Request, why: Fallback): Routed {
    const { servers, state, statements, transaction } = this.#client
    const primary = servers.primary!

    // The primary first gets the prepared statements that it lacks, unless a pooler's DISCARD ALL would drop them at once.
    const discards = request.length === 1 && request[0]!.shape?.resets === 'all' && !transaction.isAhead
    const catchesUp = statements.isAhead && !discards && transaction.hasNoWorkOn(primary) && !primary.expected.isOpen
    const checksLoss = !why.isCounted && !primary.expected.isOpen && mayMissLostWrite(request, this.#client)
    if ((catchesUp || checksLoss) && !primary.isQuiet) return request

    const loadsSettings = this.#needsCommitWaitSetting(request, primary)
    const needsSetup = loadsSettings || catchesUp || checksLoss || transaction.isAhead
    if (primary.expected.isOpen || !needsSetup) return this.#send(request, primary, why)

    this.#current = 'waiting'
    const setUp = async () => {
      if (catchesUp) await statements.handOver(primary)
      if (transaction.isAhead) await transaction.handOver(primary, request)
      if (loadsSettings) await state.loadSettings(primary)
      if (checksLoss) await warnOfLostWrite(this.#client, this.#wait.signal)
    }
    const resume = (error: unknown) => this.#afterWait(request, primary, error, () => this.#send(request, primary, why))
    return setUp().then(resume, resume)
  }

  /** The client may have turned commit wait off or on again, so its session is asked for the setting. */
  #needsCommitWaitSetting(request: Request, primary: ServerConnection): boolean {
    const { context, state } = this.#client
    const mayHaveChanged =
      context.database.executor.commitWait !== undefined && state.uses(COMMIT_WAIT) && state.settings === undefined
    if (!mayHaveChanged) return false

    const canQuery = primary.isQuiet && this.#client.status !== STATUS.failed
    return canQuery && request.some(({ shape }) => shape?.hasRows && !shape.pins && !shape.controls)
  }

  #send(request: Request, primary: ServerConnection, why: Fallback): undefined {
    const { state, statements } = this.#client
    const steps = statements.stepsFor(primary, request)

    const first = request[0]!
    const isAlone = first.type === FRONT.query && primary.isQuiet && !primary.expected.isOpen
    state.earlier.begin(isAlone && primary.status === STATUS.idle ? first.bytes : undefined)
    this.#log?.noteSent(steps, primary, why.reason)
    noteOnPrimary(request, why, this.#client, primary)
    if (request.some(countsAsLast)) {
      this.#lastNode = primary.node
      this.#lastWords = why.words
    }

    if (this.#flow === 'pipelined' && this.#needsBarrier(request, primary)) this.#flow = 'barrier'
    if (primary.writes !== undefined) primary.onRequestEnd ??= why.onEnd
    primary.send(steps)
  }

  /** Whether the answers to this request decide what the next one means. */
  #needsBarrier(request: Request, primary: ServerConnection): boolean {
    // A simple query ends a request only if no earlier step of that request fails.
    const mayBeSkipped = request.at(-1)?.type === FRONT.query && (request.length > 1 || primary.expected.isOpen)
    const endsPrepared =
      this.#client.statements.mayOutlive(request, primary) ||
      request.some(({ shape }) => shape?.endsPrepared || shape?.namesPrepared)
    return mayBeSkipped || endsPrepared
  }
}

/** Whether `SHOW tidemark.last` reports this step. */
function countsAsLast(step: WireStep): boolean {
  const tag = step.shape?.tag
  return startsStatement(step) && (tag === undefined || tag === 'EMPTY')
}
