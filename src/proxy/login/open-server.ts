/** Logs in at a server as a client's user. */
import { connect, type Socket } from 'node:net'
import { connect as connectTls, TLSSocket } from 'node:tls'
import * as wire from '../wire/index.ts'
import { AUTH, BACK, Fields, FRONT, ProtocolError, Refusal } from '../wire/index.ts'
import { connectPlain } from './connect-plain.ts'
import { Conversation } from './conversation.ts'
import { type Destination, destinationOf } from './destination.ts'
import * as scram from './scram.ts'

const CANCEL_TIMEOUT_MS = 5_000
const KEEP_ALIVE_MS = 60_000
/** For one message of a server's login, and for all its notices together. Further notices are left out. */
const MAX_BYTES = 1024 * 1024
const NO_PASSWORD =
  'no password is configured for this user. Put one in the URL, in PGPASSWORD or in --users; .pgpass is not read'

/** What the proxy can show a server for one user. */
export interface Credential {
  /** One byte in each character. */
  readonly password?: string
  /** The MD5 hash of password and user, in hex. */
  readonly md5?: string
  /** `undefined`: the proxy has no keys for this salt. */
  keys?(salt: string, iterations: number): Promise<scram.ScramKeys> | undefined
}

/** Strings are one byte in each character, as the client has sent them. */
export interface Login {
  readonly user: string
  readonly database: string
  /** The other parameters of the startup message. */
  readonly parameters: ReadonlyMap<string, string>
  readonly credential: Credential
  /** What opens a replica if the user's password has changed since this login. */
  newestCredential?(): Credential | undefined
}

export interface ServerSocket {
  /** Paused, after the first ReadyForQuery. */
  readonly socket: Socket
  /** What ParameterStatus has said. */
  readonly parameters: Map<string, string>
  readonly processId: number
  /** The NoticeResponses of the login, such as a login trigger's warning. */
  readonly notices: readonly Buffer[]
  /** Cancels what the connection is running. Resolves when the server has taken the request, or cannot. Never rejects. */
  cancel(): Promise<void>
}

/**
 * `suffix` is added to the user's name, for a gateway. Rejects with a {@link Refusal} if the server says no, with the signal's
 * reason, or with the socket's error.
 */
export async function openServer(url: string, login: Login, signal: AbortSignal, suffix = ''): Promise<ServerSocket> {
  const destination = destinationOf(url)
  const talk = await reach(destination, signal)
  try {
    talk.send(wire.startupMessage([...login.parameters, ['user', login.user + suffix], ['database', login.database]]))
    await authenticate(talk, login, destination)
    const { parameters, notices, key } = await greeting(talk)
    // A name may have several addresses, and only this one knows the key.
    const { remoteAddress: host, remotePort: port } = talk.socket
    const same = host === undefined || port === undefined ? destination : { ...destination, address: { host, port } }
    return { socket: talk.release(), parameters, notices, processId: key.readInt32BE(0), cancel: () => cancel(same, key) }
  } catch (error) {
    talk.socket.destroy()
    throw error
  }
}

/** Reads what a server says between the authentication and the first ReadyForQuery. A refusal includes the notices before it. */
async function greeting(talk: Conversation): Promise<Pick<ServerSocket, 'parameters' | 'notices'> & { readonly key: Buffer }> {
  const parameters = new Map<string, string>()
  const notices: Buffer[] = []
  let key = Buffer.alloc(8)
  let bytes = 0
  for (let message = await talk.next(); message[0] !== BACK.readyForQuery; message = await talk.next()) {
    bytes += message.length
    if (message[0] === BACK.error) throw new Refusal(wire.readError(message), Buffer.concat([...notices, message]))
    if (message[0] === BACK.parameterStatus) parameters.set(...wire.readParameterStatus(message))
    else if (message[0] === BACK.backendKey) key = Buffer.from(message.subarray(wire.HEADER_BYTES))
    else if (message[0] === BACK.notice && bytes <= MAX_BYTES) notices.push(wire.ownCopy(message))
  }
  return { parameters, notices, key }
}

async function reach({ address, tls, isTlsDirect }: Destination, signal: AbortSignal): Promise<Conversation> {
  const opened = tls === undefined ? connectPlain(address) : connect(address)
  const talk = new Conversation(opened.setNoDelay(true).setKeepAlive(true, KEEP_ALIVE_MS), signal, MAX_BYTES)
  try {
    await talk.event('connect')
    if (tls === undefined) return talk
    if (!isTlsDirect) {
      talk.send(wire.SSL_REQUEST)
      // Any byte behind the S is not encrypted, and may be anybody's.
      if ((await talk.some()).toString() !== 'S' || talk.hasMore) throw new Error('the server does not accept TLS')
    }
    talk.upgrade(socket => connectTls({ ...tls, socket }))
    await talk.event('secureConnect')
    return talk
  } catch (error) {
    talk.socket.destroy()
    throw error
  }
}

