import type { Socket } from 'node:net'
import { MessageReader } from '../wire/index.ts'

/** PostgreSQL's own limit for a startup message. No message of a client's login needs more. */
const MAX_BYTES = 10_000

/**
 * The messages of a login, one at a time. The socket is read only while somebody waits for a message, so the other side
 * cannot fill our memory.
 */
export class Conversation {
  readonly #reader: MessageReader
  readonly #signal: AbortSignal
  #socket: Socket
  #failure: Error | undefined

  /** Every wait rejects when `signal` aborts or the socket closes. The socket keeps one listener for errors for good. */
  constructor(socket: Socket, signal: AbortSignal, maxBytes = MAX_BYTES) {
    this.#reader = new MessageReader(maxBytes)
    this.#signal = signal
    this.#socket = this.#adopt(socket)
  }

  get socket(): Socket {
    return this.#socket
  }

  /** Whether bytes have arrived that nobody has asked for yet. */
  get hasMore(): boolean {
    return this.#reader.buffered + this.#socket.readableLength > 0
  }

  send(...messages: readonly Buffer[]): void {
    this.#socket.write(Buffer.concat(messages))
  }

  next(): Promise<Buffer> {
    return this.#until(() => this.#reader.next())
  }

  nextUntyped(): Promise<Buffer> {
    return this.#until(() => this.#reader.nextUntyped())
  }

  /** The next byte. It stays unread. */
  peek(): Promise<number> {
    return this.#until(() => this.#reader.nextType)
  }

  /** All that has arrived: one byte at least. */
  async some(): Promise<Buffer> {
    await this.peek()
    return this.#reader.rest()
  }

  /** Goes on over the socket that `wrap` puts around the present one. */
  upgrade<S extends Socket>(wrap: (socket: Socket) => S): S {
    const wrapped = wrap(this.release())
    this.#socket = this.#adopt(wrapped)
    return wrapped
  }

  /** Returns the socket, paused, with the unread bytes put back. */
  release(): Socket {
    if (this.#reader.buffered > 0) this.#socket.unshift(this.#reader.rest())
    return this.#socket
  }

  /** Resolves to the value of the socket's next `event`. */
  event<T>(event: string): Promise<T> {
    const [socket, signal] = [this.#socket, this.#signal]
    return new Promise((resolve, reject) => {
      const end = () => {
        socket.off(event, succeed).off('close', fail).pause()
        signal.removeEventListener('abort', fail)
      }
      const succeed = (value: T) => {
        end()
        resolve(value)
      }
      const fail = () => {
        end()
        reject(signal.aborted ? signal.reason : (this.#failure ?? new Error('the connection was closed during the login')))
      }
      if (signal.aborted || socket.destroyed) return fail()
      socket.on(event, succeed).on('close', fail)
      signal.addEventListener('abort', fail)
      if (event === 'data') socket.resume()
    })
  }

  async #until<T>(take: () => T | undefined): Promise<T> {
    for (;;) {
      const taken = take()
      if (taken !== undefined) return taken
      this.#reader.push(await this.event('data'))
    }
  }

  #adopt(socket: Socket): Socket {
    return socket.on('error', error => {
      this.#failure ??= error
    })
  }
}
