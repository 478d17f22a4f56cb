/** A connection that sends messages as they are, and gives each answer as a line that two servers can agree on. */
import { createHash } from 'node:crypto'
import { destinationOf } from '../../../src/proxy/login/destination.ts'
import { openServer, type ServerSocket } from '../../../src/proxy/login/open-server.ts'
import { keysOf } from '../../../src/proxy/login/scram.ts'
import * as wire from '../../../src/proxy/wire/index.ts'
import { BACK } from '../../../src/proxy/wire/index.ts'

/** Ends only a wait that would never end. */
export const PATIENCE_MS = 40_000
export const CLOSED = 'closed'

export const isError = (line: string) => line.startsWith('E ')

export class Connection {
  readonly server: ServerSocket
  /** The transaction status of the last ReadyForQuery. */
  status = 'I'
  /** The text of the last error. */
  lastError = ''
  readonly #lines: string[] = []
  #wake = () => {}

  private constructor(server: ServerSocket) {
    this.server = server
    const reader = new wire.MessageReader(2 ** 30)
    server.socket.on('error', () => {}).on('close', () => this.#wake())
    server.socket.on('data', (chunk: Buffer) => {
      reader.push(chunk)
      for (let message = reader.next(); message !== undefined; message = reader.next()) this.#take(message)
      this.#wake()
    })
    server.socket.resume()
  }

  static async open(url: string, options = ''): Promise<Connection> {
    const { user, database, password = '' } = destinationOf(url)
    const credential = { keys: (salt: string, iterations: number) => keysOf(password, salt, iterations) }
    const login = { user, database, credential, parameters: new Map(options ? [['options', options]] : []) }
    return new Connection(await openServer(url, login, AbortSignal.timeout(PATIENCE_MS)))
  }

  /** Resolves to the lines up to the `count`th ReadyForQuery, or up to `closed` or `no answer`. */
  async exchange(messages: readonly Buffer[], count = 1): Promise<string[]> {
    const { socket } = this.server
    socket.write(Buffer.concat(messages))
    const timer = setTimeout(() => {
      this.#lines.push('no answer')
      socket.destroy()
    }, PATIENCE_MS)
    const isWhole = () => this.#lines.filter(line => line[0] === 'Z').length >= count
    while (!isWhole() && !socket.destroyed) await new Promise<void>(resolve => (this.#wake = resolve))
    clearTimeout(timer)
    if (!isWhole() && this.#lines.at(-1) !== 'no answer') this.#lines.push(CLOSED)
    return this.#lines.splice(0)
  }

  /** Resolves to the rows. Rejects for an error. */
  async query(text: string): Promise<string[]> {
    const lines = await this.exchange([wire.query(wire.wireText(text))])
    if (lines.some(isError) || lines.at(-1)![0] !== 'Z') throw new Error(`${this.lastError || lines.at(-1)}, in: ${text}`)
    return lines.filter(line => line[0] === 'D').map(line => line.slice(2))
  }

  /** Resolves when the server's process has ended, and its locks are gone. */
  async close(): Promise<void> {
    await this.exchange([wire.TERMINATE], Number.POSITIVE_INFINITY)
  }

  #take(message: Buffer): void {
    const type = message[0]
    if (type === BACK.readyForQuery) this.status = message.toString('latin1', 5)
    if (type === BACK.error) this.lastError = wire.readError(message).message
    if (type === BACK.parameterStatus) this.server.parameters.set(...wire.readParameterStatus(message))
    else this.#lines.push(`${String.fromCharCode(type!)} ${bodyOf(message)}`.trimEnd())
  }
}

function bodyOf(message: Buffer): string {
  const fields = new wire.Fields(message)
  switch (message[0]) {
    case BACK.dataRow:
      return wire.readDataRow(message).map(literalOf).join('|')
    case BACK.error:
    case BACK.notice:
      return `${wire.readError(message).severity} ${wire.readError(message).code}`
    case BACK.parameterDescription:
      return Array.from({ length: fields.int16() }, () => fields.int32()).join()
    case BACK.rowDescription:
      return Array.from({ length: fields.int16() }, () => columnOf(fields)).join()
    default:
      return message.toString('latin1', 5).replace('\0', '')
  }
}

function literalOf(value: string | null): string {
  if (value === null) return 'NULL'
  if (value.length > 200) return `(${createHash('sha256').update(value).digest('hex').slice(0, 12)})`
  return /^[ -~]*$/.test(value) ? `'${value}'` : `0x${Buffer.from(value, 'latin1').toString('hex')}`
}

/** Name, type and format. The table's OID is left out: each cluster has its own. */
function columnOf(fields: wire.Fields): string {
  const [name, , , type, , , format] = [
    fields.string(),
    fields.int32(),
    fields.int16(),
    fields.int32(),
    fields.int16(),
    fields.int32(),
    fields.int16(),
  ]
  return `${name}:${type}${format === 1 ? ':binary' : ''}`
}
