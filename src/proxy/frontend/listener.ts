/** Accepts clients, logs them in, and hands them to the backend. It keeps the limits and the keys of cancel requests. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { setImmediate } from 'node:timers/promises'
import { TLSSocket } from 'node:tls'
import { systemClock } from '../../core/time/clock.ts'
import { setDeadline } from '../../core/time/deadline.ts'
import { settleWithin } from '../../core/time/settle-within.ts'
import { untilAborted } from '../../core/time/until-aborted.ts'
import { Conversation } from '../login/conversation.ts'
import type { Credential, Login } from '../login/open-server.ts'
import * as wire from '../wire/index.ts'
import { Refusal } from '../wire/index.ts'
import { authenticate } from './authenticate.ts'
import { isLoopback } from './loopback.ts'
import { type Certificate, opening } from './opening.ts'
import type { Users } from './users.ts'

/** So many connections beyond `maxClients` may be opening, so that a full proxy still takes cancel requests. */
const SPARE_OPENINGS = 100
/** A socket that is closed with unread bytes is reset, and the client may lose the error. So it has this long to close first. */
const LINGER_MS = 1_000
const LEAVING_MS = 100
const KEEP_ALIVE_MS = 60_000
/** Anybody can fail to log in, so the log gets at most one such line in this time. */
const QUIET_MS = 10_000

const TOO_MANY = new Refusal({
  code: '53300',
  message: 'sorry, too many clients already',
  hint: "See the proxy's --max-clients.",
})
const TOO_SLOW = new Refusal({ code: '57014', message: 'canceling authentication due to timeout' })
const STOPPING = new Refusal({ code: '57P03', message: 'the proxy is shutting down' })
const NO_TLS = new Refusal({
  code: '28000',
  message: 'the proxy accepts only TLS from other machines',
  hint: 'Set sslmode=require.',
})

/** What the listener needs of a client that has a server connection. */
export interface Served {
  readonly parameters: ReadonlyMap<string, string>
  readonly processId: number
  readonly notices: readonly Buffer[]
  start(socket: Socket): void
  /** Settles when the answer that waits for replicas has left. `undefined`: there is none. */
  readonly held?: Promise<unknown> | undefined
  cancel(): unknown
  drain(): void
  /** Also closes the socket. */
  destroy(): void
}

export interface ListenerParts {
  readonly users: Users
  /** For a new connection. */
  certificate(): Certificate | undefined
  /** Whether clients of other machines may do without TLS. */
  readonly allowPlaintext: boolean
  readonly maxClients: number
  readonly loginTimeoutMs: number
  /** Whether that timeout also ends an authenticated client's wait for the primary. */
  readonly limitsConnecting: boolean
  connect(login: Login, signal: AbortSignal): Promise<Served>
  warn(message: string): void
}

export class Listener {
  /** How many connections were refused, by SQLSTATE. */
  readonly refusals = new Map<string, number>()
  readonly #parts: ListenerParts
  readonly #server = createServer({ noDelay: true, keepAlive: true, keepAliveInitialDelay: KEEP_ALIVE_MS })
  /** Connections that have not proved a password, the oldest first. They take no client's place. */
  readonly #strangers = new Set<AbortController>()
  /** Those of them that have sent a startup message, and so are no cancel requests. */
  readonly #proving = new WeakSet<AbortController>()
  /** Clients that wait for their server connection. */
  readonly #connecting = new Set<AbortController>()
  /** By their cancel key, in hex. */
  readonly #clients = new Map<string, Served>()
  #quietUntil = 0
  /** Set while the proxy stops. */
  #onDrained: (() => void) | undefined

  constructor(parts: ListenerParts) {
    this.#parts = parts
    this.#server.on('connection', socket => void this.#accept(socket))
  }

  get clients(): number {
    return this.#clients.size + this.#connecting.size
  }

