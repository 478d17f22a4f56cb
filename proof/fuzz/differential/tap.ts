/**
 * Stands between the proxy and its servers. It notes what the proxy sends for clients, and can make one of the proxy's own
 * statements fail on the server. A cancel request or a `statement_timeout` does that only by luck.
 */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import * as wire from '../../../src/proxy/wire/index.ts'
import { BACK, FRONT } from '../../../src/proxy/wire/index.ts'

/** Fails at Parse already. The tap gives its error the code of a cancelled statement. */
export const FAILING = 'select pg_catalog.cancelled_here()'

export interface Sent {
  readonly node: string
  readonly text: string
  /** `false`: it was only prepared. */
  readonly isRun: boolean
  readonly isFailed: boolean
}

export class Tap {
  #sent: Sent[] = []
  #failure: { left: number; readonly spared: string | undefined } | undefined
  readonly #servers: Server[] = []
  readonly #sockets = new Set<Socket>()

  /** Resolves to a URL that leads to the same server through the tap. */
  async before(node: string, url: string): Promise<string> {
    const { hostname, port } = new URL(url)
    const server = createServer({ noDelay: true, allowHalfOpen: true }, proxy =>
      this.#join(node, proxy, connect({ host: hostname, port: Number(port), noDelay: true })),
    )
    this.#servers.push(server)
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return Object.assign(new URL(url), { port: (server.address() as AddressInfo).port }).href
  }

  /** Until the next {@link take}: the `nth` statement that does not hold the client's text `spared` fails. */
  fail(nth: number, spared?: string): void {
    this.#failure = { left: nth, spared }
  }

  /** What was sent since the last call. */
  take(): Sent[] {
    this.#failure = undefined
    return this.#sent.splice(0)
  }

  close(): void {
    for (const server of this.#servers) server.close()
    for (const socket of this.#sockets) socket.destroy()
  }

  #join(node: string, proxy: Socket, server: Socket): void {
    for (const socket of [proxy, server]) {
      this.#sockets.add(socket.on('error', () => {}).on('close', () => this.#sockets.delete(socket)))
    }
    proxy.on('end', () => server.end()).on('error', () => server.destroy())
    server.on('close', () => proxy.destroySoon())
    const texts = new Map<string, string>()
    let isClient = false
    const onOpening = (message: Buffer) => {
      isClient = message.includes('user\0app\0')
    }
    forward(proxy, server, message => (isClient ? this.#inspect(node, texts, message) : message), onOpening)
    forward(server, proxy, message =>
      message[0] === BACK.error && message.includes('cancelled_here')
        ? wire.errorResponse({ severity: 'ERROR', code: '57014', message: 'canceling statement due to user request' })
        : message,
    )
  }

  #inspect(node: string, texts: Map<string, string>, message: Buffer): Buffer {
    const type = message[0]
    if (type === FRONT.bind)
      this.#sent.push({ node, text: texts.get(wire.readBind(message).statement) ?? '', isRun: true, isFailed: false })
    if (type !== FRONT.query && type !== FRONT.parse) return message
    const { name, text } = type === FRONT.parse ? wire.readParse(message) : { name: undefined, text: wire.readQuery(message) }
    const failure = this.#failure
    const isOwn = failure !== undefined && (failure.spared === undefined || !text.includes(failure.spared))
    const isFailed = isOwn && --failure.left === 0
    this.#sent.push({ node, text, isRun: name === undefined, isFailed })
    if (name !== undefined) texts.set(name, text)
    return !isFailed ? message : name === undefined ? wire.query(FAILING) : wire.parse(name, FAILING)
  }
}

/** `onOpening`: the first message has no type, and passes unchanged. */
function forward(from: Socket, to: Socket, change: (message: Buffer) => Buffer, onOpening?: (message: Buffer) => void): void {
  const reader = new wire.MessageReader(2 ** 30)
  let isOpen = onOpening === undefined
  from.on('data', (chunk: Buffer) => {
    reader.push(chunk)
    const messages: Buffer[] = []
    for (let message = isOpen ? reader.next() : reader.nextUntyped(); message !== undefined; message = reader.next()) {
      if (!isOpen) onOpening!(message)
      messages.push(isOpen ? change(message) : message)
      isOpen = true
    }
    to.write(Buffer.concat(messages))
  })
}
