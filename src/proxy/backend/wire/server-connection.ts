/** One client's connection to one server. It forwards the answers as bytes, and leaves out those to the proxy's own steps. */
import type { Node } from '../../../core/node/node.ts'
import type { ServerSocket } from '../../login/open-server.ts'
import * as wire from '../../wire/index.ts'
import { BACK, type ErrorFields, Fields, FRONT, HEADER_BYTES, Refusal, STATUS } from '../../wire/index.ts'
import type { SocketLease } from '../engine.ts'
import { BackgroundRequests } from './background-requests.ts'
import { ExpectedAnswers } from './expected-answers.ts'
import { Outbox } from './outbox.ts'
import { type InternalQuery, type Prepared, WireStep } from './step.ts'

/** A longer row is forwarded in pieces. All other messages are forwarded whole, so that an error can follow at any time. */
const WHOLE_ROW_BYTES = 64 * 1024

/** Gets what a connection's server says to the client. */
export interface Receiver {
  write(bytes: Buffer): void
  /** The client has made or ended a prepared statement, or failed to. */
  onChange(step: WireStep, isDone: boolean): void
  /** The client is about to see this error. */
  onError(error: ErrorFields): void
  /** Returns the status of the transaction that the client is to see. */
  onReady(status: number): number
  /** A statement that was prepared here has other columns than the client was told. */
  onOtherColumns?(): void
  /** Everything that has arrived has been handled. */
  onProgress(): void
  /** `refusal`: the server's fatal error. */
  onClose(refusal: Refusal | undefined): void
  /** SQL has ended one prepared statement, or all. */
  onDeallocated?(name: string | undefined): void
  /** Sees each message of the client's but rows. Returns whether {@link hold} is to come before it. */
  mustHold?(message: Buffer, at: number, step: WireStep | undefined): boolean
  /** Comes before the whole messages that have arrived with that one: returned rows reveal a commit, too. */
  hold?(): void
  /** Whether a hold may follow the rows that arrive now. They wait for the next other message then, unless they are many. */
  readonly expectsHold?: boolean
  /** Takes this receiver's place after the client's next ReadyForQuery. */
  readonly successor?: Receiver | undefined
  /** Without this method, ParameterStatus is not forwarded. */
  onParameter?(name: string, value: string): void
}

export class ConnectionLostError extends Error {
  constructor({ id }: Node, cause?: unknown) {
    super(`the connection to ${id} was lost`, { cause })
  }
}

export class ServerConnection implements SocketLease {
  readonly node: Node
  readonly server: ServerSocket
  readonly expected = new ExpectedAnswers()
  readonly outbox: Outbox
  /** Set by the check (`connector.ts`). */
  incarnation = ''
  writes: string | undefined
  /** Whether a pooler stands before the server. `client/route/router.ts` has the rule for that. */
  isPooled = false
  status: number = STATUS.idle
  /** Without one, everything but the answers to {@link query} is dropped. */
  receiver: Receiver | undefined
  /** Names of statements that are prepared here, and that the client has ended elsewhere. */
  readonly unwanted = new Set<string>()
  #refusal: Refusal | undefined
  #partial: Buffer[] = []
  /** How many bytes must still arrive before `#partial` can be read. */
  #lacking = 0
  /** How many bytes of a long row are still to come. */
  #passing = 0
  /** During `#walk`: the offset of the first byte that has been neither forwarded nor dropped. */
  #unsentFrom = 0
  #deallocated = 0
  #load = 0
  /** Called once, when the primary has answered the next request, or the connection has closed. */
  onRequestEnd: ((isAnswered: boolean, hasError: boolean) => void) | undefined
  /** Called whenever the primary has answered everything, or the connection has closed. */
  onQuiet: (() => void) | undefined
  /** Whether the client has got an error since the connection was last idle. */
  #hasError = false
  readonly #background = new BackgroundRequests()

