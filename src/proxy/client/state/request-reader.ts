/** Cuts what a client sends into requests. A request runs on one server. */
import { WireStep } from '../../backend/wire/step.ts'
import { type OwnSettings, textInPlaceOf } from '../../sql/own-settings.ts'
import { type Shape, shapeOf } from '../../sql/shape.ts'
import * as wire from '../../wire/index.ts'
import { FRONT, MessageReader, ProtocolError } from '../../wire/index.ts'

/** The steps up to a Sync, a Flush or a simple query. A long run of steps, or one with pauses, comes in parts. */
export type Request = readonly WireStep[]

const MAX_REQUEST_BYTES = 1024 * 1024
const MAX_STEPS = 1_024

const isFull = (bytes: number, steps: number): boolean => bytes > MAX_REQUEST_BYTES || steps >= MAX_STEPS

/** Whether the request is a part that has ended by its size. */
export function isCutBySize(request: Request): boolean {
  const bytes = request.reduce((sum, step) => sum + step.bytes.length, 0)
  return !request.at(-1)!.isFinal && isFull(bytes, request.length)
}

export const CUT_BY_SIZE_WARNING = `the primary serves a read, with the reason not-understood, because its client sends over 1 MB or ${MAX_STEPS} messages before a Sync. Send less at once`

export class RequestReader {
  readonly #messages: MessageReader
  readonly #parameters: ReadonlyMap<string, string>
  readonly #own: OwnSettings
  #steps: WireStep[] = []
  #bytes = 0
  /** The chunk that begins with the first of the steps, while they are its unchanged messages. */
  #chunk: Buffer | undefined
  /** The requests that {@link peek} has read, and the error that has stopped it. */
  readonly #queued: Request[] = []
  #error: unknown

  constructor(maxMessageBytes: number, parameters: ReadonlyMap<string, string>, own: OwnSettings) {
    this.#own = own
    this.#messages = new MessageReader(maxMessageBytes, 'Send less at once, or raise --max-message-mb.')
    this.#parameters = parameters
  }

  /** The number of bytes that belong to no request yet. */
  get buffered(): number {
    return this.#messages.buffered + this.#bytes
  }

  push(chunk: Buffer): void {
    this.#chunk = this.buffered === 0 ? chunk : undefined
    this.#messages.push(chunk)
  }

  /** Throws {@link ProtocolError}. */
  next(): Request | undefined {
    const request = this.#queued.shift() ?? this.#readWhole()
    if (request !== undefined) return request

    // A server runs a statement without waiting for Sync, and sends an error at once. The client may be waiting for that.
    const isDue = this.#messages.buffered === 0 && this.#steps.some(({ type }) => type === FRONT.execute)
    return isDue || this.#steps.at(-1)?.isCopy ? this.#take() : undefined
  }

  /** A request that {@link next} will return, if it has arrived. A bad message fails only at its own turn. */
  peek(index: number): Request | undefined {
    try {
      while (this.#queued.length <= index) {
        const request = this.#readWhole()
        if (request === undefined) break
        this.#queued.push(request)
      }
    } catch (error) {
      this.#error = error
    }
    return this.#queued[index]
  }

  #readWhole(): Request | undefined {
    if (this.#error !== undefined) throw this.#error

    for (let message = this.#messages.next(); message !== undefined; message = this.#messages.next()) {
      const step = this.#stepOf(message)
      if (step.bytes !== message) this.#chunk = undefined
      this.#steps.push(step)
      this.#bytes += message.length
      const isCut = isFull(this.#bytes, this.#steps.length)
      // The data of COPY passes unexamined, so nothing else may travel with it.
      const endsCopy = step.isCopy && this.#messages.nextType !== FRONT.copyData
      if (step.isFinal || step.type === FRONT.flush || step.type === FRONT.terminate || endsCopy || isCut) return this.#take()
    }
    return undefined
  }

  #take(): Request {
    const steps = this.#steps
    if (this.#chunk?.length === this.#bytes) steps[0]!.arrived = { steps, bytes: this.#chunk }
    this.#chunk = undefined
    this.#steps = []
    this.#bytes = 0
    return steps
  }

  #stepOf(message: Buffer): WireStep {
    switch (message[0]) {
      case FRONT.query: {
        const shape = shapeOf(wire.readQuery(message), this.#parameters)
        const own = textInPlaceOf(shape, this.#own)
        const step = new WireStep(own === undefined ? message : wire.query(own))
        step.shape = shape
        return step
      }
      case FRONT.parse: {
        const { name, text } = wire.readParse(message)
        const shape = shapeOf(text, this.#parameters)
        const own = textInPlaceOf(shape, this.#own)
        return parseStep(own === undefined ? message : parseOwn(name, own, shape), name, shape)
      }
      case FRONT.bind: {
        const { statement, portal } = wire.readBind(message)
        return new WireStep(message, statement, portal)
      }
      case FRONT.describe:
      case FRONT.close: {
        const { kind, name } = wire.readTarget(message)
        return kind === 'S' ? new WireStep(message, name) : new WireStep(message, undefined, name)
      }
      case FRONT.execute: {
        const { portal, maxRows } = wire.readExecute(message)
        const step = new WireStep(message, undefined, portal)
        step.isPartial = maxRows > 0
        return step
      }
      case FRONT.password:
        break
      default:
        if (TYPES.has(message[0]!)) return new WireStep(message)
    }

    throw new ProtocolError(`invalid frontend message type ${message[0]}`)
  }
}

const TYPES: ReadonlySet<number> = new Set(Object.values(FRONT))

/** The proxy's text has no parameters, but must take those that the client will bind. */
function parseOwn(name: string, text: string, shape: Shape): Buffer {
  const numbers = shape.text!.match(/(?<=\$)\d{1,3}\b/g) ?? []
  const count = numbers.reduce((most, each) => Math.max(most, Number(each)), 0)
  return wire.message(FRONT.parse, `${name}\0${text}\0`, wire.int16(count), wire.int32(wire.TEXT_TYPE).repeat(count))
}

function parseStep(message: Buffer, name: string, shape: Shape): WireStep {
  const step = new WireStep(name === '' ? message : wire.ownCopy(message), name)
  step.shape = shape
  step.prepared = { bytes: step.bytes, shape }
  return step
}
