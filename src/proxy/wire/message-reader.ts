import { MessageTooLongError, ProtocolError } from './refusal.ts'
import { HEADER_BYTES } from './types.ts'

const NOTHING: Buffer = Buffer.alloc(0)

/**
 * Cuts a stream into messages. A message within one chunk is a slice of that chunk. Others are collected in a buffer that
 * doubles, so the work is linear, and memory grows with the bytes that have arrived, never with a length that is only
 * claimed. Bytes that were handed out are never overwritten.
 */
export class MessageReader {
  readonly #maxBytes: number
  readonly #hint: string | undefined
  #bytes = NOTHING
  #at = 0
  #end = 0

  /** `hint` tells a client what to do about a message of more than `maxBytes`. */
  constructor(maxBytes: number, hint?: string) {
    this.#maxBytes = maxBytes
    this.#hint = hint
  }

  /** The number of bytes that have not been handed out. */
  get buffered(): number {
    return this.#end - this.#at
  }

  /** The first byte of the next message, as soon as it has arrived. */
  get nextType(): number | undefined {
    return this.buffered > 0 ? this.#bytes[this.#at] : undefined
  }

  /** The chunk belongs to the reader from now on. */
  push(chunk: Buffer): void {
    const { buffered } = this
    if (buffered === 0) {
      this.#hold(chunk, chunk.length)
      return
    }
    if (this.#end + chunk.length > this.#bytes.length) {
      const larger = Buffer.allocUnsafe(2 * buffered + chunk.length)
      this.#bytes.copy(larger, 0, this.#at, this.#end)
      this.#hold(larger, buffered)
    }
    this.#end += chunk.copy(this.#bytes, this.#end)
  }

  /** The next message, if all of it has arrived. Throws {@link ProtocolError} as soon as its header has an impossible length. */
  next(): Buffer | undefined {
    return this.buffered < HEADER_BYTES ? undefined : this.#cut(1)
  }

  /** Like `next`, for a connection's first messages, which have no type. */
  nextUntyped(): Buffer | undefined {
    return this.buffered < 4 ? undefined : this.#cut(0)
  }

  /** Hands out all that is left. */
  rest(): Buffer {
    return this.#take(this.buffered)
  }

  #cut(typeBytes: number): Buffer | undefined {
    const length = this.#bytes.readInt32BE(this.#at + typeBytes)
    if (length < 4) throw new ProtocolError('invalid message length')
    if (length > this.#maxBytes) {
      const message = `invalid message length: ${length} bytes, and the proxy's limit is ${this.#maxBytes}`
      throw new MessageTooLongError(message, this.#hint)
    }
    return this.buffered < typeBytes + length ? undefined : this.#take(typeBytes + length)
  }

  #take(length: number): Buffer {
    const taken = length === this.#bytes.length ? this.#bytes : this.#bytes.subarray(this.#at, this.#at + length)
    this.#at += length
    // An idle connection holds no buffer.
    if (this.#at === this.#end) this.#hold(NOTHING, 0)
    return taken
  }

  #hold(bytes: Buffer, end: number): void {
    this.#bytes = bytes
    this.#at = 0
    this.#end = end
  }
}