  constructor(node: Node, server: ServerSocket) {
    this.node = node
    this.server = server
    this.outbox = new Outbox(server.socket, this.expected)
    server.socket.on('data', (chunk: Buffer) => this.#receive(chunk))
    server.socket.on('close', () => this.#closed())
    server.socket.resume()
  }

  get isClosed(): boolean {
    return this.server.socket.destroyed
  }

  /** Whether every step has its answer. */
  get isQuiet(): boolean {
    return this.expected.first === undefined
  }

  /** Whether every step and every {@link ping} has its answer, and the server has not ended the session. */
  get hasAnsweredAll(): boolean {
    return this.isQuiet && !this.#background.hasPing && this.#refusal === undefined && this.server.socket.writable
  }

  /** Whether only a part of a message has been forwarded. */
  get isInMessage(): boolean {
    return this.#passing > 0
  }

  send(steps: readonly WireStep[]): void {
    for (const step of steps) this.expected.add(step)
    this.#noteLoad()
    this.outbox.send(steps)
  }

  /** Whether a request may be sent that nobody waits for. The connection stays quiet then, so routing is not affected. */
  get takesBackgroundRequest(): boolean {
    return !this.isPooled && this.isQuiet && !this.expected.isOpen && this.server.socket.writable
  }

  /** How many queries of {@link queryInBackground} have no answer yet. */
  get backgroundQueryCount(): number {
    return this.#background.queryCount
  }

  /** Sends a Sync, if the server is idle and not pooled. */
  ping(): void {
    if (!this.takesBackgroundRequest) return
    this.#background.add('ping')
    this.server.socket.write(wire.SYNC)
  }

  /** Only if {@link takesBackgroundRequest}. The `status` after the query counts at once, so an error closes the connection. */
  queryInBackground(text: string, status: number): void {
    this.#background.add('query')
    this.status = status
    // Every simple query ends the unnamed statement.
    this.expected.prepared.delete('')
    this.server.socket.write(wire.query(text))
  }

  /** Runs SQL of the proxy's own, and resolves to the rows of all its statements. Only between two requests. */
  query(text: string): Promise<(string | null)[][]> {
    return this.perform([WireStep.hidden(wire.query(text))])
  }

  /** As {@link query}, for one request of hidden steps. Rejects with a {@link Refusal} for an error of the server. */
  perform(steps: readonly WireStep[]): Promise<(string | null)[][]> {
    return new Promise((resolve, reject) => {
      if (this.isClosed) throw new ConnectionLostError(this.node)
      const settle = () => (internalQuery.error === undefined ? resolve(internalQuery.rows) : reject(internalQuery.error))
      const internalQuery: InternalQuery = { rows: [], error: undefined, settle }
      for (const step of steps) step.internalQuery = internalQuery
      this.send(steps)
    })
  }

  /** Pauses or resumes reading from the server. */
  setPaused(isPaused: boolean): void {
    const { socket } = this.server
    if (isPaused !== socket.isPaused()) isPaused ? socket.pause() : socket.resume()
  }

  /** Ends the connection behind what has been sent. */
  release(): void {
    this.receiver = undefined
    const { socket } = this.server
    if (socket.writable) socket.write(wire.TERMINATE)
    if (socket.writableLength === 0) socket.destroySoon()
    else socket.destroy()
  }

  cut(): void {
    this.server.socket.destroy()
  }

  /** The core counts reads on replicas itself. It avoids a primary that has many requests in flight. */
  #noteLoad(): void {
    const load = Number(this.writes !== undefined && !this.isQuiet && !this.isClosed)
    if (load > this.#load) this.node.load.noteWorkStarted()
    if (load < this.#load) {
      this.node.load.noteWorkEnded()
      this.onQuiet?.()
      this.onRequestEnd?.(!this.isClosed, this.#hasError)
      this.#hasError = false
      this.onRequestEnd = undefined
    }
    this.#load = load
  }

  #closed(): void {
    this.#noteLoad()
    for (let step = this.expected.first; step !== undefined; step = this.expected.first) {
      if (step.internalQuery === undefined) break
      step.internalQuery.error = new ConnectionLostError(this.node, this.#refusal)
      step.internalQuery.settle()
      this.expected.settle(false)
    }
    this.receiver?.onClose(this.#refusal)
  }

  #receive(chunk: Buffer): void {
    let bytes = chunk
    if (this.#lacking > 0) {
      this.#partial.push(chunk)
      this.#lacking = Math.max(0, this.#lacking - chunk.length)
      if (this.#lacking > 0) return
      bytes = Buffer.concat(this.#partial.splice(0))
    }

    try {
      this.#walk(bytes)
      this.outbox.goOn()
    } catch {
      // The server does not speak the protocol.
      this.cut()
    }

    this.#noteLoad()
    this.receiver?.onProgress()
  }

  /** Splits the bytes into messages. Adjacent messages for the client are forwarded in one write, and rows are not read. */
  #walk(bytes: Buffer): void {
    // The bytes may begin with the rest of a long row.
    const firstWhole = Math.min(this.#passing, bytes.length)
    this.#passing -= firstWhole
    this.#unsentFrom = 0

    let at = firstWhole
    let rowsFrom = firstWhole
    while (at < bytes.length && !this.isClosed) {
      const left = bytes.length - at
      const length = messageLength(bytes, at)
      const isRow = this.#isClientsRow(bytes[at])

      if (length <= left) {
        if (!isRow) {
          this.#takeMessage(bytes, at, at + length, firstWhole)
          rowsFrom = at + length
        }
        at += length
      } else if (isRow && length > WHOLE_ROW_BYTES) {
        this.#passing = length - left
        at += left
      } else {
        this.#partial.push(bytes.subarray(at))
        this.#lacking = length - left
        break
      }
    }

    this.#forwardRest(bytes, rowsFrom, at)
  }

  #isClientsRow(type: number | undefined): boolean {
    return (
      (type === BACK.dataRow || type === BACK.copyData) &&
      this.expected.first?.internalQuery === undefined &&
      this.#background.queryCount === 0
    )
  }

  /** Handles a whole message that is not one of the client's rows. It may start a hold, and may be dropped or replaced. */
  #takeMessage(bytes: Buffer, at: number, end: number, firstWhole: number): void {
    const type = bytes[at]!
    const inBackground = this.#background.take(type, bytes, at, end)
    if (inBackground !== undefined) {
      if (inBackground === 'failure') this.cut()
      this.#drop(bytes, at, end)
      return
    }

    const replacement = type === BACK.error ? this.outbox.errorFor(this.expected.first) : undefined
    const isHeld = this.receiver?.mustHold?.(bytes, at, this.expected.first) === true
    const isShown = this.#handle(type, bytes, at, end) && replacement === undefined

    if (isHeld) {
      // The hold must not begin in the middle of a long row.
      this.#forwardTo(bytes, firstWhole)
      this.receiver?.hold?.()
      this.#forwardTo(bytes, at)
    }
    if (!isShown) this.#drop(bytes, at, end)
    if (replacement !== undefined) this.receiver?.write(replacement)

    const successor = type === BACK.readyForQuery && isShown ? this.receiver?.successor : undefined
    if (successor === undefined) return
    this.#forwardTo(bytes, end)
    this.receiver = successor
  }

  /** Forwards up to `end`, but keeps the trailing rows for the next chunk if a hold may follow them. */
  #forwardRest(bytes: Buffer, rowsFrom: number, end: number): void {
    const endsWithFewRows = end > rowsFrom && end - rowsFrom < WHOLE_ROW_BYTES && !this.isInMessage
    const keepsRows = endsWithFewRows && this.receiver?.expectsHold
    if (keepsRows) {
      this.#partial = [bytes.subarray(rowsFrom)]
      this.#lacking ||= 1
    }

    this.#forwardTo(bytes, keepsRows ? rowsFrom : end)
  }

  #forwardTo(bytes: Buffer, end: number): void {
    const from = this.#unsentFrom
    if (end <= from) return

    this.receiver?.write(end - from === bytes.length ? bytes : bytes.subarray(from, end))
    this.#unsentFrom = end
  }

  #drop(bytes: Buffer, at: number, end: number): void {
    this.#forwardTo(bytes, at)
    this.#unsentFrom = end
  }