  async listen(host: string, port: number): Promise<AddressInfo> {
    await once(this.#server.listen({ host, port, backlog: 4_096 }), 'listening')
    // A connection that cannot be accepted, as without free file descriptors, ends nobody else's.
    this.#server.on('error', () => {})
    return this.#server.address() as AddressInfo
  }

  /** From now on, only clients keep the process alive. */
  unref(): void {
    this.#server.unref()
  }

  /**
   * Takes no more clients. Ends each one once it is outside a transaction, and all after `drainMs`. The port stays open
   * until then: a cancel request comes on a new connection.
   *
   * `mayBeLeaving`: `pool.end()` of `pg` resolves before its clients' Terminate messages have arrived. An error that crosses
   * such a message would crash the application. So the clients get a moment to leave by themselves.
   */
  async close(drainMs: number, mayBeLeaving = false): Promise<void> {
    const drained = new Promise<void>(resolve => {
      this.#onDrained = resolve
    })

    const proving = [...this.#strangers].filter(login => this.#proving.has(login))
    for (const login of [...proving, ...this.#connecting]) login.abort(STOPPING)
    if (mayBeLeaving && this.#clients.size > 0) {
      await settleWithin(systemClock, LEAVING_MS, () => drained)
      // In a busy process, the timer fires before the sockets are read.
      await setImmediate()
    }

    for (const served of this.#clients.values()) served.drain()
    let ends: Promise<unknown>[] = []
    const deadline = setTimeout(() => {
      ends = [...this.#clients.values()].map(cutOff)
    }, drainMs)
    if (this.#clients.size > 0) await drained
    clearTimeout(deadline)
    const closed = new Promise(resolve => this.#server.close(resolve))
    for (const login of this.#strangers) login.abort(STOPPING)
    await Promise.all([closed, ...ends])
  }

  async #accept(socket: Socket): Promise<void> {
    const login = new AbortController()
    const talk = new Conversation(socket, login.signal)
    const timer = setDeadline(systemClock, () => this.#onLate(login), this.#parts.loginTimeoutMs, { keepAlive: true })
    const leave = () => login.abort()
    socket.on('close', leave)
    // Refusing the newest would let silent connections lock everybody out. An honest login is quick, so the oldest goes.
    if (this.#strangers.size >= this.#parts.maxClients + SPARE_OPENINGS) {
      const [oldest] = this.#strangers
      this.#strangers.delete(oldest!)
      oldest!.abort(TOO_MANY)
    }

    this.#strangers.add(login)
    try {
      const certificate = this.#parts.certificate()
      const first = await opening(talk, certificate)
      if (first?.kind === 'startup') return await this.#logIn(talk, first, certificate?.binding, login)
      // A client takes the end of this connection to mean that the server has its request.
      if (first !== undefined) await this.#clients.get(first.key.toString('hex'))?.cancel()
      dismiss(talk.socket)
    } catch (error) {
      this.#refuse(talk.socket, login.signal.aborted ? login.signal.reason : error)
    } finally {
      timer.cancel()
      socket.off('close', leave)
      this.#strangers.delete(login)
      this.#connecting.delete(login)
    }
  }

  #onLate(login: AbortController): void {
    if (this.#parts.limitsConnecting || !this.#connecting.has(login)) login.abort(TOO_SLOW)
  }

  async #logIn(
    talk: Conversation,
    { parameters, negotiation, secretBytes }: wire.Startup,
    binding: Buffer | undefined,
    login: AbortController,
  ) {
    const { users, allowPlaintext, connect } = this.#parts
    const isEncrypted = talk.socket instanceof TLSSocket
    if (negotiation !== undefined) talk.send(negotiation)
    const user = parameters.get('user')
    if (!user) throw new Refusal({ code: '28000', message: 'no PostgreSQL user name specified in startup packet' })
    if (!isEncrypted && !allowPlaintext && !isLoopback(talk.socket.remoteAddress ?? '')) throw NO_TLS

    const database = parameters.get('database') || user
    for (const name of ['user', 'database']) parameters.delete(name)
    this.#needRoom()
    this.#proving.add(login)
    const credential = await this.#prove(talk, user, isEncrypted ? binding : undefined, login.signal)
    this.#needRoom()
    this.#strangers.delete(login)
    this.#connecting.add(login)
    talk.send(wire.authentication(wire.AUTH.ok))
    const served = await connect(
      { user, database, parameters, credential, newestCredential: () => users.newestOf(user) },
      login.signal,
    )
    users.accept(user, credential)

    if (login.signal.aborted || talk.socket.destroyed) {
      served.destroy()
      throw login.signal.reason
    }

    // The process id is the server's, as in notifications. The secret is ours: a request may have to reach a replica.
    const key = randomBytes(4 + secretBytes)
    key.writeInt32BE(served.processId)
    const statuses = [...served.parameters].map(([name, value]) => wire.parameterStatus(name, value))
    talk.send(...statuses, wire.backendKey(key), Buffer.concat(served.notices), wire.readyForQuery(wire.STATUS.idle))
    this.#serve(key.toString('hex'), served, talk.release())
  }

  async #prove(talk: Conversation, user: string, binding: Buffer | undefined, signal: AbortSignal): Promise<Credential> {
    const { users } = this.#parts
    const address = talk.socket.remoteAddress ?? ''
    try {
      const credential = await authenticate(talk, await untilAborted(users.accountOf(user, address, signal), signal), binding)
      if (credential === undefined) throw this.#failed(user, address)
      return credential
    } catch (error) {
      users.query?.noteFailure(address)
      throw error
    }
  }

  /** The client learns no more than PostgreSQL would tell it. */
  #failed(user: string, address: string): Refusal {
    if (performance.now() >= this.#quietUntil) {
      this.#quietUntil = performance.now() + QUIET_MS
      const name = JSON.stringify(Buffer.from(user, 'latin1').toString().slice(0, 63))
      const source = this.#parts.users.query === undefined ? '--users' : '--auth-query'
      this.#parts.warn(`${name} from ${address} could not log in: the password is wrong, or ${source} lacks this user`)
    }
    return new Refusal({ code: '28P01', message: `password authentication failed for user "${user}"` })
  }

  #serve(id: string, served: Served, socket: Socket): void {
    this.#clients.set(id, served)
    socket.on('close', () => {
      this.#clients.delete(id)
      if (this.#clients.size === 0) this.#onDrained?.()
    })
    served.start(socket)
  }

  #needRoom(): void {
    if (this.#onDrained !== undefined) throw STOPPING
    if (this.clients >= this.#parts.maxClients) throw TOO_MANY
  }

  #refuse(socket: Socket, error: unknown): void {
    if (socket.destroyed) return
    const message = wire.wireText(`the proxy cannot connect to the server: ${(error as Error | undefined)?.message}`)
    const { code, bytes } = error instanceof Refusal ? error : new Refusal({ code: '08006', message })
    this.refusals.set(code, (this.refusals.get(code) ?? 0) + 1)
    socket.write(bytes)
    dismiss(socket)
  }
}

async function cutOff(served: Served): Promise<unknown> {
  // A write that is committed already must not be reported as failed.
  if (served.held !== undefined) await served.held
  // A server does not notice that its client has gone. It would finish the statement, and commit it.
  const cancelled = served.cancel()
  served.destroy()
  return cancelled
}

function dismiss(socket: Socket): void {
  const timer = setTimeout(() => socket.destroy(), LINGER_MS).unref()
  socket.on('close', () => clearTimeout(timer))
  socket.end().resume()
}
