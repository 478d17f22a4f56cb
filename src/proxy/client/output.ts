/** The way to one client. While the client does not read, its servers are not read either. */
import type { Socket } from 'node:net'
import type { ServerConnection } from '../backend/server-connection.js'
import type { Refusal } from '../wire/index.js'

/** How long a client may take to read its last bytes. */
const GOODBYE_MS = 5_000

export class Output {
  readonly #socket: Socket
  readonly #primary: () => ServerConnection | undefined
  #replica: ServerConnection | undefined

  constructor(socket: Socket, primary: () => ServerConnection | undefined) {
    this.#socket = socket
    this.#primary = primary
  }

  get isFull(): boolean {
    return this.#socket.writableNeedDrain
  }

  write(bytes: Buffer): void {
    if (this.#socket.writable && !this.#socket.write(bytes)) this.regulate()
  }

  /** Names the replica whose rows are on their way. Meanwhile a notification of the primary could land inside a row. */
  streamFrom(replica: ServerConnection | undefined): void {
    this.#replica?.setPaused(false)
    this.#replica = replica
    this.regulate()
  }

  regulate(): void {
    this.#replica?.setPaused(this.isFull)
    this.#primary()?.setPaused(this.isFull || this.#replica !== undefined)
  }

  /** Closes the connection behind all that was written. In the middle of a row, no error can follow. */
  end(refusal?: Refusal): void {
    const socket = this.#socket
    if (refusal !== undefined && !this.#replica?.isInMessage && !this.#primary()?.isInMessage) this.write(refusal.bytes)
    if (socket.destroyed) return
    socket.destroySoon()
    const timer = setTimeout(() => socket.destroy(), GOODBYE_MS).unref()
    socket.once('close', () => clearTimeout(timer))
  }
}
