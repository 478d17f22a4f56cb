/** One client, from its login to its end: reads its requests, and decides what the loss of the primary means for it. */
import type { Socket } from 'node:net'
import { untilAborted } from '../../core/support/until-aborted.js'
import type { Context } from '../backend/context.js'
import type { Receiver, ServerConnection } from '../backend/server-connection.js'
import type { Step } from '../backend/step.js'
import type { Login } from '../login/open-server.js'
import { GUARANTEES } from '../sql/shape.js'
import * as wire from '../wire/index.js'
import { FRONT, Refusal, STATUS } from '../wire/index.js'
import { Output } from './output.js'
import { PreparedStatements } from './prepared-statements.js'
import type { Client } from './replica-read.js'
import { BAD_GUARANTEE, type Request, RequestReader } from './request-reader.js'
import { Router } from './router.js'
import { Servers } from './servers.js'
import { SessionState } from './session-state.js'
import { DECLARE_OWN } from './settings.js'
import { DeferredTransaction } from './transaction.js'

/** While a request waits, the client is read only this far ahead. */
const READ_AHEAD_BYTES = 64 * 1024

const STOPPING = new Refusal({ code: '57P01', message: 'terminating connection because the proxy is shutting down' })
const LOST_IN_USE = new Refusal({
  code: '08006',
  message: 'the connection to the primary was lost',
  hint: 'An open transaction is rolled back. A write or a COMMIT without an answer may have taken effect. Connect again.',
})
const LOST_WITH_STATE = new Refusal({
  code: '08006',
  message: 'the connection to the primary was lost, and with it the state of this session',
  hint: 'Connect again.',
})
const OTHER_COLUMNS = new Refusal({ code: '0A000', message: 'cached plan must not change result type', hint: 'Connect again.' })

export class ClientSession implements Client, Receiver {
  readonly context: Context
  readonly servers: Servers
  readonly state: SessionState
  readonly statements = new PreparedStatements(() => this.servers.all)
  readonly transaction = new DeferredTransaction()
  output!: Output
  /** What ParameterStatus has told the client. */
  readonly parameters = new Map<string, string>()
  /** Of the first connection to the primary. */
  processId = 0
  readonly #database: string
  readonly #router = new Router(this, () => this.#reconnect())
  readonly #requests: RequestReader
  #socket: Socket | undefined
  #reconnecting: AbortController | undefined
  #waiting: Request | undefined
  #isBusy = false
  #isDraining = false
  /** The client has sent Terminate. */
  #isLeaving = false
  #isEnded = false

