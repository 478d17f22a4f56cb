/** One client, from its login to its end: reads its requests, and decides what the loss of the primary means for it. */

import type { Socket } from 'node:net'
import type { PrimaryStatements } from '../../core/events/primary-statements.ts'
import { statementLog } from '../../core/events/statement-log.ts'
import { untilAborted } from '../../core/time/until-aborted.ts'
import { Requester } from '../../core/walk/requester.ts'
import type { Context } from '../backend/context.ts'
import type { Receiver, ServerConnection } from '../backend/wire/server-connection.ts'
import type { WireStep } from '../backend/wire/step.ts'
import type { Login } from '../login/open-server.ts'
import { GUARANTEE, GUARANTEES, MISUSES, TOKEN } from '../sql/own-settings.ts'
import * as wire from '../wire/index.ts'
import { FRONT, Refusal, STATUS } from '../wire/index.ts'
import { Heartbeat } from './heartbeat.ts'
import { RequestLog } from './route/request-log.ts'
import { Router } from './route/router.ts'
import { Bookmarks } from './state/bookmarks.ts'
import { type Client, type Routed, UNDER_WAY } from './state/client.ts'
import { CommitGate } from './state/commit-gate.ts'
import { Output } from './state/output.ts'
import { PreparedStatements } from './state/prepared-statements.ts'
import { PrimaryReadTime } from './state/primary-read-time.ts'
import { type Request, RequestReader } from './state/request-reader.ts'
import { Servers } from './state/servers.ts'
import { SessionState } from './state/session-state.ts'
import { Tokens } from './state/tokens.ts'
import { Transaction } from './state/transaction.ts'
import { WriteCounter } from './state/write-counter.ts'

/** While a request waits, the client is read only this far ahead. */
const READ_AHEAD_BYTES = 64 * 1024

const STOPPING = new Refusal({ code: '57P01', message: 'terminating connection because the proxy is shutting down' })
const LOST_IN_USE = new Refusal({
  code: '08006',
  message: 'the connection to the primary was lost',
  hint: 'An open transaction is rolled back. A write or a COMMIT that got no response may have taken effect. Reconnect.',
})
const LOST_WITH_STATE = new Refusal({
  code: '08006',
  message: 'the connection to the primary was lost, and with it the state of this session',
  hint: 'Connect again.',
})

/**
 * - `routing`: the next request is routed when it arrives.
 * - `busy`: the proxy waits for something on behalf of a request.
 * - `leaving`: the client has sent Terminate.
 */
type Phase = 'routing' | 'busy' | 'leaving' | 'ended'

