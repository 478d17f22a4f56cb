/** Each function reads what routing needs of one message, and throws {@link ProtocolError} if that is not there. */
import { ProtocolError } from './refusal.ts'
import { type ErrorFields, HEADER_BYTES } from './types.ts'

/** Reads a message's fields in their order, and never beyond its end. */
export class Fields {
  readonly #bytes: Buffer
  #at: number

  constructor(bytes: Buffer, at = HEADER_BYTES) {
    this.#bytes = bytes
    this.#at = at
  }

  get left(): number {
    return this.#bytes.length - this.#at
  }

  /** A string that ends with a zero. */
  string(): string {
    const from = this.#at
    const end = this.#bytes[from] === 0 ? from : this.#bytes.indexOf(0, from)
    if (end < 0) throw new ProtocolError('invalid string in message')
    this.#at = end + 1
    return end === from ? '' : this.#bytes.toString('latin1', from, end)
  }

  text(length = this.left): string {
    return this.#bytes.toString('latin1', this.skip(length), this.#at)
  }

  char(): string {
    return String.fromCharCode(this.#bytes[this.skip(1)]!)
  }

  int16(): number {
    return this.#bytes.readUInt16BE(this.skip(2))
  }

  int32(): number {
    return this.#bytes.readInt32BE(this.skip(4))
  }

  /** Returns where the skipped bytes begin. */
  skip(length: number): number {
    if (length < 0 || length > this.left) throw new ProtocolError('insufficient data left in message')
    this.#at += length
    return this.#at - length
  }
}

export function readQuery(message: Buffer): string {
  return new Fields(message).string()
}

export function readParse(message: Buffer): { name: string; text: string } {
  const fields = new Fields(message)
  return { name: fields.string(), text: fields.string() }
}

export function readBind(message: Buffer): { portal: string; statement: string } {
  const fields = new Fields(message)
  return { portal: fields.string(), statement: fields.string() }
}

/** The first `length` bytes of each value that is not NULL. */
export function readBindValues(message: Buffer, length: number): string[] {
  const fields = new Fields(message)
  fields.string()
  fields.string()
  fields.skip(2 * fields.int16())

  const values: string[] = []
  for (let count = fields.int16(); count > 0; count--) {
    const size = fields.int32()
    if (size === -1) continue
    values.push(fields.text(Math.min(size, length)))
    fields.skip(Math.max(0, size - length))
  }
  return values
}

/** What Describe or Close means: a statement or a portal. */
export function readTarget(message: Buffer): { kind: 'S' | 'P'; name: string } {
  const fields = new Fields(message)
  const kind = fields.char()
  if (kind !== 'S' && kind !== 'P') throw new ProtocolError(`invalid DESCRIBE or CLOSE message subtype ${kind.charCodeAt(0)}`)
  return { kind, name: fields.string() }
}

export function readExecute(message: Buffer): { portal: string; maxRows: number } {
  const fields = new Fields(message)
  return { portal: fields.string(), maxRows: fields.int32() }
}

export function readDataRow(message: Buffer): (string | null)[] {
  const fields = new Fields(message)
  return Array.from({ length: fields.int16() }, () => {
    const length = fields.int32()
    return length === -1 ? null : fields.text(length)
  })
}

/** Reads an ErrorResponse or a NoticeResponse. The severity is the one that is never translated. */
export function readError(message: Buffer): ErrorFields {
  const fields = new Fields(message)
  const found = new Map<string, string>()
  for (let field = fields.string(); field !== ''; field = fields.string()) found.set(field[0]!, field.slice(1))
  const severity = found.get('V') ?? found.get('S') ?? ''
  return { severity, code: found.get('C') ?? '', message: found.get('M') ?? '', hint: found.get('H') }
}

export function readParameterStatus(message: Buffer): [name: string, value: string] {
  const fields = new Fields(message)
  return [fields.string(), fields.string()]
}
