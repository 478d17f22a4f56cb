/**
 * The entry point `tidemark/websocket`: sessions for the connections of `ws` and Socket.IO, also in NestJS gateways.
 *
 * Only the handshake can set a cookie, and all writes come later. So its token announces them: see `late-writes.ts`.
 */
import type { EventEmitter } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { describeValue } from '../core/support/describe-value.ts'
import { ConfigurationError } from '../core/support/errors.ts'
import { CALLBACK } from '../core/support/kinds.ts'
import {
  type Exchange,
  type ExchangeOptions,
  type HttpDatabase,
  type HttpSession,
  mountExchange,
  type RequestSession,
  type UserId,
} from './exchange.ts'
import { holdSocket } from './frameworks/hold-response.ts'
import { requestHeadersOf } from './frameworks/node-headers.ts'
import { visitorAddress } from './request/visitor-address.ts'

export interface WebSocketOptions extends ExchangeOptions {
  /**
   * Synchronously returns the ID of a handshake's authenticated user. If it throws, Tidemark closes the connection and logs a
   * warning. If the user is known only later, call `db.currentSession.identify(id)` then. Default: no user.
   */
  readonly user?: ((request: IncomingMessage) => UserId) | undefined
}

/** A `WebSocketServer` of `ws`, or a `Server` or `Namespace` of Socket.IO. */
export type SocketServer = { readonly handleUpgrade: unknown } | { readonly engine: unknown } | { readonly server: unknown }

interface WsServer extends EventEmitter {
  handleUpgrade(request: IncomingMessage, socket: unknown, head: unknown, connected: Connected): void
}
type Connected = (connection: EventEmitter & { terminate(): void }, request: IncomingMessage) => void

type Line = readonly [name: string, value: string]

/** The session of a connection, and the headers that give its token to the client. */
interface Handshake {
  readonly session: HttpSession
  readonly lines: readonly Line[]
}
/** Gives the same answer whenever it is called with one request. `undefined`: the connection was refused. */
type HandshakeOf = (request: IncomingMessage) => Handshake | undefined

const SWITCHING_PROTOCOLS = 101

/** The databases that each server has sessions of. Several gateways of NestJS share one server. */
const databasesOf = new WeakMap<object, Set<HttpDatabase>>()

/**
 * Gives each new connection of `server` a session, which is `db.currentSession` in all of that connection's listeners. Throws
 * {@link ConfigurationError} for an unsupported server or invalid options. A second call for the same server and database has
 * no effect.
 *
 * ```ts
 * import { readYourWrites } from 'tidemark/websocket'
 *
 * readYourWrites(db, new WebSocketServer({ server }), { user: request => userOfHandshake(request) })
 * ```
 *
 * The connection's reads are `latest`, so they see what its user writes over HTTP. The client's HTTP requests see the
 * connection's writes for `socketWritesMs`, if they send the handshake's cookie. A token store needs no cookie.
 */
export function readYourWrites(db: HttpDatabase, server: SocketServer, options: WebSocketOptions = {}): void {
  const handshakeOf = handshakes(db, options)
  const { target, attach } = kindOf(server)
  const databases = databasesOf.get(target) ?? new Set()
  if (databases.has(db)) return
  databasesOf.set(target, databases.add(db))
  attach(handshakeOf)
}

function kindOf(server: SocketServer): { target: object; attach(handshakeOf: HandshakeOf): void } {
  const given = (server ?? {}) as { engine?: EventEmitter; server?: { engine?: EventEmitter } } & Partial<WsServer>
  const engine = given.engine ?? given.server?.engine
  if (typeof engine?.on === 'function') return { target: engine, attach: handshakeOf => attachToEngine(engine, handshakeOf) }
  if (typeof given.handleUpgrade === 'function') {
    return { target: server, attach: handshakeOf => attachToWs(given as WsServer, handshakeOf) }
  }
  throw new ConfigurationError(
    `readYourWrites() needs a WebSocketServer of ws, or a Socket.IO server that is attached to its HTTP server, not ${describeValue(server)}`,
  )
}