export class ClientSession implements Client, Receiver {
  readonly context: Context
  readonly requests: RequestReader
  readonly servers: Servers
  readonly state: SessionState
  readonly statements = new PreparedStatements(() => this.servers.all)
  readonly transaction = new Transaction()
  readonly bookmarks: Bookmarks = new Bookmarks(this)
  readonly requester = new Requester()
  readonly tokens: Tokens
  readonly gate = new CommitGate()
  readonly heartbeat: Heartbeat = new Heartbeat(this, () => this.#phase === 'busy' || this.held !== undefined)
  readonly onPrimary: PrimaryStatements
  readonly primaryReadTime: PrimaryReadTime
  output!: Output
  /** What ParameterStatus has told the client. */
  readonly parameters = new Map<string, string>()
  /** Of the first connection to the primary. */
  processId = 0
  /** Of that connection's login. The client logs in once, so it gets none from a replica or a later primary. */
  notices: readonly Buffer[] = []
  readonly #database: string
  readonly #log: RequestLog | undefined = statementLog.isOn ? new RequestLog(this) : undefined
  readonly #router = new Router(this, this.#log)
  readonly #writes: WriteCounter
  #socket: Socket | undefined
  #reconnecting: AbortController | undefined
  #waiting: Request | undefined
  /** Finds out whether the lost session was ended on purpose. */
  #verdict: Promise<void> | undefined
  #phase: Phase = 'routing'
  #isDraining = false

  constructor(context: Context, login: Login) {
    this.context = context
    this.#database = Buffer.from(login.database, 'latin1').toString()
    this.servers = new Servers(context, login)
    this.state = new SessionState(context, context.catalogs.enter(this.#database))
    this.tokens = new Tokens(context)
    this.onPrimary = context.statementsOf(login)
    this.primaryReadTime = new PrimaryReadTime(context.database.cluster.name, context.database.clock)
    this.#writes = new WriteCounter(context)
    this.requests = new RequestReader(context.maxMessageBytes, this.parameters, context)
  }

  get status(): number {
    return this.transaction.statusBy(this.servers.primary?.status)
  }

  /** Resolves when the client has the answer to a commit that waits for the replicas. `undefined`: none waits. */
  get held(): Promise<void> | undefined {
    return this.output?.held
  }

  /** Connects to the primary. Rejects with a {@link Refusal}; then call {@link destroy}. */
  async open(signal: AbortSignal): Promise<void> {
    try {
      const primary = await this.servers.openPrimary(signal)
      await untilAborted(this.state.loadSettings(primary, true), signal)
      if (!['', ...GUARANTEES].includes(this.state.lastValue(GUARANTEE))) throw new Refusal(MISUSES[GUARANTEE])
      for (const [name, value] of primary.server.parameters) this.parameters.set(name, value)
      if (this.context.hasSecret) this.parameters.set(TOKEN, '')
      this.processId = primary.server.processId
      this.notices = primary.server.notices
    } catch (error) {
      throw error instanceof Refusal ? error : LOST_IN_USE
    }
  }

  /** The socket belongs to the session from now on. */
  start(socket: Socket): void {
    this.#socket = socket
    this.output = new Output(socket, () => this.servers.primary)
    socket.on('data', (chunk: Buffer) => {
      if (this.#phase === 'ended' || this.#phase === 'leaving') return
      this.requests.push(chunk)
      this.#work()
    })
    socket.on('drain', () => {
      this.output.regulate()
      this.#work()
    })
    socket.on('close', () => this.end())
    this.#reportParameters(this.servers.primary!)
    this.#adopt(this.servers.primary!)
    if (socket.destroyed) this.end()
    this.#work()
  }

  /** Never rejects. */
  cancel(): Promise<void> {
    return this.#router.cancel()
  }

  /**
   * Ends the session as soon as it is outside a transaction. Only an idle client is told why. An error right behind an answer
   * would reach `pg` while its pool hands the connection to the next caller. Nobody listens then, and the process crashes.
   */
  drain(): void {
    this.#isDraining = true
    if (this.#phase === 'routing' && this.#isIdle && (this.#waiting ?? this.held) === undefined) this.end(STOPPING)
  }

  destroy(): void {
    this.end(STOPPING)
    if (this.held === undefined) this.#socket?.destroy()
  }

  end(refusal?: Refusal): void {
    if (this.#isEnded) return
    this.#phase = 'ended'
    if (this.#socket !== undefined) {
      if (refusal !== undefined) this.context.countFailure(refusal.code)
      this.output.end(refusal)
    }
    this.#reconnecting?.abort()
    this.#router.close()
    this.#log?.close()
    this.heartbeat.stop()
    this.servers.close()
    this.context.catalogs.leave(this.#database)
  }

  get #isEnded(): boolean {
    return this.#phase === 'ended'
  }

  /** Whether the primary has neither a request nor a transaction of the client. */
  get #isIdle(): boolean {
    const { primary } = this.servers
    return this.status === STATUS.idle && (primary === undefined || (primary.isQuiet && !primary.expected.isOpen))
  }

  /** Routes requests until one has to wait. Whatever goes wrong ends only this client. */
  #work(): void {
    try {
      while (this.#phase === 'routing' && this.#routeNext());
    } catch (error) {
      this.fail(error)
    }
    if (this.#isEnded) return
    const socket = this.#socket!
    const isHeldUp = this.#phase === 'busy' || this.#waiting !== undefined || this.#isCongested
    const isPaused = isHeldUp && this.requests.buffered > READ_AHEAD_BYTES
    if (isPaused !== socket.isPaused()) isPaused ? socket.pause() : socket.resume()
  }

  /** During COPY a client may write without reading, so a full socket to the client must not hold up its data. */
  get #isCongested(): boolean {
    const { primary } = this.servers
    if (primary?.outbox.isWaiting) return true
    return primary?.server.socket.writableNeedDrain === true || (this.output.isFull && primary?.expected.isOpen !== true)
  }

  /** Returns whether the next request may follow at once. */
  #routeNext(): boolean {
    if (this.#isDraining && this.#isIdle && this.#waiting === undefined) this.end()
    // A closed socket has yet to say what its loss means.
    const mustWait = this.#isEnded || this.#isCongested || this.servers.primary?.isClosed === true
    const request = mustWait ? undefined : (this.#waiting ?? this.requests.next())
    if (request === undefined) return false

    if (request.at(-1)!.type === FRONT.terminate) {
      // The client gets the outstanding answers, and sees its connection close when the server's process has ended.
      this.#phase = 'leaving'
      if (this.servers.primary === undefined) this.end()
      else this.servers.primary.send(this.transaction.isAhead ? request.slice(-1) : request)
      return false
    }

    const { primary } = this.servers
    // An authority or the operator may take the role away before another server has it.
    if (primary !== undefined && !this.context.connector.isPrimary(primary) && this.#isIdle) this.#lose(undefined)
    const left = this.#isEnded ? request : this.#router.route(request)
    if (left === UNDER_WAY || left instanceof Promise) {
      if (this.#phase === 'routing') this.#phase = 'busy'
      this.#waiting = undefined
      this.resume(left)
    } else this.#waiting = left

    this.heartbeat.noteActivity()
    return left === undefined
  }

  resume(left: Routed): void {
    if (left instanceof Promise) {
      left.then(
        known => this.resume(known),
        error => this.fail(error),
      )
    } else if (left !== UNDER_WAY) {
      if (this.#phase === 'busy') this.#phase = 'routing'
      this.#waiting = left
      this.heartbeat.noteActivity()
      this.#work()
    }
  }

  fail(error: unknown): void {
    if (error instanceof wire.MessageTooLongError) {
      const client = `a client of ${JSON.stringify(this.#database)} from ${this.#socket!.remoteAddress}`
      this.context.database.sessions.warn?.(`${client} was closed: ${error.message}. Raise --max-message-mb to allow that`)
    }
    if (!(error instanceof Refusal))
      this.context.database.warn('the proxy closed a client connection after an internal error', error)
    this.end(error instanceof Refusal ? error : new Refusal({ code: 'XX000', message: 'internal error in the proxy' }))
  }

  #adopt(primary: ServerConnection): void {
    primary.receiver = this
    primary.server.socket.on('drain', () => this.#work())
    if (primary.isClosed) this.#lose(undefined)
  }

  #reportParameters({ server }: ServerConnection): void {
    for (const [name, value] of server.parameters) {
      if (this.parameters.get(name) !== value) this.write(wire.parameterStatus(name, value))
      this.onParameter(name, value)
    }
  }

  async reconnect(cancelled: AbortSignal): Promise<void> {
    await this.#verdict
    if (this.#isEnded || cancelled.aborted) return

    this.#reconnecting = new AbortController()
    const restore = async (primary: ServerConnection) => {
      if (!(await this.state.restore(primary))) return false
      this.#reportParameters(primary)
      return this.statements.restore(primary, this.state.dialect)
    }

    try {
      const { signal } = this.#reconnecting
      const primary = await this.servers.openPrimary(cancelled)
      const restoring = this.context.connector.within(signal, limited => untilAborted(restore(primary), limited))
      if (!(await restoring.catch(() => false))) throw LOST_WITH_STATE
      this.#adopt(primary)
    } catch (error) {
      if (cancelled.aborted && this.servers.primary === undefined) return
      this.end(error instanceof Refusal ? error : LOST_IN_USE)
    }
  }

  mustHold(bytes: Buffer, at: number, step: WireStep | undefined): boolean {
    this.#writes.note(bytes, at, step)
    this.#log?.noteMessage(bytes[at], step)
    const { commitWait } = this.context.database.executor
    if (commitWait === undefined && !this.context.hasSecret) return false
    return this.gate.isEnd(bytes, at, step) && (commitWait ?? this.tokens.session) !== undefined
  }

  get expectsHold(): boolean {
    return this.gate.mayCommit
  }

  /** The client learns of the commit when the replicas have it, and when its token names it. */
  hold(): void {
    const { tokens, output } = this
    const waiting = this.gate.begin() ? this.context.database.executor.commitWait?.hold() : undefined
    const capturing = tokens.session && tokens.capture(this.servers.primary!, tokens.session)
    if ((waiting ?? capturing) === undefined) return
    const isFirst = output.held === undefined
    output.hold(Promise.all([waiting, capturing]).then(() => tokens.report()))
    if (isFirst) void output.held!.then(() => this.#work())
  }

  write(bytes: Buffer): void {
    this.output.write(bytes)
  }

  onChange(step: WireStep, isDone: boolean): void {
    this.statements.change(step, isDone)
  }

  onDeallocated(name: string | undefined): void {
    this.statements.forget(name)
  }

  onParameter(name: string, value: string): void {
    if (this.parameters.get(name) !== value) this.state.noteParameter(name)
    this.parameters.set(name, value)
  }

  onError(): void {
    this.state.resets = undefined
    this.#router.onError()
  }

  onReady(): number {
    this.bookmarks.onReady()
    return this.status
  }

  onProgress(): void {
    this.gate.onProgress()
    this.#log?.onProgress()
    if (this.#isIdle) this.state.onIdle()
    this.#work()
  }

  onClose(refusal: Refusal | undefined): void {
    this.#lose(refusal)
    this.#work()
  }

  /**
   * Nothing is ever sent again. A client goes on only if it cannot notice: it is idle, and all its state can be made anew.
   * Its next request opens another connection. But a server that means to end this one session has its way.
   */
  #lose(refusal: Refusal | undefined): void {
    const { node } = this.servers.primary!
    const { connector, database } = this.context
    database.executor.context.monitor.nudge()
    this.#writes.noteLoss(this.servers.primary!)
    if (this.#phase === 'leaving') this.end()
    else if (!this.#isIdle) this.end(refusal ?? LOST_IN_USE)
    else if (!this.state.isPortable) this.end(refusal ?? LOST_WITH_STATE)
    else if (refusal !== undefined && refusal.code !== '57P01') this.end(refusal)
    this.servers.dropPrimary()
    if (this.#isEnded || refusal?.code !== '57P01') return
    // A shutdown and `pg_terminate_backend()` send the same error.
    this.#verdict = connector.isUp(node).then(isUp => (isUp ? this.end(refusal) : undefined))
  }
}
