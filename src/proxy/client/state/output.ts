/** The way to one client. While the client does not read, its servers are not read either. */
import type { Socket } from 'node:net'
import type { ServerConnection } from '../../backend/wire/server-connection.ts'
import { MessageTooLongError, type Refusal } from '../../wire/index.ts'

/** How long a client may take to read its last bytes. */
const GOODBYE_MS = 5_000
/** How long a client may take to send the rest of a message that is too long. */
const DISCARD_MS = 60_000
/** After a silence of this length, that client has sent all. */
const SILENCE_MS = 500

const MAX_HELD_BYTES = 64 * 1024

/** What waits behind one hold. */
interface Held {
  readonly chunks: Buffer[]
  isOver: boolean
}

export class Output {
  /** Resolves when nothing is held any more. `undefined`: nothing is. */
  held: Promise<void> | undefined
  readonly #socket: Socket
  readonly #primary: () => ServerConnection | undefined
  readonly #holds: Held[] = []
  #heldBytes = 0
  #onReleased = () => {}
  #replica: ServerConnection | undefined

  constructor(socket: Socket, primary: () => ServerConnection | undefined) {
    this.#socket = socket
    this.#primary = primary
  }

  get isFull(): boolean {
    return this.#socket.writableNeedDrain || this.#heldBytes > MAX_HELD_BYTES
  }

  write(bytes: Buffer): void {
    if (this.held !== undefined) {
      this.#holds.at(-1)!.chunks.push(bytes)
      this.#heldBytes += bytes.length
      if (this.isFull) this.regulate()
    } else if (this.#socket.writable && !this.#socket.write(bytes)) this.regulate()
  }

  /**
   * Keeps back all that is written from now on, until `until` resolves. The client gets its result first, if it has one.
   * Nothing ends a hold early. Only between two messages. `until` must not reject.
   */
  hold(until: Promise<Buffer | undefined>): void {
    const hold: Held = { chunks: [], isOver: false }
    this.#holds.push(hold)
    this.held ??= new Promise(resolve => {
      this.#onReleased = resolve
    })
    void until.then(first => {
      if (first !== undefined) hold.chunks.unshift(first)
      this.#heldBytes += first?.length ?? 0
      hold.isOver = true
      this.#release()
    })
  }

  #release(): void {
    while (this.#holds[0]?.isOver) {
      const bytes = Buffer.concat(this.#holds.shift()!.chunks)
      this.#heldBytes -= bytes.length
      if (this.#socket.writable) this.#socket.write(bytes)
    }
    this.regulate()
    if (this.#holds.length > 0) return
    this.held = undefined
    this.#onReleased()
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
    if (refusal !== undefined && !this.#replica?.isInMessage && !this.#primary()?.isInMessage) this.write(refusal.bytes)
    const isSending = refusal instanceof MessageTooLongError
    if (this.held === undefined) this.#close(isSending)
    else void this.held.then(() => this.#close(isSending))
  }

  /**
   * Bytes that reach a closed socket reset the connection. A client that `isSending` would then fail with EPIPE, and never
   * read its error. So its bytes are discarded until it closes the connection itself. Even our half stays open while it
   * sends: libpq drops the error if the end of the stream arrives during a write.
   */
  #close(isSending: boolean): void {
    const socket = this.#socket
    if (socket.destroyed) return
    if (isSending) socket.setTimeout(SILENCE_MS, () => socket.end()).resume()
    else socket.destroySoon()
    const timer = setTimeout(() => socket.destroy(), isSending ? DISCARD_MS : GOODBYE_MS).unref()
    socket.once('close', () => clearTimeout(timer))
  }
}
