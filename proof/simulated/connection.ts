/** Connections in the simulated network, with their two ends. */
import type { Channel, Network } from './network.ts'
import { type Answers, ConnectionLostError, type Statement } from './protocol.ts'

/** The server's end of a connection. */
export interface Backend {
  /** Takes a statement that has arrived. The server runs a connection's statements in order, and answers each once. */
  receive(statement: Statement): void
  /** The client has closed the connection, or it is broken. */
  closed(): void
}

/** A server's machine. It accepts connections, refuses them while the server is down, or does not answer at all. */
export interface Host {
  readonly id: string
  /** Whether the host answers nothing, not even with a refusal. */
  readonly isSilent: boolean
  /** A connection request has arrived. */
  accept(connection: Connection): void
}

interface Pending {
  readonly resolve: (answer: never) => void
  readonly reject: (error: unknown) => void
}

/**
 * A client's connection to one server. The client may send several requests without waiting, and the server answers them in
 * order. No request has a timeout: a client that stops waiting calls {@link destroy}.
 */
export class Connection {
  /** The server at the other end. Only the simulation uses this field, since a real client cannot know the server. */
  readonly host: Host
  /** Resolves when the connection is open. Rejects with {@link ConnectionLostError} if that fails. */
  readonly opened: Promise<void>
  broken: Error | undefined
  /** Called once when the connection breaks, even if no request is in flight. */
  onBroken: (() => void) | undefined
  readonly #toServer: Channel
  readonly #toClient: Channel
  #backend: Backend | undefined
  #closedAtServer = false
  /** The unanswered requests, in the order of sending. The first one is the request to open the connection. */
  readonly #pending: Pending[] = []

  constructor(network: Network, from: string, host: Host) {
    this.host = host
    const reset = () => this.reset('connection reset by peer')
    this.#toServer = network.channel(from, host.id, reset)
    this.#toClient = network.channel(host.id, from, reset)
    this.opened = this.#awaitAnswer<undefined>().then(() => {})
    // The connection may be destroyed when its user no longer waits for it to open. That must not be an unhandled
    // rejection.
    this.opened.catch(() => {})
    this.#toServer.send(() => host.accept(this))
  }

  request<K extends Statement['kind']>(statement: Statement & { readonly kind: K }): Promise<Answers[K]> {
    if (this.broken !== undefined) return Promise.reject(this.broken)
    const answer = this.#awaitAnswer<Answers[K]>()
    this.#toServer.send(() => this.#arrived(statement))
    return answer
  }

  /**
   * The client closes the connection. Its unanswered requests fail now. But the server may still run statements that
   * were sent before.
   */
  destroy(reason = 'connection closed by the client'): void {
    if (this.broken !== undefined) return
    this.#toServer.send(() => this.#closeAtServer())
    this.#toClient.close()
    this.#fail(reason)
  }

  /** The connection breaks at both ends at once. All messages in flight are lost. */
  reset(reason: string): void {
    // If the client has closed the connection already, the message about that is lost as well. The server must still
    // learn of the end.
    this.#toServer.close()
    this.#toClient.close()
    this.#closeAtServer()
    this.#fail(reason)
  }

  /** @internal The server accepts the connection. */
  accepted(backend: Backend): void {
    this.#backend = backend
    // If the client has closed the connection while the server was frozen, the server notices now.
    if (this.#closedAtServer) backend.closed()
    else this.answer(undefined)
  }

  /** @internal Answers the oldest open request after `serviceMs`. */
  answer(answer: unknown, serviceMs = 0): void {
    this.#toClient.send(() => (this.#pending.shift()?.resolve as ((answer: unknown) => void) | undefined)?.(answer), serviceMs)
  }

  /** @internal Answers the oldest open request with an error. */
  answerError(error: Error): void {
    this.#toClient.send(() => this.#pending.shift()?.reject(error))
  }

  /** @internal The server has closed its end. The client learns of it after the answers that the server had already sent. */
  closedByServer(reason: string): void {
    this.#toServer.close()
    this.#toClient.send(() => {
      this.#toClient.close()
      this.#fail(reason)
    })
  }

  /**
   * @internal The server's host has lost its power. The client learns of it only when it sends something after the
   * host is back.
   */
  abandoned(): void {
    this.#backend = undefined
  }

  #arrived(statement: Statement): void {
    if (this.#backend !== undefined) this.#backend.receive(statement)
    else if (!this.host.isSilent) this.closedByServer('connection reset by peer')
  }

  #closeAtServer(): void {
    this.#closedAtServer = true
    this.#backend?.closed()
  }

  #fail(reason: string): void {
    if (this.broken !== undefined) return
    this.broken = new ConnectionLostError(reason)
    for (const { reject } of this.#pending.splice(0)) reject(this.broken)
    this.onBroken?.()
  }

  #awaitAnswer<T>(): Promise<T> {
    return new Promise<T>((resolve, reject) => this.#pending.push({ resolve: resolve as (answer: never) => void, reject }))
  }
}