  /** Returns whether the client is to see the message. */
  #handle(type: number, bytes: Buffer, at: number, end: number): boolean {
    const step = this.expected.first
    const internalQuery = step?.internalQuery
    switch (type) {
      case BACK.readyForQuery:
        this.status = bytes[at + HEADER_BYTES]!
        this.#deallocated = 0
        if (step?.isFinal) this.#settle(step)
        else if (step === undefined) this.expected.resume()
        internalQuery?.settle()
        if (step?.isHidden) return false
        bytes[at + HEADER_BYTES] = this.receiver?.onReady(this.status) ?? this.status
        return true
      case BACK.error:
        return this.#fail(bytes.subarray(at, end), step)
      case BACK.parameterStatus: {
        const [name, value] = wire.readParameterStatus(bytes.subarray(at, end))
        this.server.parameters.set(name, value)
        this.receiver?.onParameter?.(name, value)
        return this.receiver?.onParameter !== undefined
      }
      case BACK.notification:
        return true
      case BACK.dataRow:
        internalQuery!.rows.push(wire.readDataRow(bytes.subarray(at, end)))
        return false
      case BACK.copyIn:
        this.expected.beginCopy()
        return true
      case BACK.parameterDescription:
        if (step?.prepared !== undefined) fixTypes(step.prepared, bytes.subarray(at + HEADER_BYTES, end))
        break
      case BACK.rowDescription:
        if (step?.type === FRONT.describe && step.name !== undefined) this.#describe(step, bytes, at)
        break
      case BACK.commandComplete:
        // Only DEALLOCATE and DISCARD begin with D and have no number.
        if (bytes[at + HEADER_BYTES] === 68 && bytes[end - 2]! > 57)
          this.#noteTag(bytes.toString('latin1', at + 5, end - 1), step)
    }