  constructor(context: Context, login: Login) {
    this.context = context
    this.#database = Buffer.from(login.database, 'latin1').toString()
    this.servers = new Servers(context, login)
    this.state = new SessionState(context.catalogs.enter(this.#database))
    this.#requests = new RequestReader(context.maxMessageBytes, this.parameters)
  }

  /** Connects to the primary. Rejects with a {@link Refusal}; then call {@link destroy}. */
  async open(signal: AbortSignal): Promise<void> {
    try {
      const primary = await this.servers.openPrimary(DECLARE_OWN, signal)
      await untilAborted(this.state.ask(primary), signal)
      if (!GUARANTEES.includes(this.state.settings.guarantee)) throw new Refusal(BAD_GUARANTEE)
      for (const [name, value] of primary.server.parameters) this.parameters.set(name, value)
      this.processId = primary.server.processId
    } catch (error) {
      throw error instanceof Refusal ? error : LOST_IN_USE
    }
  }

  /** The socket belongs to the session from now on. */
  start(socket: Socket): void {
    this.#socket = socket
    this.output = new Output(socket, () => this.servers.primary)
    socket.on('data', chunk => {
      if (this.#isEnded || this.#isLeaving) return
      this.#requests.push(chunk)
      this.#work()
    })
    socket.on('drain', () => {
      this.output.regulate()
      this.#work()
    })
    socket.on('close', () => this.end())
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
    if (!this.#isBusy && this.#isIdle && this.#waiting === undefined) this.end(STOPPING)
  }

  destroy(): void {
    this.end(STOPPING)
    this.#socket?.destroy()
  }

  end(refusal?: Refusal): void {
    if (this.#isEnded) return
    this.#isEnded = true
    if (this.#socket !== undefined) this.output.end(refusal)
    this.#reconnecting?.abort()
    this.#router.close()
    this.servers.close()
    this.context.catalogs.leave(this.#database)
  }

  /** Whether the primary has neither a request nor a transaction of the client. */
  get #isIdle(): boolean {
    const { primary } = this.servers
    return this.#router.status === STATUS.idle && (primary === undefined || (primary.isQuiet && !primary.expected.isOpen))
  }

  /** Routes requests until one has to wait. Whatever goes wrong ends only this client. */
  #work(): void {
    try {
      while (!this.#isEnded && !this.#isBusy && !this.#isLeaving && this.#routeNext());
    } catch (error) {
      this.#fail(error)
    }
    if (this.#isEnded) return
    const socket = this.#socket!
    const isHeldUp = this.#isBusy || this.#waiting !== undefined || this.#isCongested
    const isPaused = isHeldUp && this.#requests.buffered > READ_AHEAD_BYTES
    if (isPaused !== socket.isPaused()) isPaused ? socket.pause() : socket.resume()
  }

  /** During COPY a client may write without reading, so a full socket to the client must not hold up its data. */
  get #isCongested(): boolean {
    const { primary } = this.servers
    return primary?.server.socket.writableNeedDrain === true || (this.output.isFull && primary?.expected.isOpen !== true)
  }

  /** Returns whether the next request may follow at once. */
  #routeNext(): boolean {
    if (this.#isDraining && this.#isIdle && this.#waiting === undefined) this.end()
    const request = this.#isEnded || this.#isCongested ? undefined : (this.#waiting ?? this.#requests.next())
    if (request === undefined) return false
    if (request.at(-1)!.type === FRONT.terminate) {
      // The client gets the outstanding answers, and sees its connection close when the server's process has ended.
      this.#isLeaving = true
      if (this.servers.primary === undefined) this.end()
      else this.servers.primary.send(this.transaction.isOpen ? request.slice(-1) : request)
      return false
    }
    const { primary } = this.servers
    // An authority or the operator may take the role away before another server has it.
    if (primary !== undefined && !this.context.connector.isPrimary(primary) && this.#isIdle) this.onClose(undefined)
    const left = this.#isEnded ? request : this.#router.route(request)
    this.#waiting = left instanceof Promise ? undefined : left
    if (left instanceof Promise) this.#await(left)
    return left === undefined
  }

  #await(work: Promise<void>): void {
    this.#isBusy = true
    const goOn = () => {
      this.#isBusy = false
      this.#work()
    }
    work.then(goOn, error => this.#fail(error))
  }

  #fail(error: unknown): void {
    if (!(error instanceof Refusal)) this.context.database.warn('the proxy has closed a client after an error of its own', error)
    this.end(error instanceof Refusal ? error : new Refusal({ code: 'XX000', message: 'internal error in the proxy' }))
  }

  #adopt(primary: ServerConnection): void {
    primary.receiver = this
    primary.server.socket.on('drain', () => this.#work())
    for (const [name, value] of primary.server.parameters) {
      if (this.parameters.get(name) !== value) this.write(wire.parameterStatus(name, value))
      this.parameters.set(name, value)
    }
    if (primary.isClosed) this.onClose(undefined)
  }

  async #reconnect(): Promise<ServerConnection | undefined> {
    if (this.#isEnded) return undefined
    this.#reconnecting = new AbortController()
    try {
      const primary = await this.servers.openPrimary(`${DECLARE_OWN};${this.state.settings.sql}`, this.#reconnecting.signal)
      if (!(await this.state.isCertainlyPortable())) throw LOST_WITH_STATE
      this.#adopt(primary)
    } catch (error) {
      this.end(error instanceof Refusal ? error : LOST_IN_USE)
    }
    return this.servers.primary
  }

  write(bytes: Buffer): void {
    this.output.write(bytes)
  }

  onChange(step: Step, isDone: boolean): void {
    this.statements.change(step, isDone)
  }

  onDeallocated(name: string | undefined): void {
    this.statements.forget(name)
  }

  onParameter(name: string, value: string): void {
    this.parameters.set(name, value)
  }

  onError(): void {
    this.state.resets = undefined
    this.#router.onError()
  }

  onReady(): number {
    return this.#router.status
  }

  /** The statement is running already, and its rows would be misread. */
  onOtherColumns(): void {
    this.end(OTHER_COLUMNS)
  }

  onProgress(): void {
    if (this.#isIdle) this.state.onIdle()
    this.#work()
  }

  /**
   * Nothing is ever sent again. A client goes on only if it cannot notice: it is idle, and all its state can be made anew.
   * Its next request opens another connection. But a server that means to end this one session has its way.
   */
  onClose(refusal: Refusal | undefined): void {
    const { node } = this.servers.primary!
    const { connector, database } = this.context
    database.executor.context.monitor.nudge()
    // The primary takes a client for idle while replicas serve it.
    const isMistaken = refusal?.code === '57P05' && this.#router.isAway
    if (this.#isLeaving) this.end()
    else if (!this.#isIdle) this.end(refusal ?? LOST_IN_USE)
    else if (!this.state.isPortable) this.end(refusal ?? LOST_WITH_STATE)
    else if (refusal !== undefined && refusal.code !== '57P01' && !isMistaken) this.end(refusal)
    this.servers.dropPrimary()
    if (this.#isEnded || refusal?.code !== '57P01') return
    // A shutdown and `pg_terminate_backend()` send the same error.
    const verdict = connector.isUp(node).then(isUp => (isUp ? this.end(refusal) : undefined))
    if (!this.#isBusy) this.#await(verdict)
  }
}