async function cancel(destination: Destination, key: Buffer): Promise<void> {
  const talk = await reach(destination, AbortSignal.timeout(CANCEL_TIMEOUT_MS)).catch(() => undefined)
  talk?.send(wire.cancelRequest(key))
  // The server never answers: it closes the connection.
  await talk?.some().catch(() => {})
  talk?.socket.destroy()
}

async function answer(talk: Conversation): Promise<Buffer> {
  const message = await talk.next()
  if (message[0] === BACK.error) throw new Refusal(wire.readError(message), message)
  return message[0] === BACK.notice ? answer(talk) : message
}

async function request(talk: Conversation, expected?: number): Promise<{ kind: number; data: string }> {
  const message = await answer(talk)
  const fields = new Fields(message)
  const kind = message[0] === BACK.authentication ? fields.int32() : undefined
  if (kind === undefined || kind !== (expected ?? kind))
    throw new ProtocolError('the server sent an unexpected message during the login')
  return { kind, data: fields.text() }
}

function cannot(user: string, reason: string): Refusal {
  return new Refusal({ code: '28000', message: `the proxy cannot log in to the server as user "${user}": ${reason}` })
}

async function authenticate(talk: Conversation, login: Login, destination: Destination): Promise<void> {
  const { user, credential } = login
  const { kind, data } = await request(talk)
  const isEncrypted = talk.socket instanceof TLSSocket && destination.channelBinding !== 'disable'
  const binding = isEncrypted ? scram.bindingOf((talk.socket as TLSSocket).getPeerX509Certificate()!.raw) : undefined
  const binds = binding !== undefined && kind === AUTH.sasl && data.split('\0').includes(scram.SCRAM_PLUS)
  if (destination.channelBinding === 'require' && !binds) throw cannot(user, 'the server offers no channel binding')
  if (kind === AUTH.ok) return
  if (credential.keys === undefined && credential.md5 === undefined) throw cannot(user, NO_PASSWORD)

  if (kind === AUTH.sasl) await prove(talk, login, binds ? scram.BINDING_HEADER : binding ? 'y,,' : 'n,,', binding)
  else if (kind === AUTH.md5 && credential.md5)
    talk.send(wire.message(FRONT.password, `md5${scram.md5(credential.md5 + data)}\0`))
  else if (kind === AUTH.cleartext && credential.password) talk.send(wire.message(FRONT.password, `${credential.password}\0`))
  else if (kind === AUTH.md5 || kind === AUTH.cleartext) throw cannot(user, 'the server needs the password itself')
  else throw cannot(user, `the proxy does not support its authentication method (number ${kind})`)

  await request(talk, AUTH.ok)
}

async function prove(talk: Conversation, { user, credential }: Login, header: string, binding: Buffer | undefined) {
  const own = scram.nonce()
  const first = `n=,r=${own}`
  const mechanism = header === scram.BINDING_HEADER ? scram.SCRAM_PLUS : scram.SCRAM
  talk.send(wire.message(FRONT.password, `${mechanism}\0`, wire.int32(header.length + first.length), header, first))
  const { data: challenge } = await request(talk, AUTH.saslContinue)
  const [, joined, salt, iterations] = /^r=([^,]+),s=([^,]+),i=([1-9]\d{0,8})$/.exec(challenge) ?? []
  if (!joined?.startsWith(own)) throw new ProtocolError('the server has sent a malformed SCRAM message')

  const keys = await credential.keys?.(salt!, Number(iterations))
  if (keys === undefined) throw cannot(user, "it needs the password, or a copy of the server's own SCRAM secret")

  const final = `c=${scram.channelAttribute(header, binding)},r=${joined}`
  const signed = `${first},${challenge},${final}`
  const proof = scram.xor(keys.clientKey, scram.hmac(scram.sha256(keys.clientKey), signed))
  talk.send(wire.message(FRONT.password, `${final},p=${proof.toString('base64')}`))
  const { data: signature } = await request(talk, AUTH.saslFinal)
  const expected = `v=${scram.hmac(keys.serverKey, signed).toString('base64')}`
  if (signature !== expected) throw cannot(user, 'the server has not proved that it knows the password')
}