    if (step !== undefined && !step.isFinal && ENDS_ANSWER[type]) this.#settle(step)
    return step?.isHidden !== true
  }

  #settle(step: WireStep): void {
    this.expected.settle(true)
    if (step.type === FRONT.execute) this.#deallocated = 0
    if (step.isChange && !step.isHidden) this.receiver?.onChange(step, true)
  }

  #fail(message: Buffer, step: WireStep | undefined): boolean {
    const error = wire.readError(message)
    if (error.severity !== 'ERROR') {
      this.#refusal = new Refusal(error, message)
      return false
    }

    this.expected.fail()
    if (step?.internalQuery !== undefined) {
      step.internalQuery.error = new Refusal(error, Buffer.from(message))
      return false
    }

    if (step?.type === FRONT.parse && !step.isHidden) this.receiver?.onChange(step, false)
    this.#hasError = true
    this.receiver?.onError(error)
    return true
  }

  #describe(step: WireStep, bytes: Buffer, at: number): void {
    const { prepared, isHidden } = step
    if (prepared === undefined || (prepared.columns !== undefined && !isHidden)) return

    const fields = new Fields(bytes, at + HEADER_BYTES)
    // Without the table and the format: they do not change what the client must decode.
    const columns = Array.from({ length: fields.int16() }, () => fields.string() + fields.text(18).slice(6, 16)).join()
    prepared.columns ??= columns
    if (prepared.columns === columns) return

    this.expected.disown(step.name!)
    this.outbox.noteOtherColumns(step)
    this.receiver?.onOtherColumns?.()
  }

  #noteTag(tag: string, step: WireStep | undefined): void {
    const name = tag === 'DEALLOCATE' ? step?.shape?.deallocates[this.#deallocated++] : undefined
    if (name === undefined && !tag.endsWith(' ALL')) return
    const { prepared } = this.expected
    for (const each of name === undefined ? prepared.keys() : [name]) if (each !== '') prepared.delete(each)
    this.receiver?.onDeallocated?.(name)
  }
}

/** In bytes, with the type. While the header is incomplete, returns the header's length. */
function messageLength(bytes: Buffer, at: number): number {
  const length = bytes.length - at < HEADER_BYTES ? HEADER_BYTES : 1 + bytes.readInt32BE(at + 1)
  if (length < HEADER_BYTES) throw new wire.ProtocolError('invalid message length')
  return length
}

/** `types`: the body of a ParameterDescription, which has the form of the end of a Parse message. */
function fixTypes(prepared: Prepared, types: Buffer): void {
  if (prepared.isDescribed) return
  const { name, text } = wire.readParse(prepared.bytes)
  prepared.bytes = wire.ownCopy(wire.message(FRONT.parse, `${name}\0`, text, '\0', types))
  prepared.isDescribed = true
}

/** By type: whether a message is the last of the answer to a step of an extended query. */
const ENDS_ANSWER = new Uint8Array(256)
const { parseComplete, bindComplete, closeComplete, rowDescription, noData, commandComplete, emptyQuery, portalSuspended } = BACK
for (const type of [parseComplete, bindComplete, closeComplete, rowDescription, noData]) ENDS_ANSWER[type] = 1
for (const type of [commandComplete, emptyQuery, portalSuspended]) ENDS_ANSWER[type] = 1