function handshakes(db: HttpDatabase, options: WebSocketOptions): HandshakeOf {
  const open = mountExchange(db, options, { user: CALLBACK })
  const known = new WeakMap<IncomingMessage, Handshake | undefined>()

  function begin(request: IncomingMessage): Exchange | undefined {
    const { socket, method, url } = request
    try {
      const address = visitorAddress(socket.remoteAddress, requestHeadersOf(request))
      const client = { user: options.user?.(request), overTls: 'encrypted' in socket, address, method, url }
      const exchange = open(requestHeadersOf(request), { ...client, isFromNetwork: true })
      // With Socket.IO's polling, the handshake's socket goes on to carry other requests.
      if (request.headers.upgrade !== undefined) exchange.session.onStoring = storing => holdSocket(socket, storing)
      return exchange
    } catch (error) {
      // Nobody catches an error in a server's listener. One client's handshake would end the process.
      const session = db.session() as RequestSession
      session.warn(`a WebSocket was closed, because the option user failed for its handshake: ${error}`)
      socket.destroy()
      return undefined
    }
  }

  return request => {
    if (!known.has(request)) {
      const exchange = begin(request)
      const lines: Line[] = []
      // `get` and `set` are for Cache-Control. No cache keeps a 101, and Socket.IO's other handshake is `no-store`.
      exchange?.apply({ get: () => null, set() {}, append: (name, value) => lines.push([name, value]) }, SWITCHING_PROTOCOLS)
      known.set(request, exchange && { session: exchange.session, lines })
    }
    return known.get(request)
  }
}

/** Every connection passes `handleUpgrade`. With `noServer`, the event `connection` may never come. */
function attachToWs(server: WsServer, handshakeOf: HandshakeOf): void {
  // This event comes after `verifyClient`, where applications authenticate.
  server.on('headers', (headers: string[], request: IncomingMessage) => {
    for (const [name, value] of handshakeOf(request)?.lines ?? []) headers.push(`${name}: ${value}`)
  })
  const handleUpgrade = server.handleUpgrade.bind(server)
  server.handleUpgrade = (request, socket, head, connected) =>
    handleUpgrade(request, socket, head, connection => {
      const session = handshakeOf(request)?.session
      if (session === undefined) return connection.terminate()
      emitInSession(session, connection)
      session.run(() => connected(connection, request))
    })
}

/** Socket.IO's middleware, events and acknowledgements all begin with an event of the Engine.IO connection below. */
function attachToEngine(engine: EventEmitter, handshakeOf: HandshakeOf): void {
  engine.on('initial_headers', (headers: Record<string, unknown>, request: IncomingMessage) => {
    const isUpgrade = request.headers.upgrade !== undefined
    for (const [name, value] of handshakeOf(request)?.lines ?? []) {
      if (isUpgrade) headers[unusedSpelling(name, headers)] ??= value
      else headers[name] = [headers[name] ?? [], value].flat()
    }
  })
  engine.prependListener('connection', (connection: EventEmitter & { request: IncomingMessage | null }) => {
    // A WebTransport connection has no request.
    const session = connection.request && handshakeOf(connection.request)?.session
    if (session) emitInSession(session, connection)
  })
}

/**
 * For an upgrade, Engine.IO writes one line for each key, and would join several cookies into one. Header names ignore
 * case, so each cookie gets a key of its own. The new cookies come first. If keys run out, only old tokens stay longer.
 */
function unusedSpelling(name: string, headers: object): string {
  const spellings = [...name].map((_, n) => name.slice(0, n).toUpperCase() + name.slice(n).toLowerCase())
  return spellings.find(spelling => !(spelling in headers)) ?? spellings[0]!
}

function emitInSession(session: HttpSession, connection: EventEmitter): void {
  const emit = connection.emit.bind(connection)
  connection.emit = (event, ...args) => session.run(() => emit(event, ...args))
}
