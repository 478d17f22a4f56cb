import type { Socket } from 'node:net'

/** How many bytes can be on their way in one direction of a connection. The rest stays with the sender, as in real life. */
const BUFFER_BYTES = 1_048_576
/** With a speed limit, data is sent in pieces that take this long each. Smaller pieces would need more timers. */
const SLICE_SECONDS = 0.05

/**
 * How the simulated network treats data: its delay, its speed, and whether it drops everything. A change also holds for data
 * that is already on its way.
 */
export interface FlowConditions {
  readonly delayMs: number
  /** `Infinity`: no limit. */
  readonly bytesPerSecond: number
  /** Drops all data, and the end of the stream too. */
  readonly swallow: boolean
}

interface Piece {
  /** `undefined`: the end of the stream. */
  bytes: Buffer | undefined
  readonly arrivedAt: number
}

/**
 * One direction of a connection through the simulated network. Passes data on in order, with the delay, the speed and the
 * losses that a test has set. The test may change them at any time.
 */
export class Flow {
  readonly #from: Socket
  readonly #to: Socket
  readonly #conditions: () => FlowConditions
  readonly #pieces: Piece[] = []
  #bytes = 0
  /** The time when the speed limit allows the next data. */
  #freeAt = 0
  #timer: NodeJS.Timeout | undefined
  #lost = false

  constructor(from: Socket, to: Socket, conditions: () => FlowConditions) {
    this.#from = from
    this.#to = to
    this.#conditions = conditions
    from.on('data', (bytes: Buffer) => this.#arrived(bytes))
    from.on('end', () => this.#arrived(undefined))
    to.on('drain', () => this.#handOn())
  }

  /** Whether data was dropped. The stream then has a hole, so the connection must be reset. */
  get lost(): boolean {
    return this.#lost
  }

  /** Call this after the conditions have changed. */
  changed(): void {
    this.#freeAt = 0
    this.#goOn()
  }

  stop(): void {
    clearTimeout(this.#timer)
    this.#pieces.length = 0
  }

  #arrived(bytes: Buffer | undefined): void {
    this.#pieces.push({ bytes, arrivedAt: performance.now() })
    this.#bytes += bytes?.length ?? 0
    if (this.#bytes >= BUFFER_BYTES) this.#from.pause()
    this.#goOn()
  }

  #goOn(): void {
    if (this.#conditions().swallow) this.#swallow()
    else this.#handOn()
  }

  #swallow(): void {
    if (this.#pieces.length > 0) this.#lost = true
    this.stop()
    this.#bytes = 0
    this.#from.resume()
  }

  #handOn(): void {
    clearTimeout(this.#timer)
    for (let piece = this.#pieces[0]; piece && !this.#to.writableNeedDrain; piece = this.#pieces[0]) {
      const dueAt = Math.max(piece.arrivedAt + this.#conditions().delayMs, this.#freeAt)
      const waitMs = dueAt - performance.now()
      if (waitMs > 0) {
        this.#timer = setTimeout(() => this.#handOn(), Math.ceil(waitMs)).unref()
        return
      }
      this.#send(piece)
    }
  }

  #send(piece: Piece): void {
    if (piece.bytes === undefined) {
      this.#pieces.shift()
      this.#to.end()
      return
    }

    const { bytesPerSecond } = this.#conditions()
    const slice = piece.bytes.subarray(0, Math.max(1, bytesPerSecond * SLICE_SECONDS))
    piece.bytes = piece.bytes.subarray(slice.length)
    if (piece.bytes.length === 0) this.#pieces.shift()
    this.#freeAt = Math.max(this.#freeAt, performance.now()) + (slice.length / bytesPerSecond) * 1_000
    this.#bytes -= slice.length
    this.#to.write(slice)
    if (this.#bytes < BUFFER_BYTES) this.#from.resume()
  }
}
